//! Reads a page of records in short steps, while the history keeps changing.
//!
//! A reading shows each record as it was at the stamp at which the first page began. The stamps of
//! a record tell which of its fields were set by then.

use std::collections::BTreeMap;

use evermind_lock::names::Resource;

use super::coverage::Coverage;
use super::lock::Lock;
use super::query::{Position, Query};
use super::record::{Entry, Record};
use super::store::Store;
use super::time::Moment;

/// A step ends once it has visited this many slots and records. It finishes its last lock.
pub(super) const STEP_WORK: usize = 2_048;
/// The work of a record whose texts are searched. Its metadata can have 1 KiB.
const SEARCH_WORK: usize = 8;
/// The bit of a rank that sorts open records before ended ones.
const IS_OPEN: u64 = 1 << 63;

/// The result of a [`Reading`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The open records by their grant or else their queueing, and then the ended records by their
    /// end. Both are newest first.
    pub entries: Vec<Entry>,
    /// Every request that was queued, granted or ended at or after this time has a record.
    pub complete_since: Moment,
    /// The index of the last log entry that the records reflect.
    pub log_index: u64,
    /// The position for the next page; `None` if this page is the last.
    pub next: Option<Position>,
    /// The cluster time of the last log entry in the history, in ms.
    pub last_ms: u64,
}

/// A read of one page that is in progress.
#[derive(Debug)]
pub struct Reading {
    query: Query,
    position: Position,
    next_slot: u32,
    /// The records with the highest ranks so far. One more than the limit shows that a page follows.
    found: BTreeMap<u64, Entry>,
    complete: Moment,
    coverage: Coverage,
}

impl Reading {
    pub(super) fn new(query: Query, store: &Store) -> Self {
        Self {
            position: query.after.unwrap_or(Position {
                log_index: store.head.last.log_index,
                stamp: store.head.stamp.get(),
                rank: u64::MAX,
            }),
            query,
            next_slot: 0,
            found: BTreeMap::new(),
            complete: Moment::default(),
            coverage: store.head.coverage,
        }
    }

    pub(super) fn step(&mut self, store: &Store) -> Option<Page> {
        // If a peer's history has replaced this one between two steps, the slots that were read so
        // far mean other locks. So the reading starts again.
        if store.head.coverage != self.coverage {
            *self = Self::new(self.query.clone(), store);
        }
        let Some(&tenant_index) = store.tenant_indexes.get(&self.query.tenant) else {
            return Some(self.finish(store, Moment::default()));
        };
        let gaps = &store.tenants[tenant_index].gaps;
        if let Some(key) = self.query.key.clone() {
            let tenant = self.query.tenant.clone();
            let resource = Resource { tenant, key };
            let mut gap = gaps.key_complete(resource.key.as_str());
            if let Some(slot) = store.find(&resource)
                && let Some(lock) = &store.locks[slot as usize]
            {
                // The lock's own time includes the gaps from before it was added.
                gap = Moment::default();
                self.visit(store, slot, lock);
            }
            return Some(self.finish(store, gap));
        }
        let is_search = !self.query.filter.search.is_empty();
        let record_work = if is_search { SEARCH_WORK } else { 1 };
        let mut work = 0;
        while work < STEP_WORK {
            let Some(lock) = store.locks.get(self.next_slot as usize) else {
                // The gaps are read last, so that they include the locks evicted between steps.
                return Some(self.finish(store, gaps.prefix_complete(&self.query.prefix)));
            };
            if let Some(lock) = lock
                && lock.tenant == tenant_index
                && lock.key.as_str().starts_with(&self.query.prefix)
            {
                self.visit(store, self.next_slot, lock);
                work += record_work * (lock.open + lock.ended.len());
            }
            self.next_slot += 1;
            work += 1;
        }
        None
    }

    /// Offers a lock's records, newest first, so that few of them are copied in vain.
    fn visit(&mut self, store: &Store, slot: u32, lock: &Lock) {
        self.complete = self.complete.max(lock.complete);
        let open = (lock.open > 0).then(|| store.open_of(slot).rev());
        let open = open.into_iter().flatten().map(|(_, record)| record);
        let records = open.chain(lock.ended.iter().rev());
        if self.query.filter.is_failing_only {
            let at = self.position.stamp;
            let finished = records.filter(|record| record.decided(at).is_some());
            let last = finished.max_by_key(|record| record.decided(at));
            if let Some(record) = last.filter(|record| record.has_failed()) {
                self.offer(lock, record);
            }
        } else if !self.query.filter.is_latest_only {
            records.for_each(|record| self.offer(lock, record));
        } else if let Some(record) = records.max_by_key(|record| self.rank(lock, record)) {
            self.offer(lock, record);
        }
    }

    /// Returns the sort key of a record; `None` if the record is not part of the listing.
    fn rank(&self, lock: &Lock, record: &Record) -> Option<u64> {
        let at = self.position.stamp;
        let rank = match record.ended.filter(|ended| ended.get() <= at) {
            Some(ended) => ended.get(),
            None => IS_OPEN | record.opened(at)?.get(),
        };
        self.query
            .filter
            .accepts(&lock.key, record, at)
            .then_some(rank)
    }

    fn offer(&mut self, lock: &Lock, record: &Record) {
        let Some(rank) = self
            .rank(lock, record)
            .filter(|rank| *rank < self.position.rank)
        else {
            return;
        };
        if self.found.len() > self.query.limit
            && let Some(lowest) = self.found.first_entry()
        {
            if rank < *lowest.key() {
                return;
            }
            lowest.remove();
        }
        let entry = record.entry(&lock.key, lock.refusals, self.position.stamp);
        self.found.insert(rank, entry);
    }

    fn finish(&mut self, store: &Store, gap: Moment) -> Page {
        let mut found = std::mem::take(&mut self.found);
        let has_more = found.len() > self.query.limit && found.pop_first().is_some();
        let last = found.keys().next().filter(|_| has_more);
        Page {
            complete_since: self.complete.max(gap).max(store.head.since),
            log_index: self.position.log_index,
            next: last.map(|&rank| Position {
                rank,
                ..self.position
            }),
            entries: found.into_values().rev().collect(),
            last_ms: store.head.last.at.cluster_ms,
        }
    }
}
