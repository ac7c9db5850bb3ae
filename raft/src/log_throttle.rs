//! Limits how often the same warning is logged.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_lock::command::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum time between two warnings with the same key.
const INTERVAL: Duration = Duration::from_mins(1);

/// Limits a warning to one per minute for each key, and counts its occurrences.
#[derive(Debug)]
pub struct LogThrottle<K = ()> {
    warnings: Mutex<BTreeMap<K, Warning>>,
    keys_max: usize,
}

pub(crate) type PeerLogThrottle = LogThrottle<(NodeId, &'static str)>;

#[derive(Debug, Clone, Copy)]
struct Warning {
    logged_at: Instant,
    suppressed: u64,
    /// True from the time the warning is logged until `resolve` is called for it.
    is_active: bool,
}

impl<K: Ord> Default for LogThrottle<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord> LogThrottle<K> {
    /// Creates a throttle that tracks up to 1,024 keys, so that peers cannot exhaust memory.
    pub const fn new() -> Self {
        Self::with_keys_max(1_024)
    }

    /// Creates a throttle that tracks up to `keys_max` keys. Warnings for further keys are dropped.
    pub const fn with_keys_max(keys_max: usize) -> Self {
        let warnings = Mutex::new(BTreeMap::new());
        Self { warnings, keys_max }
    }

    /// Counts an occurrence of the warning `key`. If the warning should be logged now (at most once
    /// a minute), returns the number of occurrences since it was last logged, including this one.
    pub fn due(&self, key: K) -> Option<u64> {
        self.due_at(key, Instant::now())
    }

    fn due_at(&self, key: K, now: Instant) -> Option<u64> {
        let is_recent = |warning: &Warning| now.duration_since(warning.logged_at) < INTERVAL;
        let mut warnings = self.warnings.lock();
        let suppressed = match warnings.get_mut(&key) {
            Some(warning) if is_recent(warning) => {
                warning.suppressed += 1;
                return None;
            }
            warning => warning.map_or(0, |warning| warning.suppressed),
        };
        if warnings.len() >= self.keys_max {
            warnings.retain(|_, warning| is_recent(warning));
        }
        if warnings.len() >= self.keys_max {
            return None;
        }
        let warning = Warning {
            logged_at: now,
            suppressed: 0,
            is_active: true,
        };
        warnings.insert(key, warning);
        Some(suppressed + 1)
    }
}

impl PeerLogThrottle {
    pub(crate) fn allow(&self, node: NodeId, kind: &'static str) -> bool {
        self.due((node, kind)).is_some()
    }

    /// Marks a warning as resolved. Returns `true` if the caller should log the recovery.
    pub(crate) fn resolve(&self, node: NodeId, kind: &'static str) -> bool {
        let mut warnings = self.warnings.lock();
        let warning = warnings.get_mut(&(node, kind));
        warning.is_some_and(|warning| std::mem::take(&mut warning.is_active))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_logged_once_a_minute_even_if_it_was_resolved_in_between() {
        let throttle = PeerLogThrottle::new();
        let begin = Instant::now();
        let allow = |node, kind| throttle.due_at((node, kind), begin).is_some();
        assert!(allow(1, "a") && !allow(1, "a"));
        assert!(allow(2, "a") && allow(1, "b"));
        assert!(throttle.resolve(1, "a") && !throttle.resolve(1, "a"));
        assert!(!allow(1, "a") && !throttle.resolve(1, "a"));
        let due = |seconds| throttle.due_at((1, "a"), begin + Duration::from_secs(seconds));
        assert_eq!([59, 60, 60].map(due), [None, Some(4), None]);
        assert!(throttle.resolve(1, "a"));
    }
}
