//! Limits the entries in flight to a follower, so that they do not delay the heartbeats.
//!
//! TCP fills the queue of a slow link. If that delays heartbeats by a leader's lease, the leader is
//! replaced, and its successor sends the same entries again. So the window follows the queueing
//! delay of heartbeats, as in LEDBAT (RFC 6817). Heartbeats wait for no disk, so a slow disk does
//! not close the window.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::peer::limits::APPEND_BYTES_IN_FLIGHT_MAX;

/// The smallest window. One entry is always sent, even if it is larger.
const BYTES_MIN: usize = 1 << 10;

/// The base delay rises by this much with each heartbeat, so that it follows a longer route.
const BASE_DELAY_DRIFT: Duration = Duration::from_micros(500);

/// After this time without a heartbeat, the window opens again. A leader that was cut off would
/// otherwise begin its next term, perhaps days later, with the smallest window.
const FORGET_AFTER: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(in crate::peer) struct AppendWindow {
    bytes: AtomicUsize,
    /// The round-trip time of the link without a queue, and the time of the last heartbeat.
    base_delay: Mutex<Option<(Duration, Instant)>>,
}

impl Default for AppendWindow {
    fn default() -> Self {
        Self {
            bytes: APPEND_BYTES_IN_FLIGHT_MAX.into(),
            base_delay: Mutex::default(),
        }
    }
}

impl AppendWindow {
    /// Returns the number of bytes in flight at which no further frame is sent.
    pub(in crate::peer) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Adapts the window to a heartbeat that took `round_trip`. A reply that takes `timeout` comes
    /// too late to renew the leader's lease.
    pub(in crate::peer) fn observe(&self, round_trip: Duration, timeout: Duration) {
        let mut known = self.base_delay.lock();
        let (base_delay, bytes) = match *known {
            Some((base, at)) if at.elapsed() < FORGET_AFTER => {
                (round_trip.min(base + BASE_DELAY_DRIFT), self.bytes())
            }
            _ => (round_trip, APPEND_BYTES_IN_FLIGHT_MAX),
        };
        *known = Some((base_delay, Instant::now()));
        let queueing_delay = round_trip.saturating_sub(base_delay);
        let bytes = if round_trip >= timeout {
            BYTES_MIN
        } else if queueing_delay < timeout / 8 {
            (bytes + bytes / 4).min(APPEND_BYTES_IN_FLIGHT_MAX)
        } else {
            bytes
        };
        self.bytes.store(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(400);

    fn after(round_trips_ms: &[&[u64]]) -> usize {
        let window = AppendWindow::default();
        for ms in round_trips_ms.concat() {
            window.observe(Duration::from_millis(ms), TIMEOUT);
        }
        window.bytes()
    }

    #[test]
    fn only_a_heartbeat_that_is_too_late_closes_the_window() {
        assert_eq!(after(&[&[1, 399]]), APPEND_BYTES_IN_FLIGHT_MAX);
        assert_eq!(after(&[&[1, 400]]), BYTES_MIN);
    }

    #[test]
    fn the_window_opens_unless_heartbeats_queue() {
        assert_eq!(after(&[&[1, 400], &[200; 50]]), BYTES_MIN);
        assert_eq!(after(&[&[1, 400], &[1; 50]]), APPEND_BYTES_IN_FLIGHT_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_much_later_term_begins_with_an_open_window() {
        let window = AppendWindow::default();
        window.observe(TIMEOUT, TIMEOUT);
        tokio::time::advance(FORGET_AFTER).await;
        window.observe(Duration::ZERO, TIMEOUT);
        assert_eq!(window.bytes(), APPEND_BYTES_IN_FLIGHT_MAX);
    }

    #[test]
    fn a_long_route_is_no_queue() {
        let open = APPEND_BYTES_IN_FLIGHT_MAX;
        assert_eq!(after(&[&[200, 400], &[200; 50]]), open);
        assert_eq!(after(&[&[1, 400], &[200; 400]]), open);
    }
}
