//! Chooses the lock that loses records when a tenant has too many.
//!
//! Plain LRU would let a job with 100,000 one-off keys evict a lock that is used once a day. Locks
//! are therefore grouped by the pattern of their key and by their frequency of use. The group that
//! uses the most memory gives up its least recently used lock.
//!
//! A job ends up with only its *results*: its latest success and its latest failure. Such locks have
//! groups of their own, which lose nothing while they use at most half of the tenant's memory.
//! Beyond that, the largest folder of the largest tier gives up its least recently used lock.

use std::collections::BTreeMap;

use super::lock::{RESULTS_TIER, TIERS};

/// Pattern 0 is for keys without digits. The other keys are hashed to the remaining patterns.
const PATTERNS: u8 = 16;
const NONE: u32 = u32::MAX;

/// Returns the pattern of a key. A word with a digit counts as an id, and ids do not affect the
/// pattern: `order/17` and `order/4f2a` have the same one.
fn pattern(key: &str) -> u8 {
    let mut hash = 0_u32;
    let mut has_id = false;
    for word in key.as_bytes().split(u8::is_ascii_punctuation) {
        if is_id(word) {
            has_id = true;
        } else {
            hash = mix(hash, word);
        }
    }
    let hashed = u8::try_from(hash % u32::from(PATTERNS - 1)).unwrap_or_default();
    if has_id { 1 + hashed } else { 0 }
}

/// Returns a hash of the first word of a key that is no id, such as `user` of `user/alice`.
fn folder(key: &str) -> u8 {
    let mut words = key.as_bytes().split(u8::is_ascii_punctuation);
    let first = words.find(|word| !word.is_empty() && !is_id(word));
    let bytes = mix(0, first.unwrap_or_default()).to_le_bytes();
    bytes.into_iter().fold(0, |all, byte| all ^ byte)
}

fn is_id(word: &[u8]) -> bool {
    word.iter().any(u8::is_ascii_digit)
}

/// FNV-1a. A collision only affects the tenant that chose the keys.
fn mix(hash: u32, word: &[u8]) -> u32 {
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    word.iter().fold(hash, step)
}

/// A lock's membership in a group, which is a doubly linked list of slots.
#[derive(Debug, Clone, Copy)]
pub(super) struct Member {
    older: u32,
    newer: u32,
    /// The memory with which the lock is counted; 0 if it is in no group.
    bytes: u32,
    pattern: u8,
    folder: u8,
    tier: u8,
}

impl Member {
    pub(super) fn new(key: &str) -> Self {
        Self {
            older: NONE,
            newer: NONE,
            bytes: 0,
            pattern: pattern(key),
            folder: folder(key),
            tier: 0,
        }
    }

    /// Returns the name of the group, if the lock has only results.
    fn results_group(&self) -> Option<ResultsGroup> {
        (self.tier >= RESULTS_TIER).then_some((self.tier, self.pattern > 0, self.folder))
    }
}

#[derive(Debug, Clone, Copy)]
struct Group {
    oldest: u32,
    newest: u32,
    bytes: u32,
}

const EMPTY: Group = Group {
    oldest: NONE,
    newest: NONE,
    bytes: 0,
};

/// The tier, `true` for keys with an id, and the folder.
type ResultsGroup = (u8, bool, u8);

/// The groups of one tenant. `members` is the node's list of memberships, indexed by slot.
#[derive(Debug)]
pub(super) struct Groups {
    by_pattern: Box<[Group; (PATTERNS * RESULTS_TIER) as usize]>,
    /// No group is empty, so the memory of its locks pays for it.
    results: BTreeMap<ResultsGroup, Group>,
    bytes: usize,
    /// The part of `bytes` that is in `results`.
    results_bytes: usize,
}

impl Groups {
    pub(super) fn new() -> Self {
        Self {
            by_pattern: Box::new([EMPTY; _]),
            results: BTreeMap::new(),
            bytes: 0,
            results_bytes: 0,
        }
    }

    fn group_of(&mut self, member: &Member) -> &mut Group {
        match member.results_group() {
            Some(name) => self.results.entry(name).or_insert(EMPTY),
            None => &mut self.by_pattern[usize::from(member.pattern * RESULTS_TIER + member.tier)],
        }
    }

    /// Returns the memory of all locks of the tenant.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a lock that is in no group, as the most recently used lock of its group.
    pub(super) fn add(&mut self, members: &mut [Member], slot: u32, tier: u8, bytes: usize) {
        let member = &mut members[slot as usize];
        member.tier = tier;
        member.bytes = u32::try_from(bytes).expect("a tenant has far less than 4 GiB");
        self.bytes += bytes;
        if tier >= RESULTS_TIER {
            self.results_bytes += bytes;
        }
        let group = self.group_of(member);
        (member.older, member.newer) = (group.newest, NONE);
        group.bytes += member.bytes;
        match std::mem::replace(&mut group.newest, slot) {
            NONE => group.oldest = slot,
            older => members[older as usize].newer = slot,
        }
    }

    /// Removes a lock from its group, if it is in one.
    pub(super) fn remove(&mut self, members: &mut [Member], slot: u32) {
        let member = members[slot as usize];
        if std::mem::take(&mut members[slot as usize].bytes) == 0 {
            return;
        }
        self.bytes -= member.bytes as usize;
        let group = self.group_of(&member);
        group.bytes -= member.bytes;
        match member.older {
            NONE => group.oldest = member.newer,
            older => members[older as usize].newer = member.newer,
        }
        match member.newer {
            NONE => group.newest = member.older,
            newer => members[newer as usize].older = member.older,
        }
        let is_empty = group.bytes == 0;
        if let Some(name) = member.results_group() {
            self.results_bytes -= member.bytes as usize;
            if is_empty {
                self.results.remove(&name);
            }
        }
    }

    /// Returns the slots of all locks, group by group, with the least recently used first.
    pub(super) fn slots(&self, members: &[Member]) -> impl Iterator<Item = u32> {
        let linked = |slot: u32| (slot != NONE).then_some(slot);
        let groups = self.by_pattern.iter().chain(self.results.values());
        groups.flat_map(move |group| {
            std::iter::successors(linked(group.oldest), move |slot| {
                linked(members[*slot as usize].newer)
            })
        })
    }

    /// Returns the slot of the lock that loses records next. The tenant must have a lock.
    pub(super) fn victim(&self) -> u32 {
        let largest = if self.results_bytes > self.bytes / 2 {
            let of_tier = |tier: u8| {
                let all = (tier, false, u8::MIN)..=(tier, true, u8::MAX);
                self.results.range(all).map(|(_, group)| group)
            };
            let bytes = |tier: &u8| of_tier(*tier).map(|group| group.bytes).sum::<u32>();
            let tier = (RESULTS_TIER..TIERS).max_by_key(bytes);
            tier.and_then(|tier| of_tier(tier).max_by_key(|group| group.bytes))
        } else {
            self.by_pattern.iter().max_by_key(|group| group.bytes)
        };
        largest.map_or(NONE, |group| group.oldest)
    }
}
