//! Conditional updates of locks that have a value, as the clients of Redis make them.

use serde::{Deserialize, Serialize};

use crate::ids::KeyId;
use crate::key_set::LockKeys;
use crate::names::{LockValue, Owner};

/// A compare-and-set on 1 to 64 locks. Needs the permission to acquire.
///
/// Each key is in one of three cases:
///
/// - *absent*: an exclusive acquire would be granted;
/// - *equal*: its grant has a value that matches `expected`;
/// - *different*: anything else. A grant from an [`crate::command::Acquire`] has no value, so it is
///   always different, as is a lock that is delayed or reserved for a waiter.
///
/// A key that is different never changes. Each key has a grant of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditional {
    /// The id of the caller's API key, which determines the tenant namespace of the locks.
    pub caller: KeyId,
    /// The locks to compare.
    pub keys: LockKeys,
    /// The values that count as equal.
    pub expected: Expected,
    /// The change to make.
    pub effect: Effect,
}

/// The values that a [`Conditional`] counts as equal. Only append variants: they are on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    /// Every value.
    Any,
    /// Exactly this value.
    Value(LockValue),
    /// Every value that starts with these bytes.
    Prefix(LockValue),
}

impl Expected {
    /// Returns `true` if a grant with `value` is equal.
    pub fn matches(&self, value: &LockValue) -> bool {
        match self {
            Self::Any => true,
            Self::Value(expected) => value == expected,
            Self::Prefix(prefix) => value.as_bytes().starts_with(prefix.as_bytes()),
        }
    }
}

/// The change that a [`Conditional`] makes. Only append variants: they are on disk.
///
/// A lease is in ms, and 0 counts as 1. One above [`crate::limits::LEASE_MS_MAX`], or
/// [`crate::limits::NO_EXPIRY`], needs the permission for long locks. A finite one above
/// [`crate::limits::LONG_LEASE_MS_MAX`] is refused, not capped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// Changes nothing, and returns the value of the first key if it is equal.
    Read,
    /// Gives every key a value and a lease, or changes none.
    Put(Put),
    /// Sets the remaining time, if all keys are equal.
    SetLease(u64),
    /// Sets the remaining time, if all keys are equal and have an expiry.
    ResetLease(u64),
    /// Adds to the remaining time, if all keys are equal and have an expiry.
    AddToLease(u64),
    /// Releases each key that is equal.
    Release,
}

impl Effect {
    /// Returns `true` if the effect can grant a lock.
    pub fn may_grant(&self) -> bool {
        matches!(self, Self::Put(put) if put.when != When::Equal)
    }

    /// Returns `true` if the effect only extends or releases grants.
    pub fn is_by_holder(&self) -> bool {
        !self.may_grant() && *self != Self::Read
    }
}

/// The new value and lease of [`Effect::Put`]. An absent key is granted. An equal key keeps its
/// grant, fencing token and owner.
///
/// A put that may grant is an acquisition attempt for each key, unless it only renews equal keys.
/// It is always refused in the hold-off after a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    /// The case that every key must be in.
    pub when: When,
    /// The new value.
    pub value: LockValue,
    /// The new remaining time, in ms.
    pub lease_ms: u64,
    /// The owner label of new grants.
    pub owner: Option<Owner>,
}

/// The condition of a [`Put`]. Only append variants: they are on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// Every key is absent.
    Absent,
    /// Every key is equal.
    Equal,
    /// No key is different.
    AbsentOrEqual,
}

/// The outcome of a [`Conditional`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compared {
    /// The number of keys that were absent.
    pub absent: u32,
    /// The number of keys that were equal.
    pub equal: u32,
    /// The number of keys that were different.
    pub different: u32,
    /// The number of keys that the effect was applied to.
    pub changed: u32,
    /// The least remaining time of the keys before the effect, in ms, or
    /// [`crate::limits::NO_EXPIRY`]. A key without a grant or a lock delay has 0.
    pub left_ms: u64,
    /// For [`Effect::Read`], the value of the first key if it is equal.
    pub value: Option<LockValue>,
}
