//! Finds the locks of monitored jobs, and summarises their runs.
//!
//! The index of these locks depends on a setting of the node. It therefore affects no record and no
//! eviction, and is not part of an image.

mod prefix;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use evermind_lock::names::{Key, TenantId};

pub use self::prefix::{JOB_PREFIXES_MAX, JobPrefix};
use super::lock::Lock;
use super::note::Open;
use super::record::Record;
use super::store::Store;

/// Maximum number of jobs in a [`JobReport`], for all prefixes together.
pub const JOBS_MAX: usize = 1_000;

/// The runs of one lock. Dates are in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// The lock's tenant.
    pub identity: TenantId,
    /// The lock's key.
    pub key: Key,
    /// The date since which the history has known the lock.
    pub first_seen_wall_ms: u64,
    /// The date of the latest release that reported a success; 0 if there is none.
    pub success_wall_ms: u64,
    /// The date of the latest reported failure, expiry or forced release; 0 if there is none.
    pub failure_wall_ms: u64,
    /// The cluster time in ms of the oldest grant that is neither released nor ended.
    pub granted_ms: Option<u64>,
    /// The number of waiters.
    pub waiters: usize,
}

/// The jobs under a list of prefixes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobReport {
    /// Up to [`JOBS_MAX`] jobs. Each prefix gets an equal share, as far as it needs one.
    pub jobs: Vec<Job>,
    /// The number of locks that were left out, for each prefix.
    pub omitted: Vec<usize>,
}

/// The order in which the locks of one prefix are reported. A new key cannot displace a job that
/// has recurred for longer, and the key makes the order the same on every node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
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
    ranked: Vec<BTreeMap<Rank, u32>>,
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
    /// Adds a new lock, if it is under a prefix.
    pub(super) fn add(&mut self, slot: u32, identity: &TenantId, lock: &Lock) {
        let all = self.prefixes.iter().enumerate();
        let covering = all.filter(|(_, prefix)| prefix.covers(identity, &lock.key));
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
    fn shares(&self) -> Vec<usize> {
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

impl Store {
    /// Builds the index for new prefixes, from all locks.
    pub(super) fn index_jobs(&mut self, prefixes: &[JobPrefix]) {
        self.jobs = JobIndex {
            prefixes: prefixes.to_vec(),
            ranked: vec![BTreeMap::new(); prefixes.len()],
            places: BTreeMap::new(),
        };
        for (slot, lock) in (0..).zip(&self.locks) {
            if let Some(lock) = lock {
                let identity = &self.tenants[lock.tenant].identity;
                self.jobs.add(slot, identity, lock);
            }
        }
    }

    pub(super) fn job_report(&self) -> JobReport {
        let (mut jobs, mut omitted) = (Vec::new(), Vec::new());
        for (ranked, share) in self.jobs.ranked.iter().zip(self.jobs.shares()) {
            let slots = ranked.values().take(share);
            jobs.extend(slots.filter_map(|slot| self.job(*slot)));
            omitted.push(ranked.len() - share);
        }
        JobReport { jobs, omitted }
    }

    fn job(&self, slot: u32) -> Option<Job> {
        let lock = self.locks[slot as usize].as_ref()?;
        let grants = || {
            let open = self.open_of(slot);
            open.map_while(|(id, record)| matches!(id, Open::Grant(_)).then_some(record))
        };
        // A release with `after` has reported its outcome, although its record is still open.
        let latest_ms = |ended: Option<&Record>, is_wanted: fn(&Record) -> bool| {
            let released = grants().filter(|record| is_wanted(record));
            let released = released.filter_map(Record::finished).max();
            let latest = released.max(ended.and_then(Record::finished));
            latest.map_or(0, |at| at.wall_ms)
        };
        let running = grants().filter(|record| record.released.is_none());
        Some(Job {
            identity: self.tenants[lock.tenant].identity.clone(),
            key: lock.key.clone(),
            first_seen_wall_ms: lock.first_seen_wall_ms,
            success_wall_ms: latest_ms(lock.latest_success(), Record::has_succeeded),
            failure_wall_ms: latest_ms(lock.latest_failure(), Record::has_failed),
            granted_ms: running.map(|record| record.changed().cluster_ms).min(),
            waiters: lock.open - grants().count(),
        })
    }
}
