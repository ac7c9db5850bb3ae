//! Checks whether the replies of a lock server are correct: against each other, and against the committed log.
//!
//! Clients record what they ask and what they get ([`history`]). [`check_history`] needs nothing else;
//! [`log_checker`] takes the committed log as the order of all operations and compares every reply, and the
//! tables of all replicas, with a second model of the contract ([`spec`]). [`Check`] lists the rules.

pub mod check;
pub mod clocks;
pub mod committed;
pub mod grants;
pub mod health;
pub mod history;
pub mod linearize;
pub mod log_checker;
pub mod mode;
pub mod numbering;
pub mod records;
pub mod reply_format;
pub mod rules;
#[cfg(test)]
mod script;
#[cfg(test)]
mod simulated;
pub mod spec;
pub mod stored;
pub mod verdict;
pub mod watched;

pub use check::Check;
pub use clocks::{ClockBound, FastPeriod};
pub use health::{Health, HealthyPeriod};
pub use linearize::{WindowOptions, check_linearizability};
pub use rules::{EntryIndex, check_history, check_queue_order_by_time};
pub use verdict::{Verdict, Violation};
