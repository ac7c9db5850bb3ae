//! Lock usage statistics, retry costs, the advice derived from them, and the [`history`] of locks.
//!
//! Every node counts the log entries that it applies, so its statistics cover the whole cluster,
//! back to the node's start or its last installed snapshot. Unlike the history, they are not stored.
//!
//! Memory use is bounded: see [`RECORDS_MAX`] and [`ARRIVALS_OF_MAX`].
//!
//! The project's terms are defined under "Terms" in the crate `evermind_lock` (such as tenant,
//! licence, grant and freeze).

#![warn(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod advice;
mod arrivals;
mod ended_waits;
mod failovers;
mod hashing;
mod histogram;
pub mod history;
mod hot_keys;
mod lock_record;
mod lock_statistics;
mod period;
pub mod replay;
pub mod retry_costs;
mod shared;
mod summary;

pub use self::arrivals::{Arrival, ArrivalEnd};
pub use self::ended_waits::EndedWaits;
pub use self::lock_statistics::{ARRIVALS_OF_MAX, LockStatistics, RECORDS_MAX};
pub use self::period::Counts;
pub use self::shared::SharedStatistics;
pub use self::summary::{LockSummary, Times};
