//! The recent grants and waits of each lock, derived from the lock events that a node applies.
//!
//! A record describes one request for one lock: its wait and its grant. When memory is short,
//! records are evicted from the largest tenant, and there from the largest group of similar
//! locks. The latest success and the latest failure of a lock go last. Every eviction raises the
//! time from which reads report the history as complete.
//!
//! The history is a deterministic function of the log and of its [`Coverage`]. Nothing in it may
//! depend on batch boundaries, slot numbers, hashes or the allocator.

mod coverage;
mod gaps;
mod groups;
mod job_index;
mod jobs;
mod lock;
mod note;
mod query;
mod reading;
mod record;
mod store;
mod time;

use std::time::Duration;

use parking_lot::RwLock;
use serde::{Serialize, Serializer};

pub use self::coverage::Coverage;
pub use self::job_index::{JOB_PREFIXES_MAX, JOBS_MAX, JobPrefix};
pub use self::jobs::{Job, JobReport};
pub use self::lock::ENDED_PER_LOCK_MAX;
pub use self::note::{End, LogPoint, Note};
pub use self::query::{Filter, Position, Query};
pub use self::reading::{Page, Reading};
pub use self::record::Entry;
use self::store::Store;
pub use self::store::{AGE_DAYS_MAX, BYTES_MAX, BYTES_PER_TENANT_MAX, Image};
pub use self::time::Moment;

/// The time for which new prefixes wait for the readers. Writing an image takes far longer.
const INDEX_WAIT_MAX: Duration = Duration::from_millis(10);

/// A node's history of locks, for one writer and many readers. It serializes as an [`Image`].
#[derive(Debug, Default)]
pub struct SharedHistory {
    store: RwLock<Store>,
}

impl Serialize for SharedHistory {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.store.read().image().serialize(serializer)
    }
}

impl SharedHistory {
    /// Adds the notes of whole log entries, in log order. Skips the entries that it already has.
    pub fn apply(&self, notes: &[Note]) {
        for entry in notes.chunk_by(|a, b| a.point.log_index == b.point.log_index) {
            let mut store = self.store.write();
            if entry[0].point.log_index > store.head.last.log_index {
                for note in entry {
                    store.apply(note);
                }
            }
        }
    }

    /// Replaces the history. A reading in progress starts again.
    pub fn install(&self, image: Image<'_>) {
        let new = Store::from(image);
        let old = std::mem::replace(&mut *self.store.write(), new);
        // Freed after the lock is released.
        drop(old);
    }

    /// Returns the last log entry that the history reflects.
    pub fn last(&self) -> LogPoint {
        self.store.read().head.last
    }

    /// Returns the summary of the log entries that the history has missed.
    pub fn coverage(&self) -> Coverage {
        self.store.read().head.coverage
    }

    /// Returns the day of cluster time on which old records were last removed.
    pub fn swept_day(&self) -> u64 {
        self.store.read().head.swept_day
    }

    /// Starts to read the records that match `query`. Events that are added later do not change
    /// the result, but evictions may remove records from it.
    pub fn begin(&self, query: Query) -> Reading {
        Reading::new(query, &self.store.read())
    }

    /// Continues a reading, and returns its result once it is finished. Each call is short.
    pub fn step(&self, reading: &mut Reading) -> Option<Page> {
        reading.step(&self.store.read())
    }

    /// Summarises the jobs under `prefixes`, and reads no other lock. The first call with new
    /// prefixes indexes all locks, and returns `None` if a long read is in progress.
    pub fn jobs(&self, prefixes: &[JobPrefix]) -> Option<JobReport> {
        let store = self.store.read();
        if store.jobs.prefixes == prefixes {
            return Some(store.job_report());
        }
        drop(store);
        let mut store = self.store.try_write_for(INDEX_WAIT_MAX)?;
        store.index_jobs(prefixes);
        Some(store.job_report())
    }
}

#[cfg(test)]
mod tests;
