//! Freezes: while a freeze covers a key, that key gets no new grant.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::ids::KeyId;
use crate::limits::NO_EXPIRY;
use crate::names::{Key, Owner, Reason, TenantId};

/// The keys of one tenant that a freeze covers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FreezeTarget {
    /// Every key.
    All,
    /// The keys that start with this text, including the text itself.
    Prefix(Key),
    /// This key alone.
    Key(Key),
}

impl FreezeTarget {
    /// Returns the key or the prefix. [`FreezeTarget::All`] is the empty prefix.
    pub fn text(&self) -> &str {
        match self {
            Self::All => "",
            Self::Prefix(text) | Self::Key(text) => text.as_str(),
        }
    }

    /// Returns `true` unless the target is a single key.
    pub fn is_prefix(&self) -> bool {
        !matches!(self, Self::Key(_))
    }

    /// Returns `true` if the target includes the lock `key`.
    pub fn covers(&self, key: &str) -> bool {
        match self {
            Self::Key(own) => own.as_str() == key,
            Self::All | Self::Prefix(_) => key.starts_with(self.text()),
        }
    }

    /// Returns `true` if the target includes any key that starts with `prefix`.
    pub fn overlaps(&self, prefix: &str) -> bool {
        self.text().starts_with(prefix) || self.covers(prefix)
    }
}

/// Identifies a freeze. A target has at most one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FreezeId {
    /// The tenant (lock namespace) whose keys are frozen.
    pub tenant: TenantId,
    /// The frozen keys.
    pub target: FreezeTarget,
}

/// A request to freeze a target, or to change its freeze.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddFreeze {
    /// The caller's API key, which needs the permission `freeze`, and whose tenant replaces the one
    /// in `id`. `None` for an operator.
    pub caller: Option<KeyId>,
    /// The target.
    pub id: FreezeId,
    /// The person or program to ask about the freeze.
    pub owner: Option<Owner>,
    /// The reason that refused clients are told.
    pub reason: Reason,
    /// The time from this log entry to the end, in ms: clamped to between 1 and
    /// [`crate::limits::FREEZE_MS_MAX`], or [`NO_EXPIRY`].
    pub duration_ms: u64,
    /// True to replace the owner, the reason and the end of a freeze that the target already has.
    pub replaces: bool,
}

/// A request to end a freeze.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveFreeze {
    /// The caller, as in [`AddFreeze::caller`].
    pub caller: Option<KeyId>,
    /// The exact target of the freeze.
    pub id: FreezeId,
}

/// The stored terms of a freeze.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freeze {
    /// The person or program to ask about the freeze.
    pub owner: Option<Owner>,
    /// The reason that refused clients are told.
    pub reason: Reason,
    /// The cluster time at which the target became frozen, in ms. A replacement keeps it.
    pub since_ms: u64,
    /// The cluster time after which the freeze ends, in ms, or [`NO_EXPIRY`].
    pub until_ms: u64,
}

impl Freeze {
    /// Returns the freeze of `target` as clients see it at the cluster time `now_ms`.
    pub fn view(&self, target: &FreezeTarget, now_ms: u64) -> FreezeView {
        FreezeView {
            target: target.clone(),
            owner: self.owner.clone(),
            reason: self.reason.clone(),
            age_ms: now_ms.saturating_sub(self.since_ms),
            expires_in_ms: match self.until_ms {
                NO_EXPIRY => NO_EXPIRY,
                until_ms => until_ms.saturating_sub(now_ms),
            },
        }
    }
}

/// A freeze as clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreezeView {
    /// The frozen keys.
    pub target: FreezeTarget,
    /// The person or program to ask about the freeze.
    pub owner: Option<Owner>,
    /// The reason that was given.
    pub reason: Reason,
    /// The time since the target became frozen, in ms.
    pub age_ms: u64,
    /// The time until the freeze ends, in ms, or [`NO_EXPIRY`].
    pub expires_in_ms: u64,
}

/// The stored state of one target. It has a freeze, waits for a sweep, or both.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreezeRecord {
    /// The freeze; `None` after its end.
    pub freeze: Option<Freeze>,
    /// The lowest [`Sweep::number`] that includes the start or the end of the freeze; `None` once
    /// such a sweep is complete.
    pub sweep: Option<u64>,
}

/// One pass over the wait queues of a tenant, which adapts them to the freezes that had started or
/// ended when it began. A tenant has at most one, and all later changes share the next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sweep {
    /// The highest [`FreezeRecord::sweep`] that it includes.
    pub number: u64,
    /// The tickets of the multi-key waiters that it has yet to suspend or resume.
    pub tickets: Range<u64>,
    /// The last parked lock that it has visited.
    pub last_key: Option<Key>,
}
