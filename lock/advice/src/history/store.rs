//! The records of all locks, and their indexes.
//!
//! The store turns notes into records, counts their memory, and evicts records to stay within its
//! limits. The locks of monitored jobs belong to no group of their tenant, and have their own
//! memory limit, so that no other lock can evict their records.
//!
//! An [`Image`] is the form in which a whole store is saved and sent, and its layout never changes.
//! An image has no indexes and no counts of memory. They are rebuilt, so that no image can make
//! them inconsistent.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::BuildHasherDefault;
use std::num::NonZeroU64;

use evermind_lock::lock_event::WaitEnd;
use evermind_lock::names::{Key, Resource, TenantId};
use serde::{Deserialize, Serialize};

use super::coverage::Coverage;
use super::freezes::Freezes;
use super::gaps::Gaps;
use super::groups::{Groups, Member};
use super::job_prefix::JobPrefix;
use super::lock::Lock;
use super::note::{Cause, Change, End, Event, Fact, LogPoint, Note, Open};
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

    pub(super) fn apply(&mut self, note: &Note) {
        let now = note.point.at;
        if self.head.since.wall_ms == 0 {
            self.head.since = now.moved_to(self.head.since.cluster_ms);
        }
        match &note.fact {
            Fact::Gap => self.skip_to(note.point),
            // If this node has missed entries, other nodes may have seen more events in the
            // millisecond in which it continues, and would give this event another stamp. So the
            // events of that millisecond are ignored.
            fact if let Some((event, cause)) = fact.event()
                && now.cluster_ms >= self.head.since.cluster_ms =>
            {
                self.sweep(now.cluster_ms);
                self.head.stamp = self.head.stamp.next(now.cluster_ms);
                self.record(event, cause, now);
            }
            Fact::Freeze(tenant, period) => {
                self.sweep(now.cluster_ms);
                self.freezes.record(tenant, period);
            }
            Fact::Event(_) | Fact::EventBy(..) | Fact::Progress => {}
        }
        self.head.last = note.point;
    }

    /// Continues after a gap. Drops the open records, because they may have ended in it.
    fn skip_to(&mut self, point: LogPoint) {
        self.head
            .coverage
            .miss(self.head.last.log_index, point.log_index);
        self.head.since = point.at.next();
        for slot in self.ordered_slots() {
            while self.evict_open(slot) {}
            self.recount(slot);
        }
    }

    fn record(&mut self, event: &Event, cause: Option<&Cause>, now: Moment) {
        let stamp = Some(self.head.stamp);
        let slot = match event.change {
            Change::Admitted { .. }
            | Change::Finished { .. }
            | Change::Downgraded { .. }
            | Change::DelayEnded { .. }
            | Change::Refused => self.find(&event.resource),
            _ => Some(self.slot(&event.resource, now.wall_ms)),
        };
        let Some(slot) = slot else {
            return;
        };
        let mut resume = |id| {
            self.take(slot, id)
                .unwrap_or_else(|| Record::inferred(event, id, now))
        };
        match event.change {
            Change::Queued { ticket } => {
                let id = Open::Wait(ticket);
                self.put(slot, id, Record::new(event, id, stamp, now).by(cause));
            }
            Change::Granted { token, ticket } => {
                let id = Open::Grant(token);
                let mut record = Record::new(event, id, stamp, now).by(cause);
                if let Some(wait) = ticket.map(Open::Wait).map(resume) {
                    record.ticket = wait.ticket;
                    record.queued = wait.queued;
                    record.started_wall_ms = wait.started_wall_ms;
                }
                self.put(slot, id, record);
            }
            // A wait for a pool ends on every member, but only the granted member keeps its record.
            // Otherwise one request would leave up to 64 records.
            Change::Ended(id, End::NotGranted(WaitEnd::OtherMember)) => drop(self.take(slot, id)),
            Change::Ended(id, end) => {
                let mut record = resume(id).by(cause);
                record.end = Some(end);
                record.ended = stamp;
                record.ended_wall_ms = now.wall_ms;
                record.add_outcome(event);
                self.lock(slot).push_ended(record);
            }
            Change::ReleaseDeferred { token } => {
                let mut record = resume(Open::Grant(token));
                record.released = stamp;
                record.released_wall_ms = now.wall_ms;
                record.add_outcome(event);
                self.put(slot, Open::Grant(token), record);
            }
            Change::Admitted { token } => {
                if let Some(mut record) = self.take(slot, Open::Grant(token)) {
                    let rare = record.rare.get_or_insert_default();
                    rare.admitted_by.clone_from(&event.description.owner);
                    self.put(slot, Open::Grant(token), record);
                }
            }
            Change::Finished { token } => {
                if let Some(mut record) = self.take(slot, Open::Grant(token)) {
                    record.end_stage(event, self.head.stamp, now);
                    self.put(slot, Open::Grant(token), record);
                }
            }
            Change::Downgraded { token } => {
                if let Some(record) = self.open.get_mut(&(slot, Open::Grant(token))) {
                    record.downgraded = stamp;
                }
            }
            Change::DelayEnded { token } => {
                let mut ended = self.lock(slot).ended.iter_mut();
                if let Some(record) = ended.rfind(|record| record.token == NonZeroU64::new(token)) {
                    record.delay_ended = stamp;
                }
            }
            Change::Refused => {
                let lock = self.lock(slot);
                lock.refusals = lock.refusals.wrapping_add(1);
            }
        }
        let displaced_tenant = self.add_job(slot);
        self.make_room(slot);
        if let Some(tenant) = displaced_tenant {
            self.enforce_limits(tenant);
        }
    }

    /// Counts the change to the lock in `slot`, and then evicts records until the limits are met.
    fn make_room(&mut self, slot: u32) {
        let tenant = self.recount(slot);
        self.enforce_limits(tenant);
    }

    /// Evicts records until the jobs, the tenant `own` and all tenants are within their limits.
    fn enforce_limits(&mut self, own: usize) {
        while self.jobs.bytes > JOB_BYTES_MAX
            && let Some(slot) = self.largest_job()
            && (self.lock(slot).halve() || self.evict_open(slot))
        {
            self.recount(slot);
        }
        while self.tenants[own].groups.bytes() > BYTES_PER_TENANT_MAX {
            self.evict(own);
        }
        // The victim has more than half as much as the largest tenant.
        while self.bytes > BYTES_MAX
            && let Some((_, tenant)) = self.by_size.last()
        {
            self.evict(*tenant);
        }
    }

    fn evict(&mut self, tenant: usize) {
        let slot = self.tenants[tenant].groups.victim();
        let lock = self.lock(slot);
        if !lock.halve() && !lock.evict_before(u64::MAX) {
            self.evict_open(slot);
        }
        self.recount(slot);
    }

    /// Evicts the first open record of a lock. Returns `false` if there is none.
    fn evict_open(&mut self, slot: u32) -> bool {
        let first = self.open_of(slot).next().map(|(id, _)| id);
        let Some(record) = first.and_then(|id| self.take(slot, id)) else {
            return false;
        };
        self.lock(slot).note_evicted(&record);
        true
    }

    /// Evicts the records that are too old, if the cluster time `now_ms` is on a new day.
    fn sweep(&mut self, now_ms: u64) {
        let day = now_ms / DAY_MS;
        if day <= self.head.swept_day.max(AGE_DAYS_MAX) {
            return;
        }
        self.head.swept_day = day;
        let oldest_ms = (day - AGE_DAYS_MAX) * DAY_MS;
        self.freezes.evict_before(oldest_ms);
        for slot in self.ordered_slots() {
            if self.lock(slot).evict_before(oldest_ms) {
                self.recount(slot);
            }
        }
    }

    /// Updates the memory and the group of a changed lock, and removes the lock if it has no
    /// records. Returns the index of its tenant.
    fn recount(&mut self, slot: u32) -> usize {
        let lock = self.lock(slot);
        let index = lock.tenant;
        let bytes = lock.bytes();
        let tier = lock.tier();
        let has_records = lock.open + lock.ended.len() > 0;
        let is_job = lock.job_bytes.is_some();
        if !has_records {
            self.remove_job(slot);
        } else if let Some(counted) = &mut lock.job_bytes {
            let before = std::mem::replace(counted, bytes);
            self.jobs.bytes = self.jobs.bytes + bytes - before;
        }
        let tenant = &mut self.tenants[index];
        let before = tenant.groups.bytes();
        tenant.groups.remove(&mut self.members, slot);
        if has_records {
            if !is_job {
                tenant.groups.add(&mut self.members, slot, tier, bytes);
            }
        } else if let Some(lock) = self.locks[slot as usize].take() {
            if lock.complete.cluster_ms > 0 {
                tenant.gaps.add(lock.key.as_str(), lock.complete);
            }
            if let Some(at) = lock.section {
                self.jobs.sections[usize::from(at)].locks -= 1;
            }
            self.slots.remove(&lock.hash);
            self.free_slots.push(slot);
        }
        let after = tenant.groups.bytes();
        self.bytes = self.bytes + after - before;
        let [old, new] = [before, after].map(|bytes| (bytes | 1).ilog2());
        if old != new {
            self.by_size.remove(&(old, index));
            self.by_size.insert((new, index));
        }
        index
    }

    /// Fills the table for new prefixes: first with the present jobs, and then with the oldest locks.
    pub(super) fn monitor(&mut self, prefixes: &[JobPrefix]) {
        self.jobs = JobTable::new(prefixes);
        let mut affected = Vec::new();
        for (slot, lock) in (0..).zip(&mut self.locks) {
            let Some(lock) = lock else { continue };
            lock.section = self.jobs.count(&self.tenants[lock.tenant].id, &lock.key);
            let was_job = lock.job_bytes.take().is_some();
            if was_job || lock.section.is_some() {
                let rank = (
                    !was_job,
                    lock.first_seen_wall_ms,
                    lock.key.clone(),
                    lock.tenant,
                );
                affected.push((rank, slot));
            }
        }
        affected.sort_unstable();
        for (_, slot) in affected {
            self.add_job(slot);
            self.recount(slot);
        }
        for tenant in 0..self.tenants.len() {
            self.enforce_limits(tenant);
        }
    }

    /// Adds a monitored lock to the table, if it has room. In a full table, the lock replaces the
    /// newest job of a prefix that has more than its share. Returns the tenant of that job.
    fn add_job(&mut self, slot: u32) -> Option<usize> {
        let lock = self.lock(slot);
        let own = usize::from(lock.section.filter(|_| lock.job_bytes.is_none())?);
        let lists = self.jobs.sections.iter().map(|section| &section.slots);
        let mut displaced_tenant = None;
        if lists.clone().map(Vec::len).sum::<usize>() >= JOBS_MAX {
            let largest = lists.max_by_key(|slots| slots.len())?;
            if largest.len() <= self.jobs.sections[own].slots.len() + 1 {
                return None;
            }
            let newest = *largest.last()?;
            self.remove_job(newest);
            displaced_tenant = Some(self.recount(newest));
        }
        self.jobs.sections[own].slots.push(slot);
        self.lock(slot).job_bytes = Some(0);
        displaced_tenant
    }

    /// Removes a lock from the table, if it is a job. The lock keeps its records.
    fn remove_job(&mut self, slot: u32) {
        let lock = self.lock(slot);
        if let Some((at, bytes)) = lock.section.zip(lock.job_bytes.take()) {
            self.jobs.sections[usize::from(at)]
                .slots
                .retain(|job| *job != slot);
            self.jobs.bytes -= bytes;
        }
    }

    fn largest_job(&self) -> Option<u32> {
        self.jobs
            .slots()
            .max_by_key(|slot| self.locks[*slot as usize].as_ref()?.job_bytes)
    }

    pub(super) fn image(&self) -> Image<'_> {
        let lock = |slot: u32| {
            let lock = self.locks[slot as usize].as_ref()?;
            Some(LockImage {
                key: lock.key.clone(),
                complete: lock.complete,
                refusals: lock.refusals,
                first_seen_wall_ms: lock.first_seen_wall_ms,
                open: self
                    .open_of(slot)
                    .map(|(id, record)| (id, record.clone()))
                    .collect(),
                ended: Cow::Borrowed(&lock.ended),
            })
        };
        let tenant = |tenant: &Tenant| TenantImage {
            id: tenant.id.clone(),
            gaps: tenant.gaps.to_list(),
            locks: tenant
                .groups
                .slots(&self.members)
                .filter_map(lock)
                .collect(),
        };
        let job = |slot: u32| {
            let tenant = self.locks[slot as usize].as_ref()?.tenant;
            Some((self.tenants[tenant].id.clone(), lock(slot)?))
        };
        Image {
            head: self.head,
            tenants: self.tenants.iter().map(tenant).collect(),
            job_prefixes: self.jobs.prefixes().cloned().collect(),
            jobs: self.jobs.slots().filter_map(job).collect(),
            freezes: Cow::Borrowed(&self.freezes),
        }
    }

    fn restore_lock(&mut self, tenant: TenantId, image: LockImage<'_>) -> u32 {
        let resource = Resource {
            tenant,
            key: image.key,
        };
        let slot = self.slot(&resource, image.first_seen_wall_ms);
        let lock = self.lock(slot);
        lock.complete = image.complete;
        lock.refusals = image.refusals;
        for record in image.ended.into_owned() {
            lock.push_ended(record);
        }
        for (id, mut record) in image.open {
            record.refused = image.refusals.wrapping_sub(record.refused);
            self.put(slot, id, record);
        }
        slot
    }
}

/// Maximum memory of the records of all tenants, in bytes. The index of locks does not shrink,
/// and can add up to half as much. Each tenant adds up to 4 KiB.
pub const BYTES_MAX: usize = 32 << 20;
/// Maximum memory of the records of one tenant, in bytes.
pub const BYTES_PER_TENANT_MAX: usize = 16 << 20;
/// The number of whole days of cluster time for which an ended record is kept.
pub const AGE_DAYS_MAX: u64 = 90;
const DAY_MS: u64 = 86_400_000;

/// Maximum number of jobs, for all prefixes together.
pub const JOBS_MAX: usize = 1_000;
/// Maximum memory of the records of all jobs, in bytes. A job's share has room for its latest
/// success, its latest failure and a holder, each with the longest texts.
pub const JOB_BYTES_MAX: usize = 8 << 20;

/// The jobs of one prefix. A lock belongs to its longest prefix.
#[derive(Debug)]
struct Section {
    prefix: JobPrefix,
    /// The slots of the jobs, in the order in which they entered the table.
    slots: Vec<u32>,
    /// The number of locks in the history, including the locks that found the table full.
    locks: usize,
}

#[derive(Debug, Default)]
pub(super) struct JobTable {
    sections: Vec<Section>,
    pub(super) bytes: usize,
}

impl JobTable {
    fn new(prefixes: &[JobPrefix]) -> Self {
        let section = |prefix: &JobPrefix| Section {
            prefix: prefix.clone(),
            slots: Vec::new(),
            locks: 0,
        };
        Self {
            sections: prefixes.iter().map(section).collect(),
            bytes: 0,
        }
    }

    pub(super) fn prefixes(&self) -> impl Iterator<Item = &JobPrefix> {
        self.sections.iter().map(|section| &section.prefix)
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = u32> {
        self.sections
            .iter()
            .flat_map(|section| &section.slots)
            .copied()
    }

    /// Returns the number of locks of each prefix that are not in the table.
    pub(super) fn omitted(&self) -> Vec<usize> {
        let sections = self.sections.iter();
        sections
            .map(|section| section.locks - section.slots.len())
            .collect()
    }

    /// Counts a new lock in its section, and returns the section's index.
    fn count(&mut self, tenant: &TenantId, key: &Key) -> Option<u8> {
        let (at, section) = (0..=u8::MAX)
            .zip(&mut self.sections)
            .filter(|(_, section)| section.prefix.covers(tenant, key))
            .max_by_key(|(_, section)| section.prefix.prefix.len())?;
        section.locks += 1;
        Some(at)
    }
}

/// A copy of a history, which continues exactly like the original.
#[derive(Debug, Serialize, Deserialize)]
pub struct Image<'a> {
    head: Head,
    tenants: Vec<TenantImage<'a>>,
    job_prefixes: Vec<JobPrefix>,
    jobs: Vec<(TenantId, LockImage<'a>)>,
    freezes: Cow<'a, Freezes>,
}

#[derive(Debug, Serialize, Deserialize)]
struct TenantImage<'a> {
    id: TenantId,
    gaps: Vec<(Vec<u8>, Moment)>,
    /// Within each group, the least recently used lock comes first.
    locks: Vec<LockImage<'a>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct LockImage<'a> {
    key: Key,
    complete: Moment,
    refusals: u32,
    first_seen_wall_ms: u64,
    open: Vec<(Open, Record)>,
    ended: Cow<'a, VecDeque<Record>>,
}

impl Image<'_> {
    /// Returns the index of the last log entry that the image reflects.
    pub fn log_index(&self) -> u64 {
        self.head.last.log_index
    }

    /// Returns the summary of the log entries that the image has missed.
    pub fn coverage(&self) -> Coverage {
        self.head.coverage
    }
}

impl From<Image<'_>> for Store {
    fn from(image: Image<'_>) -> Self {
        let mut store = Self {
            head: image.head,
            jobs: JobTable::new(&image.job_prefixes),
            freezes: image.freezes.into_owned(),
            ..Self::default()
        };
        for tenant in image.tenants {
            let index = store.tenant(&tenant.id);
            store.tenants[index].gaps = Gaps::from_list(&tenant.gaps);
            for lock in tenant.locks {
                let slot = store.restore_lock(tenant.id.clone(), lock);
                store.make_room(slot);
            }
        }
        for (tenant, job) in image.jobs {
            let slot = store.restore_lock(tenant, job);
            store.add_job(slot);
            store.make_room(slot);
        }
        store
    }
}
