//! Reads a page of records in short steps, while the history keeps changing.
//!
//! A reading shows each record as it was at the stamp at which the first page began. The stamps of
//! a record tell which of its fields were set by then.

use std::collections::BTreeMap;

use evermind_lock::names::{IdentityId, Key, Resource};

use super::lock::Lock;
use super::record::{Entry, Record};
use super::store::{Open, Store};
use super::wall_times::WallTimes;

/// A step ends once it has visited this many slots and records. It finishes its last lock.
pub(super) const STEP_WORK: usize = 2_048;
/// The bit of a rank that sorts open records before ended ones.
const IS_OPEN: u64 = 1 << 63;

/// Selects the records of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// The tenant whose locks are read.
    pub identity: IdentityId,
    /// Only the lock with this key.
    pub key: Option<Key>,
    /// Only locks whose keys start with this prefix. Ignored if `key` is set.
    pub prefix: String,
    /// Omits the records that ended before this cluster time, in ms.
    pub since_ms: u64,
    /// The maximum number of records.
    pub limit: usize,
    /// The end of the previous page, which may come from another node.
    pub after: Option<Position>,
}

/// A position in a listing of records. Valid on every node that has applied `log_index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The index of the last log entry that the listing reflects.
    pub log_index: u64,
    /// An opaque number for the last event that the listing reflects.
    pub stamp: u64,
    /// An opaque number for the last record that was listed.
    pub rank: u64,
}

/// The result of a [`Reading`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The open records by their grant or else their queueing, and then the ended records by their
    /// end. Both are newest first.
    pub entries: Vec<Entry>,
    /// Every request that was queued, granted or ended at or after this cluster time has a record.
    pub complete_since_ms: u64,
    /// The index of the last log entry that the records reflect.
    pub log_index: u64,
    /// The position for the next page; `None` if this page is the last.
    pub next: Option<Position>,
    /// Converts the cluster times of this page.
    pub wall_times: WallTimes,
}

/// A read of one page that is in progress.
#[derive(Debug)]
pub struct Reading {
    query: Query,
    position: Position,
    next_slot: u32,
    /// The records with the highest ranks so far. One more than the limit shows that a page follows.
    found: BTreeMap<u64, Entry>,
    complete_ms: u64,
}

impl Reading {
    pub(super) fn new(query: Query, store: &Store) -> Self {
        Self {
            position: query.after.unwrap_or(Position {
                log_index: store.log_index,
                stamp: store.stamp.get(),
                rank: u64::MAX,
            }),
            query,
            next_slot: 0,
            found: BTreeMap::new(),
            complete_ms: 0,
        }
    }

    pub(super) fn step(&mut self, store: &Store) -> Option<Page> {
        let Some(&tenant) = store.identities.get(&self.query.identity) else {
            return Some(self.finish(store, 0));
        };
        let gaps = &store.tenants[tenant].gaps;
        if let Some(key) = self.query.key.clone() {
            let identity = self.query.identity.clone();
            let resource = Resource { identity, key };
            let mut gap_ms = gaps.key_complete_ms(resource.key.as_str());
            if let Some(slot) = store.find(&resource)
                && let Some(lock) = &store.locks[slot as usize]
            {
                // The lock's own time includes the gaps from before it was added.
                gap_ms = 0;
                self.visit(store, slot, lock);
            }
            return Some(self.finish(store, gap_ms));
        }
        let mut work = 0;
        while work < STEP_WORK {
            let Some(lock) = store.locks.get(self.next_slot as usize) else {
                // The gaps are read last, so that they include the locks evicted between steps.
                return Some(self.finish(store, gaps.prefix_complete_ms(&self.query.prefix)));
            };
            if let Some(lock) = lock
                && lock.tenant == tenant
                && lock.key.as_str().starts_with(&self.query.prefix)
            {
                self.visit(store, self.next_slot, lock);
                work += lock.open + lock.ended.len();
            }
            self.next_slot += 1;
            work += 1;
        }
        None
    }

    /// Offers a lock's records, newest first, so that few of them are copied in vain.
    fn visit(&mut self, store: &Store, slot: u32, lock: &Lock) {
        self.complete_ms = self.complete_ms.max(lock.complete_ms);
        if lock.open > 0 {
            for (_, record) in store.open.range(Open::all_of(slot)).rev() {
                self.offer(&lock.key, record);
            }
        }
        for record in lock.ended.iter().rev() {
            self.offer(&lock.key, record);
        }
    }

    fn offer(&mut self, key: &Key, record: &Record) {
        let at = self.position.stamp;
        let rank = match record.ended.filter(|ended| ended.get() <= at) {
            Some(ended) => (ended.ms() >= self.query.since_ms).then(|| ended.get()),
            None => record.opened(at).map(|opened| IS_OPEN | opened.get()),
        };
        let Some(rank) = rank.filter(|rank| *rank < self.position.rank) else {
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
        self.found.insert(rank, record.entry(key, at));
    }

    fn finish(&mut self, store: &Store, gap_ms: u64) -> Page {
        let mut found = std::mem::take(&mut self.found);
        let has_more = found.len() > self.query.limit && found.pop_first().is_some();
        let last = found.keys().next().filter(|_| has_more);
        Page {
            complete_since_ms: self.complete_ms.max(gap_ms).max(store.since_ms),
            log_index: self.position.log_index,
            next: last.map(|&rank| Position {
                rank,
                ..self.position
            }),
            entries: found.into_values().rev().collect(),
            wall_times: store.wall_times.clone(),
        }
    }
}
