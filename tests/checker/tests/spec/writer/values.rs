//! The names and claims that the numbers in a plan stand for.

use evermind_lock::command::{
    Claim, Description, KeyHash, KeySet, Lifetime, LockKeys, LockMode, SessionId,
};
use evermind_lock::member::NodeInfo;
use evermind_lock::names::{Holder, IdentityId, Key, Metadata, Owner, Resource};

pub(super) fn identity(number: usize) -> IdentityId {
    IdentityId::new(["team-a", "team-b", "team-c"][number]).unwrap()
}

/// The prefix of an API key: one of the first three lock keys, or what all lock keys start with.
pub(super) fn prefix(number: usize) -> Key {
    if number < 3 {
        key(number)
    } else {
        Key::new("key-").unwrap()
    }
}

/// Consecutive keys.
pub(super) fn key_range(first: usize, count: usize) -> LockKeys {
    let mut keys: Vec<_> = (first..first + count).map(key).collect();
    keys.sort();
    LockKeys::new(
        key(first),
        KeySet::try_from(keys).ok().filter(|_| count > 1),
    )
}

pub(super) fn key(number: usize) -> Key {
    Key::new(&format!("key-{number}")).unwrap()
}

pub(super) fn holder(number: usize) -> Holder {
    Holder::new(&format!("holder-{number}")).unwrap()
}

pub(super) fn resource(number: usize, of: usize) -> Resource {
    Resource {
        identity: identity(of),
        key: key(number),
    }
}

pub(super) fn session(number: u64) -> SessionId {
    SessionId([u8::try_from(number).unwrap(); 16])
}

/// Some requests are for several keys.
pub(super) fn several(lease_ms: u64) -> Option<KeySet> {
    let keys: &[usize] = match lease_ms % 12 {
        4 => &[0, 2],
        5 => &[0, 1, 2],
        6 => &[1, 2],
        _ => return None,
    };
    KeySet::try_from(keys.iter().map(|number| key(*number)).collect::<Vec<_>>()).ok()
}

/// Half of the clients send a description. The first key is a shared lock, the second mostly a
/// semaphore.
pub(super) fn claim(key: Key, number: u64) -> Claim {
    let keys = LockKeys::new(key, several(number));
    let permits = u32::try_from(1 + number % 2).unwrap();
    let mode = match (keys.first().as_str(), number % 5) {
        ("key-0", 0..=2) => LockMode::Shared,
        ("key-1", 0..=3) => LockMode::Permits {
            permits,
            limit: if number.is_multiple_of(11) { 2 } else { 3 },
        },
        _ => LockMode::Exclusive,
    };
    let session = (number % 7 < 2).then(|| session(number % 2));
    Claim {
        keys,
        mode,
        lifetime: Lifetime::new(number, session),
        max_hold_ms: (number.is_multiple_of(6)).then_some(number * 3 / 2),
        lock_delay_ms: if number.is_multiple_of(3) { number } else { 0 },
        description: Description {
            owner: (number.is_multiple_of(2))
                .then(|| Owner::new(&format!("owner-{number}")).unwrap()),
            metadata: (number.is_multiple_of(4)).then(|| Metadata::new("{}").unwrap()),
        },
    }
}

/// Some nodes share an address.
pub(super) fn info(disk: u64) -> NodeInfo {
    NodeInfo {
        peer: format!("p:{}", disk % 5),
        cluster_version: u8::try_from(1 + disk % 3).unwrap(),
        ..NodeInfo::default()
    }
}

pub(super) fn hash(number: u8) -> KeyHash {
    KeyHash([number; 32])
}

/// Returns the key set if it starts with `key`, and otherwise only `key`.
pub(super) fn keys_from(key: Key, set: Option<KeySet>) -> LockKeys {
    let set = set.filter(|set| *set.first() == key);
    LockKeys::new(key, set)
}
