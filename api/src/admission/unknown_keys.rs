//! A negative cache for API keys and licence keys.

use std::collections::HashMap;
use std::time::Duration;

use evermind_lock::command::KeyHash;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time for which a failed key lookup is cached. If the key is created just after the lookup,
/// it is still refused until this time has passed.
const UNKNOWN_FOR: Duration = Duration::from_secs(1);

/// The maximum number of cached unknown keys. An uncached key costs a linearizable read.
const UNKNOWN_MAX: usize = 10_000;

/// The minimum interval between two sweeps for expired entries. A sweep visits every entry, so it
/// must not run for every request.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// The hashes of keys that a recent linearizable read did not find.
#[derive(Default)]
pub(crate) struct UnknownKeys(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    until: HashMap<KeyHash, Instant>,
    swept_at: Option<Instant>,
}

impl UnknownKeys {
    pub(crate) fn contains(&self, hash: &KeyHash) -> bool {
        let entries = self.0.lock();
        let until = entries.until.get(hash);
        until.is_some_and(|until| Instant::now() < *until)
    }

    pub(crate) fn insert(&self, hash: KeyHash) {
        let mut entries = self.0.lock();
        let now = Instant::now();
        let is_swept = entries.swept_at.is_some_and(|at| now < at + SWEEP_INTERVAL);
        if entries.until.len() >= UNKNOWN_MAX && !is_swept {
            entries.swept_at = Some(now);
            entries.until.retain(|_, until| now < *until);
        }
        if entries.until.len() < UNKNOWN_MAX {
            entries.until.insert(hash, now + UNKNOWN_FOR);
        }
    }
}
