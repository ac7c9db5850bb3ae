//! Invalidated API keys that still have waiting requests.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::KeyId;
use crate::limits::TURNS_PER_ROUND_MAX;
use crate::outcome::RevokeReason;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revocation {
    pub(crate) at_ms: u64,
    pub(crate) reason: RevokeReason,
}

/// API keys that were deleted, revoked or have expired, and whose waiting requests are not yet
/// removed from the queues. An entry is deleted after its last waiting request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revocations(BTreeMap<KeyId, Revocation>);

impl Revocations {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, key: KeyId) -> Option<Revocation> {
        self.0.get(&key).copied()
    }

    /// Selects an invalidated API key in round-robin order. As `turn` increases, the result cycles
    /// through the first [`TURNS_PER_ROUND_MAX`] keys.
    #[inline]
    pub(crate) fn in_turn(&self, turn: u64) -> Option<KeyId> {
        let at = turn.checked_rem(self.0.len().min(TURNS_PER_ROUND_MAX) as u64)?;
        self.0.keys().nth(usize::try_from(at).ok()?).copied()
    }

    /// Records a key's invalidation, unless one is already recorded.
    pub(crate) fn add(&mut self, key: KeyId, revocation: Revocation) {
        self.0.entry(key).or_insert(revocation);
    }

    pub(crate) fn remove(&mut self, key: KeyId) {
        self.0.remove(&key);
    }
}
