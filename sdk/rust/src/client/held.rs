//! Locks and sessions that renew themselves.
//!
//! Each guard and each session has one background task, which renews its lease and finally releases
//! it. The task never decides that a lease is valid: every reader compares the deadline with the
//! clock, so a starved task cannot hide a loss.

mod adoption;
mod extender;
mod guard;
mod in_use;
mod lease;
mod locking;
mod monitor;
mod nested;
mod release;
mod renewal;
mod session;
mod stage;

pub use guard::{HeldLock, LockGuard};
pub(super) use in_use::LocksInUse;
pub use lease::{Lease, MAX_HOLD_PASSED};
pub(super) use release::Holder;
pub use session::Session;
pub use stage::StageOptions;

/// Logs `text`, which may quote a response, so that it cannot forge lines or control a terminal.
fn warn(text: &str) {
    tracing::warn!("{}", printable(text));
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_has_no_control_characters() {
        assert_eq!(printable("\"ü\"\r\n\x1b[2J"), "\"ü\"   [2J");
    }
}
