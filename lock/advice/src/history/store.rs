//! The records of all locks, and their indexes.

mod eviction;
mod image;
mod job_table;
mod recording;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::BuildHasherDefault;

use evermind_lock::names::{Resource, TenantId};
use serde::{Deserialize, Serialize};

pub use self::eviction::{AGE_DAYS_MAX, BYTES_MAX, BYTES_PER_TENANT_MAX};
pub use self::image::Image;
use self::job_table::JobTable;
pub use self::job_table::{JOB_BYTES_MAX, JOBS_MAX};
use super::coverage::Coverage;
use super::freezes::Freezes;
use super::gaps::Gaps;
use super::groups::{Groups, Member};
use super::lock::Lock;
use super::note::{LogPoint, Open};
use super::record::Record;
use super::time::{Moment, Stamp};
use crate::hashing::{HashedAlready, random_hasher};

/// The position of a history in the log.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) last: LogPoint,
    pub(super) coverage: Coverage,
    /// The time from which the history has seen every event.
    pub(super) since: Moment,
    /// The stamp of the last event.
    pub(super) stamp: Stamp,
    /// The day of cluster time on which old records were last removed.
    pub(super) swept_day: u64,
}

#[derive(Debug)]
pub(super) struct Tenant {
    pub(super) id: TenantId,
    pub(super) groups: Groups,
    pub(super) gaps: Gaps,
}

#[derive(Debug)]
pub(super) struct Store {
    hasher: ahash::RandomState,
    /// The slot of each lock, by the hash of its name.
    pub(super) slots: HashMap<u64, u32, BuildHasherDefault<HashedAlready>>,
    /// The locks by slot. A lock keeps its slot, so that a reading can proceed in steps.
    pub(super) locks: Vec<Option<Lock>>,
    pub(super) members: Vec<Member>,
    pub(super) free_slots: Vec<u32>,
    pub(super) open: BTreeMap<(u32, Open), Record>,
    /// The index of each tenant in `tenants`. Bounded by the number of licences.
    pub(super) tenant_indexes: BTreeMap<TenantId, usize>,
    pub(super) tenants: Vec<Tenant>,
    /// Pairs of the binary logarithm of a tenant's memory, and the tenant's index.
    by_size: BTreeSet<(u32, usize)>,
    pub(super) bytes: usize,
    pub(super) head: Head,
    pub(super) jobs: JobTable,
    pub(super) freezes: Freezes,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            hasher: random_hasher(),
            slots: HashMap::default(),
            locks: Vec::new(),
            members: Vec::new(),
            free_slots: Vec::new(),
            open: BTreeMap::new(),
            tenant_indexes: BTreeMap::new(),
            tenants: Vec::new(),
            by_size: BTreeSet::new(),
            bytes: 0,
            head: Head {
                last: LogPoint::default(),
                coverage: Coverage::default(),
                since: Moment::default().next(),
                stamp: Stamp::inferred(0),
                swept_day: 0,
            },
            jobs: JobTable::default(),
            freezes: Freezes::default(),
        }
    }
}

impl Store {
    /// Returns the open records of a lock: its grants, and then its waits.
    pub(super) fn open_of(&self, slot: u32) -> impl DoubleEndedIterator<Item = (Open, &Record)> {
        let all = (slot, Open::Grant(0))..=(slot, Open::Wait(u64::MAX));
        self.open.range(all).map(|((_, id), record)| (*id, record))
    }

    /// Returns the slots of all locks, in an order that is the same on every node.
    fn ordered_slots(&self) -> Vec<u32> {
        let tenants = self.tenants.iter();
        tenants
            .flat_map(|tenant| tenant.groups.slots(&self.members))
            .chain(self.jobs.slots())
            .collect()
    }

    pub(super) fn find(&self, resource: &Resource) -> Option<u32> {
        self.slots.get(&self.hasher.hash_one(resource)).copied()
    }

    fn lock(&mut self, slot: u32) -> &mut Lock {
        let lock = self.locks[slot as usize].as_mut();
        lock.expect("the index and the groups refer only to occupied slots")
    }

    /// Stores an open record, which counts the lock's refusals from now on.
    fn put(&mut self, slot: u32, id: Open, mut record: Record) {
        let lock = self.lock(slot);
        lock.open += 1;
        lock.text_bytes += record.text_bytes();
        record.refused = lock.refusals.wrapping_sub(record.refused);
        if let Some(replaced) = self.open.insert((slot, id), record) {
            let lock = self.lock(slot);
            lock.open -= 1;
            lock.text_bytes -= replaced.text_bytes();
        }
    }

    /// Removes an open record, and returns it with its number of refusals.
    fn take(&mut self, slot: u32, id: Open) -> Option<Record> {
        let mut record = self.open.remove(&(slot, id))?;
        let lock = self.lock(slot);
        lock.open -= 1;
        lock.text_bytes -= record.text_bytes();
        record.refused = lock.refusals.wrapping_sub(record.refused);
        Some(record)
    }

    /// Returns the slot of a lock, and adds the lock with the date `wall_ms` if it is new.
    fn slot(&mut self, resource: &Resource, wall_ms: u64) -> u32 {
        let hash = self.hasher.hash_one(resource);
        if let Some(slot) = self.slots.get(&hash) {
            return *slot;
        }
        let tenant = self.tenant(&resource.tenant);
        let key = resource.key.as_str();
        let lock = Some(Lock {
            key: resource.key.clone(),
            hash,
            tenant,
            complete: self.tenants[tenant].gaps.key_complete(key),
            ended: VecDeque::new(),
            open: 0,
            text_bytes: 0,
            refusals: 0,
            successes: 0,
            failures: 0,
            section: self.jobs.count(&resource.tenant, &resource.key),
            job_bytes: None,
            first_seen_wall_ms: wall_ms,
        });
        let slot = if let Some(slot) = self.free_slots.pop() {
            self.locks[slot as usize] = lock;
            self.members[slot as usize] = Member::new(key);
            slot
        } else {
            // Doubling would take the index beyond its share of the memory.
            if self.locks.len() == self.locks.capacity() {
                self.locks.reserve_exact(self.locks.len() / 4 + 1);
            }
            self.locks.push(lock);
            self.members.push(Member::new(key));
            u32::try_from(self.locks.len() - 1).expect("the memory limit allows far fewer locks")
        };
        self.slots.insert(hash, slot);
        slot
    }

    fn tenant(&mut self, tenant: &TenantId) -> usize {
        if let Some(index) = self.tenant_indexes.get(tenant) {
            return *index;
        }
        self.tenant_indexes
            .insert(tenant.clone(), self.tenants.len());
        self.tenants.push(Tenant {
            id: tenant.clone(),
            groups: Groups::new(),
            gaps: Gaps::default(),
        });
        self.tenants.len() - 1
    }
}
