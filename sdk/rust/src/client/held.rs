//! Locks and sessions that renew themselves.
//!
//! Each guard and each session has one background task, which renews its lease and finally releases
//! it. The task never decides that a lease is valid: every reader compares the deadline with the
//! clock, so a starved task cannot hide a loss.

mod election;
mod extender;
mod guard;
mod holder;
mod in_use;
mod keep_alive;
mod lease;
mod locking;
mod monitor;
mod nested;
mod release;
mod renewal;
mod session;
mod warning;

pub use guard::{HeldLock, LockGuard};
pub(super) use holder::Holder;
pub(super) use in_use::LocksInUse;
pub use lease::Lease;
pub use session::Session;
