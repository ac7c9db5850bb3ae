//! Recognises a congested link by its connections, which fall silent one after another.
//!
//! A silent connection is replaced quickly, because TCP backs off for long after a burst of losses.
//! But on a congested link the handshakes are load too. Without a longer limit there, the row
//! "overloaded link on all nodes" of the slow faults does not recover when the load drops.

use std::time::Duration;

use tokio::time::Instant;

/// The factor for the limit on silence while a link is congested.
pub(super) const STALL_FACTOR: u32 = 8;
/// A link is congested after this many silent connections in a row, which span [`SERIES_MIN`].
const SILENCES_MIN: u32 = 3;
/// Longer than a burst of losses, after which the cluster must recover at once.
const SERIES_MIN: Duration = Duration::from_secs(20);
/// A connection that lasts this long ends a series.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// The time for which a connection keeps the longer limit.
const CONGESTED_FOR: Duration = Duration::from_mins(1);

/// The series of silent connections of one purpose to one peer.
#[derive(Default)]
pub(super) struct Congestion {
    first_silence: Option<Instant>,
    silences: u32,
}

impl Congestion {
    /// Returns the end of the longer limit for a connection that opens at `opened`, if it has one.
    pub(super) fn until(&self, opened: Instant) -> Option<Instant> {
        let is_long = opened >= self.first_silence? + SERIES_MIN;
        (is_long && self.silences >= SILENCES_MIN).then(|| opened + CONGESTED_FOR)
    }

    pub(super) fn record_close(&mut self, opened: Instant, closed: Instant, was_silent: bool) {
        if closed >= self.until(opened).unwrap_or(opened + STABLE_AFTER) {
            *self = Self::default();
        }
        if was_silent {
            self.first_silence.get_or_insert(closed);
            self.silences = self.silences.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_series_of_silent_connections_is_congestion() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let storm = [(0, 1), (8, 10), (18, 21)];
        for (case, connections, next, is_congested) in [
            ("a storm", &storm[..], 22, true),
            ("a burst of losses", &[(0, 1), (2, 3), (4, 5)], 6, false),
            ("a long partition", &[(0, 1)], 90, false),
            ("separate faults", &[(0, 1), (2, 15), (16, 30)], 31, false),
            ("more", &[&storm[..], &[(22, 60)]].concat(), 61, true),
            ("its end", &[&storm[..], &[(22, 90)]].concat(), 91, false),
        ] {
            let mut congestion = Congestion::default();
            for (opened, closed) in connections {
                congestion.record_close(at(*opened), at(*closed), true);
            }
            assert_eq!(congestion.until(at(next)).is_some(), is_congested, "{case}");
        }
    }
}
