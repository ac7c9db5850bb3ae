//! The names that numbers stand for. Histories use few numbers, so that requests meet.

use evermind_lock::command::{KeyHash, KeySet, LockKeys, SessionId};
use evermind_lock::names::{Holder, Key, TenantId};

/// The key that is mostly used as a shared lock.
pub(crate) const SHARED_LOCK: u64 = 0;
/// The key that is mostly used as a semaphore.
pub(crate) const SEMAPHORE: u64 = 1;

pub(crate) fn key(number: u64) -> Key {
    Key::new(&format!("key-{number}")).expect("a key")
}

/// Returns one key, or the keys of a multi-key lock.
pub(crate) fn keys(numbers: impl IntoIterator<Item = u64>) -> LockKeys {
    let keys: Vec<_> = numbers.into_iter().map(key).collect();
    LockKeys::new(keys[0].clone(), KeySet::try_from(keys).ok())
}

pub(crate) fn holder(number: u64) -> Holder {
    Holder::new(&format!("holder-{number}")).expect("a holder")
}

pub(crate) fn tenant(number: u64) -> TenantId {
    TenantId::new(&format!("team-{number}")).expect("a tenant")
}

pub(crate) fn session(number: u64) -> SessionId {
    SessionId(bytes(number))
}

pub(crate) fn api_key(number: u64) -> KeyHash {
    KeyHash(bytes(number))
}

pub(crate) fn licence_key(number: u64) -> KeyHash {
    KeyHash(bytes(number.wrapping_add(100)))
}

/// Repeats the lowest byte of a number.
pub(crate) fn bytes<const N: usize>(number: u64) -> [u8; N] {
    [number.to_le_bytes()[0]; N]
}
