//! Finds the locks of monitored jobs.
//!
//! The index of these locks depends on a setting of the node. It therefore affects no record and no
//! eviction, and is not part of an image.

mod prefix;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use evermind_lock::names::{Key, TenantId};

pub use self::prefix::{JOB_PREFIXES_MAX, JobPrefix};
use super::lock::Lock;

/// Maximum number of jobs that are reported, for all prefixes together.
pub const JOBS_MAX: usize = 1_000;

/// The order in which the locks of one prefix are reported. A new key cannot displace a job that
/// has recurred for longer, and the key makes the order the same on every node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    has_no_outcome: bool,
    longevity: Reverse<u8>,
    first_seen_wall_ms: u64,
    key: Key,
}

/// The locks under the monitored prefixes. A lock belongs to its longest prefix.
#[derive(Debug, Default)]
pub(super) struct JobIndex {
    pub(super) prefixes: Vec<JobPrefix>,
    /// The slots of the locks of each prefix.
    pub(super) ranked: Vec<BTreeMap<Rank, u32>>,
    /// The prefix and the rank of each lock, by slot.
    places: BTreeMap<u32, (usize, Rank)>,
}

impl Rank {
    fn of(lock: &Lock) -> Self {
        Self {
            has_no_outcome: !lock.has_outcome,
            longevity: Reverse(lock.longevity()),
            first_seen_wall_ms: lock.first_seen_wall_ms,
            key: lock.key.clone(),
        }
    }
}

impl JobIndex {
    pub(super) fn new(prefixes: &[JobPrefix]) -> Self {
        Self {
            prefixes: prefixes.to_vec(),
            ranked: vec![BTreeMap::new(); prefixes.len()],
            places: BTreeMap::new(),
        }
    }

    /// Adds a new lock, if it is under a prefix.
    pub(super) fn add(&mut self, slot: u32, tenant: &TenantId, lock: &Lock) {
        let all = self.prefixes.iter().enumerate();
        let covering = all.filter(|(_, prefix)| prefix.covers(tenant, &lock.key));
        if let Some((at, _)) = covering.max_by_key(|(_, prefix)| prefix.prefix.len()) {
            self.insert(slot, at, lock);
        }
    }

    /// Updates the rank of a changed lock, or removes the lock if it is `None`.
    pub(super) fn update(&mut self, slot: u32, lock: Option<&Lock>) {
        let Some((at, rank)) = self.places.remove(&slot) else {
            return;
        };
        self.ranked[at].remove(&rank);
        if let Some(lock) = lock {
            self.insert(slot, at, lock);
        }
    }

    fn insert(&mut self, slot: u32, at: usize, lock: &Lock) {
        self.ranked[at].insert(Rank::of(lock), slot);
        self.places.insert(slot, (at, Rank::of(lock)));
    }

    /// Divides [`JOBS_MAX`] between the prefixes. The smallest choose first, and leave the rest of
    /// their share to the others.
    pub(super) fn shares(&self) -> Vec<usize> {
        let mut order: Vec<_> = (0..self.ranked.len()).collect();
        order.sort_by_key(|at| self.ranked[*at].len());
        let mut shares = vec![0; order.len()];
        let mut left = JOBS_MAX;
        for (served, &at) in order.iter().enumerate() {
            shares[at] = self.ranked[at].len().min(left / (order.len() - served));
            left -= shares[at];
        }
        shares
    }
}
