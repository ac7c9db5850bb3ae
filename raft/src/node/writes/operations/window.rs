//! Congestion control for the commands that no client waits for.
//!
//! These commands never expire, and an outage leaves one for each acquire that timed out. If all of
//! them were sent to every new leader, they could fill a slow link, delay its heartbeats, and so
//! cause the next election. The rules are those of TCP (RFC 5681, section 3.1).

use std::time::Duration;

/// The time without a finished command after which the window closes. It outlasts a failover.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The number of internal commands that may be in flight.
#[derive(Debug)]
pub(super) struct CongestionWindow {
    size: usize,
    /// Below this size, the window doubles with each round trip. Above it, it grows by one.
    slow_start_threshold: usize,
    /// The number of commands that have finished since the window last grew.
    finished: usize,
    /// The time of the first sweep since a command last finished.
    waiting_since: Option<Duration>,
}

impl CongestionWindow {
    pub(super) const OPEN: Self = Self {
        size: usize::MAX,
        slow_start_threshold: usize::MAX,
        finished: 0,
        waiting_since: None,
    };

    /// Returns the size of the window at a sweep that finds pending commands.
    pub(super) fn size_at(&mut self, now: Duration) -> usize {
        let since = *self.waiting_since.get_or_insert(now);
        if now >= since + TIMEOUT && self.size > 1 {
            self.slow_start_threshold = self.size / 2;
            self.size = 1;
        }
        self.size
    }

    pub(super) fn command_finished(&mut self) {
        self.waiting_since = None;
        self.finished += 1;
        if self.size < self.slow_start_threshold || self.finished >= self.size {
            self.size = self.size.saturating_add(1);
            self.finished = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_slowly_near_the_size_at_which_it_failed() {
        let mut window = CongestionWindow {
            size: 8,
            ..CongestionWindow::OPEN
        };
        assert_eq!(window.size_at(Duration::ZERO), 8);
        let sizes = [TIMEOUT; 5].map(|now| {
            let size = window.size_at(now);
            (0..size).for_each(|_| window.command_finished());
            size
        });
        assert_eq!(sizes, [1, 2, 4, 5, 6]);
    }
}
