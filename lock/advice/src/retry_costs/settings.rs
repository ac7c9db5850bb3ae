//! Retry settings of acquire requests, and the cost of waiting with them.

use evermind_lock::metering::fewest_retries;
use evermind_lock::names::Key;
use serde::{Deserialize, Serialize};

/// Retry settings are recommended only after this many acquires have had to wait for a lock.
pub const WAITS_MIN: u64 = 200;
/// Minimum quota saving, in percent, for which other retry settings are recommended.
const SAVING_MIN: u64 = 10;

/// The retry settings of an acquire request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RetrySettings {
    /// Maximum number of retries.
    pub attempts: u32,
    /// Delay between retries, in ms.
    pub delay_ms: u64,
    /// Maximum random addition to each delay, in ms.
    pub jitter_ms: u64,
}

impl RetrySettings {
    /// Returns settings with the same maximum wait and the fewest billed attempts. Frequent retries
    /// do not shorten a wait, because a released lock goes to the next waiter immediately.
    #[must_use]
    pub fn advised(self) -> Self {
        let window_ms = u64::from(self.attempts) * (2 * self.delay_ms + self.jitter_ms) / 2;
        let attempts = advised_attempts(window_ms);
        Self {
            attempts,
            delay_ms: window_ms.div_ceil(u64::from(attempts)),
            jitter_ms: 0,
        }
    }
}

/// Returns the fewest retries that cover an acquire's maximum wait of `window_ms`.
pub(crate) fn advised_attempts(window_ms: u64) -> u32 {
    fewest_retries(window_ms).max(1)
}

/// Totals of the waits that used the same retry settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    /// Number of requests that waited.
    pub waits: u64,
    /// Waits that timed out.
    pub refused: u64,
    /// Attempts (tries and retries) charged to the quota for these requests.
    pub attempts: u64,
    /// Attempts that would have been billed with [`RetrySettings::advised`].
    pub advised_attempts: u64,
    /// An example key from the locks that these requests waited for.
    pub key: Key,
}

impl Cost {
    /// Returns the number of attempts that the advised settings would have saved.
    pub fn saving(&self) -> u64 {
        self.attempts.saturating_sub(self.advised_attempts)
    }

    /// Returns `true` if enough waits were observed, and the advised settings save enough quota.
    pub fn is_advised(&self) -> bool {
        self.waits >= WAITS_MIN && self.saving() * 100 >= self.attempts * SAVING_MIN
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.waits += other.waits;
        self.refused += other.refused;
        self.attempts += other.attempts;
        self.advised_attempts += other.advised_attempts;
        self.key.clone_from(&other.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn little_evidence_and_little_saving_are_no_advice() {
        let is_advised = |waits, attempts, advised_attempts| {
            let cost = Cost {
                waits,
                refused: 0,
                attempts,
                advised_attempts,
                key: Key::new("k").unwrap(),
            };
            cost.is_advised()
        };
        assert!(is_advised(200, 1_000, 900));
        assert!(!is_advised(199, 1_000, 900));
        assert!(!is_advised(200, 1_000, 901));
    }

    #[test]
    fn the_advised_settings_wait_as_long() {
        let advised = |attempts, delay_ms, jitter_ms| {
            let settings = RetrySettings {
                attempts,
                delay_ms,
                jitter_ms,
            };
            let advised = settings.advised();
            (advised.attempts, advised.delay_ms, advised.jitter_ms)
        };
        assert_eq!(advised(10, 500, 0), (1, 5_000, 0));
        assert_eq!(advised(10, 500, 100), (1, 5_500, 0));
        assert_eq!(advised(1, 60_000, 0), (1, 60_000, 0));
        assert_eq!(advised(100, 601, 0), (2, 30_050, 0));
        assert_eq!(advised(10, 60_000, 0), (10, 60_000, 0));
    }
}
