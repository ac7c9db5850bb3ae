//! The times at which the job is terminated, derived from the deadline of its lease.

use std::time::Duration;

use evermind_client::Moment;
use serde::{Deserialize, Serialize};

/// Maximum time between SIGTERM and SIGKILL by default, and whenever the lock is already gone.
pub(super) const SHORT_GRACE: Duration = Duration::from_secs(5);
/// Maximum time between SIGKILL and the deadline.
const MARGIN_MAX: Duration = Duration::from_millis(250);

/// The distances of SIGTERM and SIGKILL from the deadline of a lease.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    /// The time between SIGTERM and SIGKILL.
    pub(super) grace: Duration,
    /// The time between SIGKILL and the deadline.
    margin: Duration,
}

impl Timing {
    pub(super) fn new(lease: Duration, grace: Option<Duration>) -> Self {
        let margin = MARGIN_MAX.min(lease / 20);
        let grace = grace.unwrap_or(SHORT_GRACE.min(lease / 4).saturating_sub(margin));
        Self { grace, margin }
    }

    /// Returns the time between SIGTERM and the deadline.
    pub(super) fn stop_time(self) -> Duration {
        self.grace + self.margin
    }

    /// Returns the schedule for a lease that is not renewed beyond `deadline`.
    pub(super) fn before(self, deadline: Moment) -> KillSchedule {
        let kill_at = deadline.minus(self.margin);
        KillSchedule::new(kill_at.minus(self.grace), kill_at)
    }
}

/// The times at which the job is terminated, unless the lock is extended first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::lock) struct KillSchedule {
    /// The time to send SIGTERM, measured from system boot so that it is valid in any process.
    term_at: Duration,
    kill_at: Duration,
}

impl KillSchedule {
    pub(super) fn new(term_at: Moment, kill_at: Moment) -> Self {
        Self {
            term_at: term_at.since_boot(),
            kill_at: kill_at.since_boot(),
        }
    }

    /// Returns a schedule with SIGTERM now, and SIGKILL after `grace` but no later than before.
    pub(super) fn cut_short(self, grace: Duration) -> Self {
        let now = Moment::now();
        Self::new(now, self.kill_at().min(now.plus(grace)))
    }

    pub(super) fn term_at(self) -> Moment {
        Moment::at_since_boot(self.term_at)
    }

    pub(super) fn kill_at(self) -> Moment {
        Moment::at_since_boot(self.kill_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sigterm_and_then_sigkill_come_before_the_deadline() {
        for length in [1_000, 10_000, 600_000].map(Duration::from_millis) {
            for grace in [None, Some(length / 3)] {
                let deadline = Moment::now().plus(length);
                let schedule = Timing::new(length, grace).before(deadline);
                // The renewal is due when 2/3 of the lease remain.
                assert!(deadline.minus(length * 2 / 3) < schedule.term_at());
                assert!(schedule.term_at() < schedule.kill_at());
                assert!(deadline.since(schedule.kill_at()) >= Duration::from_millis(50));
                let between = schedule.kill_at().since(schedule.term_at());
                assert!(grace.is_none_or(|grace| grace == between));
            }
        }
    }

    #[test]
    fn a_schedule_that_is_cut_short_never_kills_later() {
        let lease = Duration::from_mins(10);
        let schedule = Timing::new(lease, None).before(Moment::now().plus(lease));
        assert!(schedule.cut_short(SHORT_GRACE).kill_at().left() <= SHORT_GRACE);
        assert_eq!(schedule.cut_short(lease).kill_at(), schedule.kill_at());
    }
}
