//! The wall-clock date in log entries. Only licence dates and usage periods depend on it.
//!
//! Timestamps only move the table's date forward, so one machine with a wrong clock could expire
//! every licence. A machine's date is therefore limited by the highest applied date plus the
//! monotonic time since then. The limit stays when the date is set back (`leader::rewind`), so that
//! a mistaken correction is undone as soon as the clocks are right.

use std::time::Duration;

use crate::log_throttle::LogThrottle;

/// Maximum time by which this machine's wall clock may be ahead of the cluster's.
const AHEAD_MAX_MS: u64 = 3_600_000;

/// Limits how fast the replicated wall-clock time catches up with a machine clock that is far
/// ahead: it gains 1 ms for every `SLEW_DIVISOR` ms that elapse (25 %).
const SLEW_DIVISOR: u64 = 4;

/// A date before this source code was written: 2026-01-01, in ms since 1970.
const WRITTEN_MS: u64 = 1_767_225_600_000;

const DAY_MS: u64 = 86_400_000;

/// This node's estimate of the replicated wall-clock time, which caps the timestamps of new entries
/// if this machine's clock is far ahead.
#[derive(Debug, Default)]
pub(crate) struct WallClock {
    /// The newest wall-clock timestamp (ms) applied after log replay, and the monotonic time at
    /// which it was applied. `None` if there is none yet.
    newest: Option<(u64, Duration)>,
    /// The lock table's wall-clock time (ms) when log replay finished. Timestamps up to this value
    /// come from replayed entries, so they cannot be used to estimate the current time.
    replayed_ms: Option<u64>,
    warning: LogThrottle,
}

impl WallClock {
    /// Records that log replay has finished. `wall_ms` is the replicated wall-clock time at the end
    /// of the replay, in ms since 1970.
    pub(crate) fn start(&mut self, wall_ms: u64) {
        self.replayed_ms = Some(wall_ms);
    }

    /// Estimates the replicated wall-clock time: the newest applied timestamp, plus the time
    /// elapsed since that timestamp was applied.
    fn expected_ms(&self, since_boot: Duration) -> Option<u64> {
        let (newest_ms, at) = self.newest?;
        Some(newest_ms.saturating_add(millis(since_boot.saturating_sub(at))))
    }

    /// Records the replicated wall-clock time, in ms since 1970, after entries were applied.
    pub(crate) fn applied(&mut self, wall_ms: u64, since_boot: Duration) {
        // An earlier date than expected comes from a slow clock and changes nothing.
        let known_ms = self.expected_ms(since_boot).or(self.replayed_ms);
        if known_ms.is_some_and(|known_ms| known_ms < wall_ms) {
            self.newest = Some((wall_ms, since_boot));
        }
    }

    /// Returns the wall-clock timestamp for a new entry, in ms since 1970: this machine's time
    /// (`machine_ms`), capped if it is more than an hour ahead of the cluster's.
    pub(crate) fn read(&mut self, machine_ms: u64, since_boot: Duration) -> u64 {
        let (Some((_, at)), Some(expected_ms)) = (self.newest, self.expected_ms(since_boot)) else {
            return machine_ms;
        };
        if machine_ms <= expected_ms.saturating_add(AHEAD_MAX_MS) {
            return machine_ms;
        }
        if self.warning.due(()).is_some() {
            tracing::error!(
                machine_ms,
                expected_ms,
                "this machine's date is more than an hour ahead of the cluster's; the date used for licence expiry will catch up only gradually; \
                 hint: check this machine's clock; if it is correct, stop all nodes, then start them to adopt its date at once"
            );
        }
        // Slewing leaves time to correct a wrong date, and eventually reaches a correct one.
        let slewed = millis(since_boot.saturating_sub(at)) / SLEW_DIVISOR;
        machine_ms.min(expected_ms.saturating_add(slewed.min(AHEAD_MAX_MS)))
    }
}

/// Returns a time before this binary was built, in ms since 1970. It allows for a build machine
/// whose clock was up to a day ahead.
pub(crate) fn built_ms() -> u64 {
    let seconds = option_env!("SOURCE_DATE_EPOCH").and_then(|text| text.parse::<u64>().ok());
    let built_ms = seconds.unwrap_or_default().saturating_mul(1_000);
    built_ms.saturating_sub(DAY_MS).max(WRITTEN_MS)
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_jump_of_the_date_does_not_count() {
        let mut wall = WallClock::default();
        wall.start(0);
        wall.applied(1_000_000, s(100));
        assert_eq!(wall.read(1_010_000, s(110)), 1_010_000);
        // The date jumps by a year: 20 s count as 25 s.
        assert_eq!(wall.read(31_536_000_000, s(120)), 1_025_000);
        wall.applied(1_025_000, s(120));
        assert_eq!(wall.read(31_536_000_000, s(130)), 1_037_500);
        // A corrected date is used again, even if it is slightly off.
        assert_eq!(wall.read(1_041_000, s(140)), 1_041_000);
        assert_eq!(wall.read(900_000, s(150)), 900_000);
    }

    #[test]
    fn a_slow_clock_takes_nothing_back() {
        let mut wall = WallClock::default();
        wall.start(0);
        wall.applied(1_000_000, s(0));
        // Ten hours later there is a leader whose clock is five hours behind.
        wall.applied(19_000_000, s(36_000));
        assert_eq!(wall.read(37_000_000, s(36_000)), 37_000_000);
    }

    #[test]
    fn a_cluster_that_was_off_for_months_takes_the_date_as_it_is() {
        let mut wall = WallClock::default();
        // Replayed from the log at the start.
        wall.applied(1_000_000, s(1));
        assert_eq!(wall.read(31_536_000_000, s(2)), 31_536_000_000);
        wall.start(1_000_000);
        // Entries without a date.
        wall.applied(1_000_000, s(3));
        assert_eq!(wall.read(31_536_000_000, s(3)), 31_536_000_000);
        wall.applied(31_536_000_000, s(3));
        assert_eq!(wall.read(31_536_001_000, s(4)), 31_536_001_000);
    }
}
