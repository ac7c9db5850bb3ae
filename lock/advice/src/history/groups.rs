//! Chooses the lock that loses records when a tenant has too many.
//!
//! Plain LRU would let a job with 100,000 one-off keys evict a lock that is used once a day. Locks
//! are therefore grouped by the pattern of their key and by their frequency of use. The group that
//! uses the most memory gives up its least recently used lock.

/// Pattern 0 is for keys without digits. The other keys are hashed to the remaining patterns.
const PATTERNS: u8 = 16;
/// The number of values of `Lock::tier`.
const TIERS: u8 = 5;
const NONE: u32 = u32::MAX;

/// Returns the pattern of a key. A word with a digit counts as an id, and ids do not affect the
/// pattern: `order/17` and `order/4f2a` have the same one.
fn pattern(key: &str) -> u8 {
    let mut hash = 0_u32;
    let mut has_id = false;
    for word in key.as_bytes().split(u8::is_ascii_punctuation) {
        if word.iter().any(u8::is_ascii_digit) {
            has_id = true;
        } else {
            // FNV-1a. A collision only affects the tenant that chose the keys.
            let mix = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
            hash = word.iter().fold(hash, mix);
        }
    }
    let hashed = u8::try_from(hash % u32::from(PATTERNS - 1)).unwrap_or_default();
    if has_id { 1 + hashed } else { 0 }
}

/// A lock's membership in a group, which is a doubly linked list of slots.
#[derive(Debug, Clone, Copy)]
pub(super) struct Member {
    older: u32,
    newer: u32,
    /// The memory with which the lock is counted; 0 if it is in no group.
    bytes: u32,
    pattern: u8,
    tier: u8,
}

impl Member {
    pub(super) fn new(key: &str) -> Self {
        Self {
            older: NONE,
            newer: NONE,
            bytes: 0,
            pattern: pattern(key),
            tier: 0,
        }
    }

    fn group(&self) -> usize {
        usize::from(self.pattern * TIERS + self.tier)
    }
}

#[derive(Debug, Clone, Copy)]
struct Group {
    oldest: u32,
    newest: u32,
    bytes: u32,
}

/// The groups of one tenant. `members` is the node's list of memberships, indexed by slot.
#[derive(Debug)]
pub(super) struct Groups {
    groups: Box<[Group; (PATTERNS * TIERS) as usize]>,
    bytes: usize,
}

impl Groups {
    pub(super) fn new() -> Self {
        let empty = Group {
            oldest: NONE,
            newest: NONE,
            bytes: 0,
        };
        Self {
            groups: Box::new([empty; _]),
            bytes: 0,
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
        member.bytes = u32::try_from(bytes).expect("an identity has far less than 4 GiB");
        let group = &mut self.groups[member.group()];
        (member.older, member.newer) = (group.newest, NONE);
        group.bytes += member.bytes;
        self.bytes += bytes;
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
        let group = &mut self.groups[member.group()];
        group.bytes -= member.bytes;
        self.bytes -= member.bytes as usize;
        match member.older {
            NONE => group.oldest = member.newer,
            older => members[older as usize].newer = member.newer,
        }
        match member.newer {
            NONE => group.newest = member.older,
            newer => members[newer as usize].older = member.older,
        }
    }

    /// Returns the slots of all locks, group by group, with the least recently used first.
    pub(super) fn slots(&self, members: &[Member]) -> impl Iterator<Item = u32> {
        let linked = |slot: u32| (slot != NONE).then_some(slot);
        self.groups.iter().flat_map(move |group| {
            std::iter::successors(linked(group.oldest), move |slot| {
                linked(members[*slot as usize].newer)
            })
        })
    }

    /// Returns the slot of the lock that loses records next. The tenant must have a lock.
    pub(super) fn victim(&self) -> u32 {
        let largest = self.groups.iter().max_by_key(|group| group.bytes);
        largest.map_or(NONE, |group| group.oldest)
    }
}
