//! The records of freezes.

use std::ops::Range;

use evermind_lock::names::{Key, Owner, Reason};
use serde::Deserialize;

/// The state of one target: a freeze, a request for a sweep, or both.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct TargetRecord {
    /// The freeze; `None` after its end.
    pub freeze: Option<FreezeRecord>,
    /// The lowest number of a sweep that includes the start or the end of the freeze.
    pub sweep: Option<u64>,
}

/// The terms of a freeze.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct FreezeRecord {
    /// The person or program to ask about the freeze.
    pub owner: Option<Owner>,
    /// The reason that refused clients are told.
    pub reason: Reason,
    /// Cluster time at which the target became frozen, in ms.
    pub since_ms: u64,
    /// The last ms of the freeze in cluster time; `u64::MAX` if it has no end.
    pub until_ms: u64,
}

/// The cursor of a sweep.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SweepRecord {
    /// The sweep includes the targets whose numbers are at most this.
    pub number: u64,
    /// The tickets that are still to be visited.
    pub tickets: Range<u64>,
    /// The key of the last parked lock that was visited.
    pub last_key: Option<Key>,
}
