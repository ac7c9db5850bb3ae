//! The records of freezes.

use std::ops::Range;

use evermind_lock::freeze::FreezeTarget;
use evermind_lock::names::{Key, Owner, Reason};
use serde::Deserialize;

/// The state of one id.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct FreezeRecord {
    /// The frozen keys.
    pub target: FreezeTarget,
    /// The terms of the freeze, or its end.
    pub state: FreezeState,
    /// The lowest number of a sweep that includes the start or the end of the freeze.
    pub sweep: Option<u64>,
}

/// The terms of a freeze, or its end.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub enum FreezeState {
    /// No entry has ended the freeze.
    Active(FreezeTerms),
    /// The freeze has ended.
    Ended {
        /// Cluster time of the entry that ended the freeze, in ms.
        at_ms: u64,
    },
}

/// The terms of a freeze.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct FreezeTerms {
    /// The person or program to ask about the freeze.
    pub owner: Option<Owner>,
    /// The reason that refused clients are told.
    pub reason: Reason,
    /// Cluster time at which the freeze was added, in ms.
    pub since_ms: u64,
    /// The duration that was last requested, in ms; `u64::MAX` for no end.
    pub duration_ms: u64,
    /// The last ms of the freeze in cluster time; `u64::MAX` if it has no end.
    pub until_ms: u64,
}

/// The cursor of a sweep.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SweepRecord {
    /// The sweep includes the records whose numbers are at most this.
    pub number: u64,
    /// The tickets that are still to be visited.
    pub tickets: Range<u64>,
    /// The key of the last parked lock that was visited.
    pub last_key: Option<Key>,
}
