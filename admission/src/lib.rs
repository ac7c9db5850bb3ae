//! Admission control: divides the resources of one node between tenants.
//!
//! | limiter | rule |
//! | --- | --- |
//! | [`Pool`] | refuses a tenant beyond its fair share, and keeps a reserve for new tenants |
//! | [`KeyedSemaphore`] | makes a tenant wait behind its own work |
//! | [`RoundRobin`] | runs one job at a time; tenants take turns |
//!
//! Each returns a [`Permit`], and [`limits`] declares every instance. The limits on the replicated
//! state are rules of `evermind-lock`, because all nodes must decide them alike.

mod keyed_semaphore;
mod ledger;
mod limit;
pub mod limits;
mod permit;
mod pool;
mod round_robin;
mod semaphores;

pub use keyed_semaphore::KeyedSemaphore;
pub use ledger::{PoolKey, Usage};
pub use limit::{Capacity, PoolLimit, Refusal, RoundRobinLimit, SemaphoreLimit};
pub use permit::Permit;
pub use pool::Pool;
pub use round_robin::RoundRobin;
