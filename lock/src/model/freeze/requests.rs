//! The actions that concern freezes.

use serde::{Deserialize, Serialize};

use super::{FreezeKey, FreezeTarget};
use crate::ids::KeyId;
use crate::names::{FreezeId, Owner, Reason, Resource};

/// A request to freeze a target. A repetition changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddFreeze {
    /// The caller's API key, which needs the permission `freeze`, and whose tenant replaces the one
    /// in `key`. `None` for an operator.
    pub caller: Option<KeyId>,
    /// The tenant and the id of the freeze.
    pub key: FreezeKey,
    /// The keys to freeze.
    pub target: FreezeTarget,
    /// The person or program to ask about the freeze.
    pub owner: Option<Owner>,
    /// The reason that refused clients are told.
    pub reason: Reason,
    /// The time from this log entry to the end, in ms: clamped to between 1 and
    /// [`crate::limits::FREEZE_MS_MAX`], or [`crate::limits::NO_EXPIRY`].
    pub duration_ms: u64,
    /// True to refuse the request if the same target has another freeze.
    pub is_exclusive: bool,
}

/// A request to change a freeze. A field that is `None` stays as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeFreeze {
    /// The caller, as in [`AddFreeze::caller`].
    pub caller: Option<KeyId>,
    /// The tenant and the id of the freeze.
    pub key: FreezeKey,
    /// The new owner.
    pub owner: Option<Owner>,
    /// The new reason.
    pub reason: Option<Reason>,
    /// The new time to the end, as in [`AddFreeze::duration_ms`].
    pub duration_ms: Option<u64>,
}

/// A request to end a freeze.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveFreeze {
    /// The caller, as in [`AddFreeze::caller`].
    pub caller: Option<KeyId>,
    /// The tenant and the id of the freeze.
    pub key: FreezeKey,
}

/// A request to grant one waiter in spite of freezes, and ahead of the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitWaiter {
    /// The caller's API key, which needs the permissions `force` and `freeze`, and whose tenant
    /// replaces the one in `resource`. `None` for an operator.
    pub caller: Option<KeyId>,
    /// Any lock of the waiter. For a pool, the member to grant.
    pub resource: Resource,
    /// The waiter's ticket (queue sequence number).
    pub ticket: u64,
    /// The freezes to pass. Those after the first [`crate::limits::FREEZES_PER_ADMISSION_MAX`] are
    /// ignored.
    pub freezes: Vec<FreezeId>,
    /// The caller's name, for the history.
    pub admitted_by: Owner,
}
