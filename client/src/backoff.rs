//! Retry delays, and the time limit for retries.

use std::time::Duration;

use crate::clock::Moment;

/// A call stops retrying after failing for this long.
pub(crate) const FAILING_MAX: Duration = Duration::from_secs(30);
const DELAY_FIRST: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(2);

/// The retry state of one call: exponential backoff with full jitter.
#[derive(Default)]
pub(crate) struct Backoff {
    failing_since: Option<Moment>,
    failures: u32,
}

impl Backoff {
    /// Resets the backoff. Called when a request that seemed to have failed turns out to have been
    /// waiting in a lock's queue.
    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Returns the delay before the next retry, or `None` to give up.
    ///
    /// `since` is the time at which the call began to fail, and is read only on the first failure.
    /// `min` is the delay that the server requested. `random` is uniform over `u64`.
    pub(crate) fn next_delay(
        &mut self,
        since: Moment,
        now: Moment,
        min: Duration,
        random: u64,
    ) -> Option<Duration> {
        let since = *self.failing_since.get_or_insert(since);
        let delay = min.saturating_add(self.jitter(random));
        (now.plus(delay) < since.plus(FAILING_MAX)).then_some(delay)
    }

    /// Returns the delay before the next retry of a task that never gives up: at most 2 s. `random`
    /// is uniform over `u64`.
    pub(crate) fn jitter(&mut self, random: u64) -> Duration {
        let ceiling = DELAY_FIRST
            .saturating_mul(1 << self.failures.min(10))
            .min(DELAY_MAX);
        self.failures = self.failures.saturating_add(1);
        let micros_max = u64::try_from(ceiling.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(random % (micros_max + 1))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// The random number that results in the longest delay after this many failures.
    fn longest(failures: usize) -> u64 {
        (50_000 << failures.min(10)).min(2_000_000)
    }

    #[test]
    fn delays_double_up_to_two_seconds_and_end_after_thirty() {
        let start = Moment::now();
        let mut backoff = Backoff::default();
        let mut now = start;
        let mut delays = Vec::new();
        while let Some(delay) = backoff.next_delay(now, now, Duration::ZERO, longest(delays.len()))
        {
            delays.push(delay.as_millis());
            now = now.plus(delay);
        }
        assert_eq!(delays[..7], [50, 100, 200, 400, 800, 1600, 2000]);
        assert!(now.since(start) < FAILING_MAX && now.since(start) > s(27));
    }

    #[test]
    fn jitter_is_full() {
        let now = Moment::now();
        let delay = |random| Backoff::default().next_delay(now, now, Duration::ZERO, random);
        assert_eq!(delay(0), Some(Duration::ZERO));
        assert_eq!(delay(50_000), Some(DELAY_FIRST));
        assert_eq!(delay(50_001), Some(Duration::ZERO));
    }

    #[test]
    fn a_reset_restarts_the_thirty_seconds() {
        let start = Moment::now();
        let after = |span| start.plus(span);
        let mut backoff = Backoff::default();
        assert!(backoff.next_delay(start, after(s(20)), s(0), 0).is_some());
        backoff.reset();
        let failed = after(s(299));
        assert!(backoff.next_delay(failed, failed, s(0), 0).is_some());
        let mut delay_after = |span| backoff.next_delay(failed, failed.plus(span), s(0), 0);
        assert!(delay_after(s(29)).is_some());
        assert!(delay_after(s(31)).is_none());
    }

    #[test]
    fn the_server_sets_the_shortest_delay() {
        let now = Moment::now();
        let delay = |min| Backoff::default().next_delay(now, now, min, 0);
        assert_eq!(delay(s(3)), Some(s(3)));
        assert_eq!(delay(s(31)), None);
    }
}
