//! Cluster time, as measured by the leader of a term.

use std::time::Duration;

use nix::time::ClockId;

/// The monotonic clock that counts time spent suspended. On macOS `CLOCK_MONOTONIC` does.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::CLOCK_BOOTTIME;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::CLOCK_MONOTONIC;

/// Maximum advance of cluster time per reading, so that a clock jump cannot expire all leases.
const STEP_MAX: Duration = Duration::from_secs(1);

/// Maximum interval between the leader's clock readings. A reading advances cluster time by at most
/// [`STEP_MAX`], so this interval is much shorter, to allow for scheduling delays.
pub(crate) const READ_INTERVAL: Duration = Duration::from_millis(250);

/// The clocks of a machine. The simulator provides clocks that drift.
pub trait Clocks: Send + Sync + 'static {
    /// Returns the monotonic time since boot, including time spent suspended.
    fn since_boot(&self) -> Duration;
    /// Returns the wall-clock time in ms since 1970. Lease expiry does not depend on it.
    fn wall_ms(&self) -> u64;
}

/// The clocks of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClocks;

impl Clocks for SystemClocks {
    fn since_boot(&self) -> Duration {
        let now = CLOCK.now().expect("Linux has this clock since 2.6.39");
        Duration::new(
            u64::try_from(now.tv_sec()).expect("time since boot is not negative"),
            u32::try_from(now.tv_nsec()).expect("nanoseconds are below a second"),
        )
    }

    fn wall_ms(&self) -> u64 {
        std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
    }
}

/// The leader's source of cluster time (the replicated lease clock) during one term.
///
/// It starts at the time of the last applied entry, advances with the monotonic clock, and never
/// goes back. It never runs faster than real time, apart from oscillator drift.
#[derive(Debug)]
pub(crate) struct TermClock {
    /// The term in which this clock may timestamp entries.
    pub term: u64,
    /// Cluster time at the last reading, in ns so that rounding errors do not accumulate.
    cluster: Duration,
    /// The monotonic clock at the last reading.
    read_at: Duration,
}

impl TermClock {
    /// Starts the leader's clock for `term` at `applied_ms`, the time of the last applied entry.
    /// Read `applied_ms` before `since_boot`, or the clock could run ahead of real time.
    pub(crate) fn anchor(term: u64, applied_ms: u64, since_boot: Duration) -> Self {
        evermind_lock::mutant!(ClockJumpsOnFailover: let applied_ms = applied_ms.max(u64::try_from(since_boot.as_millis()).unwrap_or(0)));
        Self {
            term,
            cluster: Duration::from_millis(applied_ms),
            read_at: since_boot,
        }
    }

    /// Advances the clock and returns the cluster time in ms. The caller must read `applied_ms`
    /// (the time of the last applied entry) before `since_boot` (the monotonic clock).
    pub(crate) fn read_ms(&mut self, applied_ms: u64, since_boot: Duration) -> u64 {
        let moved = since_boot.saturating_sub(self.read_at).min(STEP_MAX);
        self.read_at = self.read_at.max(since_boot);
        self.cluster = (self.cluster + moved).max(Duration::from_millis(applied_ms));
        u64::try_from(self.cluster.as_millis()).expect("cluster time fits in 64 bits of ms")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn advances_with_the_monotonic_clock() {
        let mut clock = TermClock::anchor(3, 1_000, ms(50_000));
        assert_eq!(clock.read_ms(1_000, ms(50_000)), 1_000);
        assert_eq!(clock.read_ms(1_000, ms(50_250)), 1_250);
        assert_eq!(clock.read_ms(1_000, ms(50_251)), 1_251);
    }

    #[test]
    fn keeps_fractions_of_a_millisecond() {
        let mut clock = TermClock::anchor(1, 0, Duration::ZERO);
        for i in 1..=1_000_u64 {
            clock.read_ms(0, Duration::from_micros(i * 300));
        }
        assert_eq!(clock.read_ms(0, ms(300)), 300);
    }

    #[test]
    fn one_jump_moves_it_by_a_second_at_most() {
        let mut clock = TermClock::anchor(1, 0, Duration::ZERO);
        assert_eq!(clock.read_ms(0, ms(3_600_000)), 1_000);
        assert_eq!(clock.read_ms(0, ms(3_600_100)), 1_100);
    }

    #[test]
    fn never_goes_back_though_the_machine_does() {
        let mut clock = TermClock::anchor(1, 500, ms(1_000));
        assert_eq!(clock.read_ms(500, ms(1_200)), 700);
        assert_eq!(clock.read_ms(500, ms(900)), 700);
        // The time up to 1,200 was counted already.
        assert_eq!(clock.read_ms(500, ms(1_100)), 700);
        assert_eq!(clock.read_ms(500, ms(1_300)), 800);
    }

    #[test]
    fn moves_up_to_the_applied_time() {
        let mut clock = TermClock::anchor(7, 500, ms(1_000));
        assert_eq!(clock.read_ms(9_000, ms(1_010)), 9_000);
        assert_eq!(clock.read_ms(9_000, ms(1_020)), 9_010);
    }
}
