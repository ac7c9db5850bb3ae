//! Congestion control for resending the commands that no client waits for.
//!
//! These commands never expire, and an outage leaves one for each acquire that timed out. If all of
//! them were sent again to every new leader, they could fill a slow link, delay its heartbeats, and
//! so cause the next election. Without this, the row "overloaded link on the leader" of the slow faults
//! had gaps of 8 to 13 s. The rule is TCP's slow start (RFC 5681, section 3.1).
//!
//! The first sending of a command is never held back, so that no later command overtakes it.

use std::time::Duration;

/// The time without a finished command after which the window closes. It outlasts a failover.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The number of the oldest internal commands that may be sent again.
#[derive(Debug)]
pub(super) struct CongestionWindow {
    size: usize,
    /// The time of the first sweep since a command last finished.
    waiting_since: Option<Duration>,
}

impl CongestionWindow {
    pub(super) const OPEN: Self = Self {
        size: usize::MAX,
        waiting_since: None,
    };

    /// Returns the size of the window at a sweep that finds pending commands.
    pub(super) fn size_at(&mut self, now: Duration) -> usize {
        if now >= *self.waiting_since.get_or_insert(now) + TIMEOUT {
            self.size = 1;
        }
        self.size
    }

    /// Grows the window by one, which doubles it in each round trip.
    pub(super) fn command_finished(&mut self) {
        self.waiting_since = None;
        self.size = self.size.saturating_add(1);
    }
}
