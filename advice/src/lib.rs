//! What clients do with locks, counted by every node from the entries that it applies.
//!
//! All nodes apply the same entries, so each can answer for the whole cluster, as far back as it counts: to its start, or to
//! the last snapshot that it was sent. Nothing of this is replicated or stored.
//!
//! The memory is bounded, whatever the number of locks: see [`RECORDS_MAX`] and [`ARRIVALS_OF_MAX`].

#![warn(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod advice;
mod arrivals;
mod failovers;
mod histogram;
mod hot_keys;
mod lock_record;
mod lock_statistics;
mod period;
pub mod replay;
pub mod retry_costs;
mod shared;
mod summary;

pub use self::arrivals::{Arrival, ArrivalEnd};
pub use self::lock_statistics::{ARRIVALS_OF_MAX, LockStatistics, RECORDS_MAX};
pub use self::period::Counts;
pub use self::shared::SharedStatistics;
pub use self::summary::{LockSummary, Times};
