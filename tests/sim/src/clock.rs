//! The clocks of a machine.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use evermind_raft::node::Clocks;
use tokio::time::Instant;

/// The date at which every simulation begins, in ms since 1970. It is fixed, so that traces repeat.
pub const EPOCH_MS: u64 = 1_800_000_000_000;

/// Returns the date `s` seconds after the start of the simulation, for less than an hour.
pub fn date(s: u64) -> String {
    format!("2027-01-15T08:{:02}:{:02}Z", s / 60, s % 60)
}

#[derive(Debug, Default)]
struct Inner {
    /// The time since boot at the last start or exit of a process.
    base: Duration,
    /// The time since the simulation began, at that same moment.
    total: Duration,
    /// The start time of the current process, on its runtime's clock.
    since: Option<Instant>,
    /// The wall clock's error, in ms.
    wall_off_ms: i64,
    wrong_dates: u64,
}

/// The boot clock and wall clock of a simulated machine. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct HostClock(Arc<Mutex<Inner>>);

impl HostClock {
    /// The clocks of a machine that has been running for this long.
    pub fn up_for(up: Duration) -> Self {
        let clock = Self::default();
        clock.lock().base = up;
        clock
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a process started at `now` on its runtime's clock.
    pub fn started(&self, now: Instant) {
        self.lock().since = Some(now);
    }

    /// Records that the process exited at `now` on its runtime's clock.
    pub fn stopped(&self, now: Instant) {
        let mut inner = self.lock();
        if let Some(since) = inner.since.take() {
            let ran = now - since;
            inner.base += ran;
            inner.total += ran;
        }
    }

    /// Advances the clocks while no process is running.
    pub fn passed(&self, time: Duration) {
        let mut inner = self.lock();
        inner.base += time;
        inner.total += time;
    }

    /// Resets the boot clock to 0 after a power cut.
    pub fn rebooted(&self) {
        self.lock().base = Duration::ZERO;
    }

    /// The number of times that the wall clock was read while it was wrong.
    pub fn wrong_dates(&self) -> u64 {
        self.lock().wrong_dates
    }

    /// Sets the wall clock's error, in ms.
    pub fn set_wall_off_ms(&self, off_ms: i64) {
        self.lock().wall_off_ms = off_ms;
    }
}

impl Clocks for HostClock {
    fn since_boot(&self) -> Duration {
        let inner = self.lock();
        let ran = inner.since.map_or(Duration::ZERO, |since| since.elapsed());
        inner.base + ran
    }

    fn wall_ms(&self) -> u64 {
        let mut inner = self.lock();
        inner.wrong_dates += u64::from(inner.wall_off_ms != 0);
        let ran = inner.since.map_or(Duration::ZERO, |since| since.elapsed());
        let ms = u64::try_from((inner.total + ran).as_millis()).expect("a short simulation");
        (EPOCH_MS + ms).saturating_add_signed(inner.wall_off_ms)
    }
}
