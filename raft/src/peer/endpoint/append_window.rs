//! Limits the entries in flight to a follower, so that they do not delay the heartbeats.
//!
//! TCP fills the queue of a slow link. If that delays heartbeats by the leader's lease, the leader
//! accepts no writes. Without this window, the row "overloaded link on the leader" of the slow faults
//! had gaps of up to 13 s. Heartbeats wait for no disk, so a slow disk does not close the window.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::peer::limits::APPEND_BYTES_IN_FLIGHT_MAX;

/// The smallest window. One entry is always sent, even if it is larger.
const BYTES_MIN: usize = 1 << 10;

#[derive(Debug)]
pub(in crate::peer) struct AppendWindow(AtomicUsize);

impl Default for AppendWindow {
    fn default() -> Self {
        Self(APPEND_BYTES_IN_FLIGHT_MAX.into())
    }
}

impl AppendWindow {
    /// Returns the number of bytes in flight at which no further frame is sent.
    pub(in crate::peer) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Adapts the window to a heartbeat that took `round_trip`. Each heartbeat follows the reply to
    /// the previous one, so the `lease` has no gaps while two round trips fit into it.
    pub(in crate::peer) fn observe(&self, round_trip: Duration, lease: Duration) {
        let bytes = self.bytes();
        let bytes = if round_trip >= lease {
            BYTES_MIN
        } else if 2 * round_trip < lease {
            (bytes + bytes / 4).min(APPEND_BYTES_IN_FLIGHT_MAX)
        } else {
            bytes
        };
        self.0.store(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(round_trips_ms: &[&[u64]]) -> usize {
        let window = AppendWindow::default();
        for ms in round_trips_ms.concat() {
            window.observe(Duration::from_millis(ms), Duration::from_secs(1));
        }
        window.bytes()
    }

    #[test]
    fn only_a_heartbeat_that_is_too_late_closes_the_window() {
        assert_eq!(after(&[&[1, 999]]), APPEND_BYTES_IN_FLIGHT_MAX);
        assert_eq!(after(&[&[1, 1_000]]), BYTES_MIN);
    }

    #[test]
    fn the_window_opens_unless_heartbeats_queue() {
        assert_eq!(after(&[&[1, 1_000], &[500; 50]]), BYTES_MIN);
        assert_eq!(after(&[&[1, 1_000], &[1; 50]]), APPEND_BYTES_IN_FLIGHT_MAX);
    }

    #[test]
    fn a_longer_route_does_not_keep_the_window_shut() {
        let open = APPEND_BYTES_IN_FLIGHT_MAX;
        assert_eq!(after(&[&[10, 1_000], &[450; 50]]), open);
    }
}
