//! The times at which the command is terminated, derived from the deadline of its lease.

use std::time::Duration;

use evermind_client::Moment;

use super::watchdog::KillSchedule;

/// Maximum time between SIGTERM and SIGKILL.
const TERM_GRACE_MAX: Duration = Duration::from_secs(5);
/// Upper bound on the safety margin between sending SIGKILL to the command and the lease's expiry.
const KILL_GRACE_MAX: Duration = Duration::from_millis(250);

/// Returns the grace period between sending SIGTERM to the command and the expiry of a lease.
pub(super) fn term_grace(length: Duration) -> Duration {
    TERM_GRACE_MAX.min(length / 4)
}

/// Returns the times of SIGTERM and SIGKILL if a lease of this length is not renewed.
pub(super) fn before(deadline: Moment, length: Duration) -> KillSchedule {
    let kill_at = deadline.minus(KILL_GRACE_MAX.min(length / 20));
    KillSchedule::new(deadline.minus(term_grace(length)), kill_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sigterm_and_then_sigkill_come_before_the_deadline() {
        for length in [1_000, 10_000, 600_000].map(Duration::from_millis) {
            let deadline = Moment::now().plus(length);
            let schedule = before(deadline, length);
            // The renewal is due when 2/3 of the lease remain.
            assert!(deadline.minus(length * 2 / 3) < schedule.term_at());
            assert!(schedule.term_at() < schedule.kill_at());
            assert!(deadline.since(schedule.kill_at()) >= Duration::from_millis(50));
        }
    }
}
