//! The lease of a held lock: its deadline, and when to extend it.

use std::time::Duration;

use evermind_client::{Extended, Grant, Moment, Response};

use super::watchdog::KillSchedule;
use crate::cli::duration;

/// Maximum time between SIGTERM and SIGKILL.
const TERM_GRACE_MAX: Duration = Duration::from_secs(5);
/// Upper bound on the safety margin between sending SIGKILL to the command and the lease's expiry.
const KILL_GRACE_MAX: Duration = Duration::from_millis(250);

/// The lease of a held lock, as the holder tracks it on its own clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HeldLease {
    lease: Duration,
    /// The time until which the grant is certainly valid.
    deadline: Moment,
    /// The remaining lease time, as reported by the last acquire or extend response.
    remaining: Duration,
    /// The time at which the last acquire or extend response arrived.
    received: Moment,
}

impl HeldLease {
    pub(super) fn new(lease: Duration, grant: &Response<Grant>) -> Self {
        Self {
            lease,
            deadline: grant.deadline(),
            remaining: Duration::from_millis(grant.value.expires_in_ms),
            received: grant.received,
        }
    }

    pub(super) fn extended(&mut self, extension: &Response<Extended>) {
        self.deadline = extension.deadline();
        self.remaining = Duration::from_millis(extension.value.expires_in_ms);
        self.received = extension.received;
    }

    /// Returns when to extend the lease: when 2/3 of it remains, which leaves time for two retries.
    /// This may be in the past after a long wait for the lock, because the allowance for clock
    /// drift grows with the wait and makes `deadline` earlier.
    pub(super) fn extend_at(&self) -> Moment {
        self.deadline.minus(self.lease * 2 / 3)
    }

    /// Returns the ms to add at `now` to bring the lease back to its full length; at least 1.
    pub(super) fn extend_by_ms(&self, now: Moment) -> u64 {
        let remaining = self.remaining.saturating_sub(now.since(self.received));
        duration::as_ms(self.lease.saturating_sub(remaining)).max(1)
    }

    /// Returns the time to send SIGTERM to the command if the lease is not extended.
    pub(super) fn term_at(&self) -> Moment {
        self.deadline.minus(self.term_grace())
    }

    pub(super) fn kill_at(&self) -> Moment {
        self.deadline.minus(KILL_GRACE_MAX.min(self.lease / 20))
    }

    pub(super) fn kill_schedule(&self) -> KillSchedule {
        KillSchedule::new(self.term_at(), self.kill_at())
    }

    /// Returns the grace period between sending SIGTERM to the command and the expiry of the lease.
    pub(super) fn term_grace(&self) -> Duration {
        TERM_GRACE_MAX.min(self.lease / 4)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn held(start: Moment, lease_ms: u64, remaining_ms: u64) -> HeldLease {
        let remaining = ms(remaining_ms);
        let deadline = evermind_client::deadline(start, Duration::ZERO, remaining);
        HeldLease {
            lease: ms(lease_ms),
            deadline,
            remaining,
            received: start.plus(ms(20)),
        }
    }

    #[test]
    fn a_lease_is_extended_after_a_third_by_the_time_that_has_passed() {
        let start = Moment::now();
        let held = held(start, 9_000, 9_000);
        assert_eq!(held.extend_at(), start.plus(ms(2_910)));
        assert_eq!(held.extend_by_ms(held.received.plus(ms(3_000))), 3_000);
        // No time has passed: 1 ms is the minimum of the API, and the response has the new end.
        assert_eq!(held.extend_by_ms(held.received), 1);
    }

    #[test]
    fn a_late_grant_is_extended_immediately() {
        let start = Moment::now();
        let held = held(start, 9_000, 2_000);
        assert!(held.extend_at() <= held.received);
        assert_eq!(held.extend_by_ms(held.received), 7_000);
    }

    #[test]
    fn a_grant_after_a_long_wait_is_extended_immediately() {
        let sent = Moment::now();
        let (waited, remaining) = (ms(600_000), ms(5_000));
        let received = sent.plus(waited);
        let deadline = evermind_client::deadline(sent, waited, remaining);
        let held = HeldLease {
            lease: remaining,
            deadline,
            remaining,
            received,
        };
        // 1% of the wait is longer than the lease.
        assert!(held.deadline < received && held.extend_at() < received);
        assert_eq!(held.extend_by_ms(received), 1);
    }

    #[test]
    fn an_extension_adds_at_most_one_lease() {
        let start = Moment::now();
        let held = held(start, 9_000, 9_000);
        assert_eq!(held.extend_by_ms(start.plus(ms(60_000))), 9_000);
    }

    #[test]
    fn sigterm_and_then_sigkill_come_before_the_deadline() {
        let start = Moment::now();
        for lease in [1_000, 10_000, 600_000] {
            let held = held(start, lease, lease);
            let deadline = start.plus(ms(lease - lease / 100));
            assert_eq!(held.deadline, deadline);
            assert!(held.extend_at() < held.term_at());
            assert!(held.term_at() < held.kill_at() && held.kill_at() < deadline);
            assert!(deadline.since(held.kill_at()) >= ms(50));
        }
    }
}
