//! Turns lock events into records.

mod eviction;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::BuildHasherDefault;
use std::num::NonZeroU64;
use std::ops::RangeInclusive;

use evermind_lock::lock_event::{LockChange, LockEvent};
use evermind_lock::names::{IdentityId, Resource};

pub use self::eviction::{BYTES_MAX, BYTES_PER_IDENTITY_MAX};
use super::gaps::Gaps;
use super::groups::{Groups, Member};
use super::lock::Lock;
use super::record::{End, Record, Stamp};
use super::wall_times::WallTimes;
use crate::hashing::{HashedAlready, random_hasher};

/// The last log entry that a node has applied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LastEntry {
    /// The entry's index in the Raft log.
    pub log_index: u64,
    /// The entry's cluster time, in ms.
    pub cluster_ms: u64,
    /// The entry's wall-clock time, in ms since 1970; 0 if no entry has had a timestamp.
    pub wall_ms: u64,
}

/// Identifies an open record within its lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Open {
    /// The grant with this fencing token.
    Grant(u64),
    /// The wait with this ticket.
    Wait(u64),
}

impl Open {
    pub(super) fn all_of(slot: u32) -> RangeInclusive<(u32, Self)> {
        (slot, Self::Grant(0))..=(slot, Self::Wait(u64::MAX))
    }
}

#[derive(Debug)]
pub(super) struct Tenant {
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
    pub(super) identities: BTreeMap<IdentityId, usize>,
    pub(super) tenants: Vec<Tenant>,
    /// Pairs of the binary logarithm of a tenant's memory, and the tenant's index.
    by_size: BTreeSet<(u32, usize)>,
    pub(super) bytes: usize,
    /// The first cluster time of which this node has seen every event, in ms.
    pub(super) since_ms: u64,
    /// The stamp of the last event.
    pub(super) stamp: Stamp,
    pub(super) log_index: u64,
    pub(super) wall_times: WallTimes,
}

impl Store {
    pub(super) fn new(last: LastEntry) -> Self {
        let mut store = Self {
            hasher: random_hasher(),
            slots: HashMap::default(),
            locks: Vec::new(),
            members: Vec::new(),
            free_slots: Vec::new(),
            open: BTreeMap::new(),
            identities: BTreeMap::new(),
            tenants: Vec::new(),
            by_size: BTreeSet::new(),
            bytes: 0,
            since_ms: last.cluster_ms + 1,
            stamp: Stamp::inferred(last.cluster_ms),
            log_index: 0,
            wall_times: WallTimes::default(),
        };
        store.advance(last);
        store
    }

    pub(super) fn advance(&mut self, last: LastEntry) {
        self.log_index = last.log_index;
        self.wall_times.note(last.cluster_ms, last.wall_ms);
    }

    pub(super) fn note(&mut self, event: &LockEvent) {
        // Other nodes have seen more events of that millisecond, and would give other stamps.
        if event.at_ms < self.since_ms {
            return;
        }
        let (id, end) = match event.change {
            LockChange::Queued(ticket) => (Open::Wait(ticket), None),
            LockChange::WaitEnded(ticket, why) => (Open::Wait(ticket), Some(End::NotGranted(why))),
            LockChange::Granted(token, _) => (Open::Grant(token), None),
            LockChange::Released(token) => (Open::Grant(token), Some(End::Released)),
            LockChange::Expired(token) => (Open::Grant(token), Some(End::Expired)),
            LockChange::ForceReleased(token) => (Open::Grant(token), Some(End::ForceReleased)),
            LockChange::Downgraded(token) | LockChange::DelayEnded(token) => {
                return self.annotate(event, token);
            }
            LockChange::Extended(_)
            | LockChange::SessionEnded(_)
            | LockChange::LimitChanged(_)
            | LockChange::ReleaseDeferred(_)
            | LockChange::Used(_) => return,
        };
        self.stamp = self.stamp.next(event.at_ms);
        let now = Some(self.stamp);
        let slot = self.slot(&event.resource);
        if end.is_some() {
            let mut record = self.take(slot, id).unwrap_or_else(|| inferred(event, id));
            (record.ended, record.end) = (now, end);
            self.lock(slot).push_ended(record);
        } else {
            let mut record = Record::of(event);
            match id {
                Open::Wait(ticket) => (record.ticket, record.queued) = (ticket, now),
                Open::Grant(token) => {
                    (record.token, record.granted) = (NonZeroU64::new(token), now);
                }
            }
            if let LockChange::Granted(_, Some(ticket)) = event.change {
                let wait = self.take(slot, Open::Wait(ticket));
                let inferred = Stamp::inferred(event.asked.since_ms);
                record.ticket = ticket;
                record.queued = wait.map_or(Some(inferred), |wait| wait.queued);
            }
            let lock = self.lock(slot);
            lock.open += 1;
            lock.owner_bytes += record.owner_bytes();
            self.open.insert((slot, id), record);
        }
        self.make_room(slot);
    }

    /// Adds the time of a downgrade, or of the end of a lock delay, to a grant that has a record.
    fn annotate(&mut self, event: &LockEvent, token: u64) {
        self.stamp = self.stamp.next(event.at_ms);
        let now = Some(self.stamp);
        let Some(slot) = self.find(&event.resource) else {
            return;
        };
        if let LockChange::DelayEnded(_) = event.change {
            // No grant is made during the delay, so the expired grant is the newest one.
            let mut ended = self.lock(slot).ended.iter_mut();
            let newest = ended.rfind(|record| record.token.is_some());
            if let Some(record) = newest.filter(|record| record.token == NonZeroU64::new(token)) {
                record.delay_ended = now;
            }
        } else if let Some(record) = self.open.get_mut(&(slot, Open::Grant(token))) {
            record.downgraded = now;
        }
    }

    pub(super) fn find(&self, resource: &Resource) -> Option<u32> {
        self.slots.get(&self.hasher.hash_one(resource)).copied()
    }

    fn lock(&mut self, slot: u32) -> &mut Lock {
        let lock = self.locks[slot as usize].as_mut();
        lock.expect("the index and the groups refer only to occupied slots")
    }

    fn take(&mut self, slot: u32, id: Open) -> Option<Record> {
        let record = self.open.remove(&(slot, id))?;
        let lock = self.lock(slot);
        lock.open -= 1;
        lock.owner_bytes -= record.owner_bytes();
        Some(record)
    }

    /// Returns the slot of a lock, and adds the lock if it is new.
    fn slot(&mut self, resource: &Resource) -> u32 {
        let hash = self.hasher.hash_one(resource);
        if let Some(slot) = self.slots.get(&hash) {
            return *slot;
        }
        let tenant = self.tenant(&resource.identity);
        let key = resource.key.as_str();
        let lock = Some(Lock {
            key: resource.key.clone(),
            hash,
            tenant,
            complete_ms: self.tenants[tenant].gaps.key_complete_ms(key),
            ended: VecDeque::new(),
            open: 0,
            owner_bytes: 0,
        });
        let slot = if let Some(slot) = self.free_slots.pop() {
            self.locks[slot as usize] = lock;
            self.members[slot as usize] = Member::new(key);
            slot
        } else {
            self.locks.push(lock);
            self.members.push(Member::new(key));
            u32::try_from(self.locks.len() - 1).expect("the memory limit allows far fewer locks")
        };
        self.slots.insert(hash, slot);
        slot
    }

    fn tenant(&mut self, identity: &IdentityId) -> usize {
        if let Some(index) = self.identities.get(identity) {
            return *index;
        }
        self.identities.insert(identity.clone(), self.tenants.len());
        self.tenants.push(Tenant {
            groups: Groups::new(),
            gaps: Gaps::default(),
        });
        self.tenants.len() - 1
    }
}

/// Reconstructs a wait or a grant from the event that ends it. Its start was evicted, or happened
/// before this history began.
fn inferred(event: &LockEvent, id: Open) -> Record {
    let mut record = Record::of(event);
    match id {
        Open::Wait(ticket) => {
            record.ticket = ticket;
            record.queued = Some(Stamp::inferred(event.asked.since_ms));
        }
        Open::Grant(token) => {
            let granted_ms = event.held_ms.map(|ms| event.at_ms.saturating_sub(ms));
            record.token = NonZeroU64::new(token);
            record.granted = granted_ms.map(Stamp::inferred);
        }
    }
    record
}
