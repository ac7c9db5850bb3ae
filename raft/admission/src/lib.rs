//! Admission control: divides the resources of one node between licences.
//!
//! Only an operator can create a licence, whereas a licence can create any number of API keys. And
//! the services of one tenant can have separate licences, so that one cannot starve the others.
//!
//! | limiter | rule |
//! | --- | --- |
//! | [`FairShare`] | refuses a licence beyond its fair share, and keeps a reserve for new licences |
//! | [`KeyedSemaphore`] | makes a licence wait behind its own work |
//! | [`RoundRobin`] | runs one job at a time; licences alternate in round-robin order |
//! | [`FairQueue`] | shares threads by CPU time, between licences and then between their API keys |
//!
//! The first three return a [`Permit`], and [`limits`] declares their instances. The limits on the
//! replicated state are rules of `evermind-lock`, because all nodes must decide them alike.
//!
//! The project's terms are defined under "Terms" in the crate `evermind_lock` (such as tenant,
//! licence, grant and freeze).

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod fair_queue;
mod fair_share;
mod keyed_semaphore;
mod ledger;
mod limit;
pub mod limits;
mod permit;
mod round_robin;
mod semaphores;

pub use fair_queue::{FairQueue, JobId, Next, Priority};
pub use fair_share::FairShare;
pub use keyed_semaphore::KeyedSemaphore;
pub use ledger::{FairShareKey, Usage};
pub use limit::{Capacity, FairShareLimit, Refusal, RoundRobinLimit, SemaphoreLimit};
pub use permit::Permit;
pub use round_robin::RoundRobin;
