//! The secret hash key of the table's shards, generated once per process.

use std::sync::OnceLock;

use evermind_lock::collections::HashKey;

/// Returns this process's random seed for the hash that assigns keys to shards.
///
/// # Panics
///
/// If the system provides no randomness.
pub(super) fn hash_key() -> HashKey {
    static KEY: OnceLock<HashKey> = OnceLock::new();
    *KEY.get_or_init(|| {
        let mut key = HashKey::default();
        getrandom::fill(&mut key.0).expect("the system provides randomness");
        key
    })
}
