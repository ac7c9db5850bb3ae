//! Retry delays.

use std::time::Duration;

/// The first ceiling of a retry delay. It is low, so that a brief failure costs little time.
pub(crate) const DELAY_FIRST: Duration = Duration::from_millis(50);
/// Caps the backoff, so that a call resumes soon after an outage.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(2);

/// The retry state of one call: exponential backoff with full jitter.
#[derive(Default)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }

    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    /// Returns the delay before the next retry: at most 2 s.
    pub(crate) fn next_delay(&mut self) -> Duration {
        jitter(self.next_ceiling())
    }

    fn next_ceiling(&mut self) -> Duration {
        let ceiling = DELAY_FIRST.saturating_mul(1 << self.failures.min(10));
        self.failures = self.failures.saturating_add(1);
        ceiling.min(DELAY_MAX)
    }
}

/// Returns a random duration from zero to `ceiling`.
pub(crate) fn jitter(ceiling: Duration) -> Duration {
    ceiling * getrandom::u32().unwrap_or(u32::MAX) / u32::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_two_seconds() {
        let mut backoff = Backoff::default();
        let ceilings = [(); 8].map(|()| backoff.next_ceiling().as_millis());
        assert_eq!(ceilings, [50, 100, 200, 400, 800, 1600, 2000, 2000]);
        backoff.reset();
        assert_eq!(backoff.next_ceiling(), DELAY_FIRST);
    }

    #[test]
    fn jitter_is_full() {
        let mut delays = [(); 1_000].map(|()| Backoff::default().next_delay().as_millis());
        delays.sort_unstable();
        assert!(delays[0] < 5 && (45..=50).contains(&delays[999]));
    }
}
