//! Invalidated API keys that still have waiting requests.

use std::collections::BTreeMap;
use std::fmt;

use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::collections::{AdaptiveMap, HashKey};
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
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revocations(
    #[serde(serialize_with = "serialize", deserialize_with = "deserialize")] ByKey,
);

/// The size of the Bloom filter in [`Revocations::bulk_lookup`]: about 3 % false positives.
const FILTER_BITS_PER_KEY: usize = 32;
/// The number of keys that can be added to that filter in the time of one lookup in the map.
const KEYS_PER_LOOKUP: usize = 16;

type ByKey = AdaptiveMap<KeyId, Revocation>;

/// The stored layout is a map, whereas an [`AdaptiveMap`] would be a sequence of pairs.
fn serialize<S: Serializer>(map: &ByKey, serializer: S) -> Result<S::Ok, S::Error> {
    let mut entries = serializer.serialize_map(Some(map.len()))?;
    for (key, revocation) in map.iter() {
        entries.serialize_entry(key, revocation)?;
    }
    entries.end()
}

fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ByKey, D::Error> {
    let entries: Vec<_> = BTreeMap::deserialize(deserializer)?.into_iter().collect();
    Ok(ByKey::from_sorted(&entries))
}

/// Shows the entries without the tree's nodes, which depend on the order of changes.
impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries: BTreeMap<_, _> = self.0.iter().collect();
        f.debug_tuple("Revocations").field(&entries).finish()
    }
}

impl Revocations {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, key: KeyId) -> Option<Revocation> {
        self.0.get(&key).copied()
    }

    /// Returns a function that tells if a key is invalidated, for about `calls` calls. If that
    /// saves time, it first builds a Bloom filter with one hash function, so that few valid keys
    /// need a lookup. `hash_key` prevents chosen collisions; the results do not depend on it.
    pub(crate) fn bulk_lookup(&self, calls: usize, hash_key: HashKey) -> impl Fn(KeyId) -> bool {
        let has_filter = self.0.len() < calls * KEYS_PER_LOOKUP;
        let count = if has_filter { self.0.len() } else { 0 };
        let bits = (count * FILTER_BITS_PER_KEY).max(64).next_power_of_two();
        // Multiply-shift hashing.
        let (factor, shift) = (hash_key.hash([b"API keys", b""]) | 1, 64 - bits.ilog2());
        #[allow(clippy::cast_possible_truncation, reason = "less than `bits`")]
        let bit_of = move |key: KeyId| (key.0.wrapping_mul(factor) >> shift) as usize;
        let mut words = vec![if has_filter { 0 } else { u64::MAX }; bits / 64];
        if has_filter {
            self.0.for_each_list(&mut |list| {
                for (key, _) in list {
                    let bit = bit_of(*key);
                    words[bit / 64] |= 1 << (bit % 64);
                }
            });
        }
        move |key| {
            let bit = bit_of(key);
            words[bit / 64] & (1 << (bit % 64)) != 0 && self.get(key).is_some()
        }
    }

    /// Selects an invalidated API key in round-robin order. As `turn` increases, the result cycles
    /// through the first [`TURNS_PER_ROUND_MAX`] keys.
    #[inline]
    pub(crate) fn in_turn(&self, turn: u64) -> Option<KeyId> {
        let at = turn.checked_rem(self.0.len().min(TURNS_PER_ROUND_MAX) as u64)?;
        let (key, _) = self.0.iter().nth(usize::try_from(at).ok()?)?;
        Some(*key)
    }

    /// Records a key's invalidation, unless one is already recorded.
    pub(crate) fn add(&mut self, key: KeyId, revocation: Revocation) {
        if self.0.get(&key).is_none() {
            self.0.insert(key, revocation);
        }
    }

    /// Does the same as [`Self::add`] for each item of `new`, which must be sorted by key and have
    /// no key twice. Takes time linear in the number of old and new keys.
    pub(crate) fn add_sorted(&mut self, new: &[(KeyId, Revocation)]) {
        if self.is_empty() {
            self.0 = ByKey::from_sorted(new);
            return;
        }
        let mut all = Vec::with_capacity(self.0.len() + new.len());
        let mut rest = new;
        self.0.for_each_list(&mut |list| {
            for earlier in list {
                while let [first, others @ ..] = rest
                    && first.0 <= earlier.0
                {
                    if first.0 < earlier.0 {
                        all.push(*first);
                    }
                    rest = others;
                }
                all.push(*earlier);
            }
        });
        all.extend_from_slice(rest);
        self.0 = ByKey::from_sorted(&all);
    }

    pub(crate) fn remove(&mut self, key: KeyId) {
        self.0.remove(&key);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_bulk_lookup_equals_single_lookups(
            keys in btree_set(0..300_u64, 0..200),
            calls in 0..20_usize,
            hash_key: [u8; 16],
        ) {
            let mut revocations = Revocations::default();
            for key in &keys {
                let reason = RevokeReason::KeyExpired;
                revocations.add(KeyId(*key), Revocation { at_ms: 0, reason });
            }
            let is_revoked = revocations.bulk_lookup(calls, HashKey(hash_key));
            prop_assert!((0..300).filter(|key| is_revoked(KeyId(*key))).eq(keys));
        }

        #[test]
        fn adding_at_once_equals_adding_one_by_one(
            batches in [btree_set(0..300_u64, 0..200), btree_set(0..300_u64, 0..200)],
        ) {
            let (mut at_once, mut one_by_one) = <(Revocations, Revocations)>::default();
            for (at_ms, keys) in (0..).zip(batches) {
                let revocation = Revocation { at_ms, reason: RevokeReason::KeyExpired };
                let new: Vec<_> = keys.into_iter().map(|key| (KeyId(key), revocation)).collect();
                at_once.add_sorted(&new);
                for (key, revocation) in new {
                    one_by_one.add(key, revocation);
                }
                prop_assert_eq!(&at_once, &one_by_one);
            }
        }
    }
}
