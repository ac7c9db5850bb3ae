//! The recent grants and waits of each lock, derived from the lock events that a node applies.
//!
//! A record describes one request for one lock: its wait and its grant. When memory is short,
//! records are evicted from the largest tenant, and there from the largest group of similar
//! locks. Every eviction raises the time from which reads report the history as complete.

mod gaps;
mod groups;
mod lock;
mod reading;
mod record;
mod store;
mod wall_times;

use evermind_lock::lock_event::LockEvent;
use parking_lot::{Mutex, MutexGuard};

pub use self::lock::ENDED_PER_LOCK_MAX;
pub use self::reading::{Page, Position, Query, Reading};
pub use self::record::{End, Entry};
use self::store::Store;
pub use self::store::{BYTES_MAX, BYTES_PER_IDENTITY_MAX, LastEntry};
pub use self::wall_times::WallTimes;

/// A node's history of locks, protected by a mutex.
#[derive(Debug)]
pub struct SharedHistory {
    store: Mutex<Store>,
}

impl SharedHistory {
    /// Creates an empty history that starts after the log entry `last`.
    pub fn new(last: LastEntry) -> Self {
        Self {
            store: Mutex::new(Store::new(last)),
        }
    }

    /// Adds the lock events of all log entries up to `last`, each paired with its log index.
    // Not inlined, so that a profile shows what the history costs.
    #[inline(never)]
    pub fn record(&self, events: &[(u64, LockEvent)], last: LastEntry) {
        let mut store = self.store.lock();
        for (_, event) in events {
            store.note(event);
        }
        store.advance(last);
    }

    /// Empties the history, which then starts after `last`. Called when a Raft snapshot is
    /// installed.
    pub fn restart(&self, last: LastEntry) {
        let mut empty = Store::new(last);
        let mut store = self.store.lock();
        // A reading in progress must not take later events for earlier ones.
        empty.stamp = empty.stamp.max(store.stamp);
        let old = std::mem::replace(&mut *store, empty);
        drop(store);
        drop(old);
    }

    /// Starts to read the records that match `query`. Events that are added later do not change
    /// the result, but evictions may remove records from it.
    pub fn begin(&self, query: Query) -> Reading {
        Reading::new(query, &self.store.lock())
    }

    /// Continues a reading, and returns its result once it is finished. Each call is short, because
    /// the Raft apply loop needs the same mutex.
    pub fn step(&self, reading: &mut Reading) -> Option<Page> {
        let store = self.store.lock();
        let page = reading.step(&store);
        MutexGuard::unlock_fair(store);
        page
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
