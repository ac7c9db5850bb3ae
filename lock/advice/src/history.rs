//! The recent grants and waits of each lock, derived from the lock events that a node applies.
//!
//! A record describes one request for one lock: its wait and its grant. When memory is short,
//! records are evicted from the largest tenant, and there from the largest group of similar
//! locks. Monitored jobs and freezes have tables of their own. Every eviction of a record raises
//! the time from which reads report the history as complete.
//!
//! The history is a deterministic function of the log, of its [`Coverage`] and of the monitored
//! prefixes. Nothing in it may depend on batch boundaries, slot numbers, hashes or the allocator.

mod coverage;
mod freeze_period;
mod freezes;
mod gaps;
mod groups;
mod job_prefix;
mod jobs;
mod lock;
mod note;
mod query;
mod reading;
mod record;
mod store;
mod stored_record;
mod time;

use evermind_lock::freeze::FreezeView;
use parking_lot::RwLock;
use serde::{Serialize, Serializer};

pub use self::coverage::Coverage;
pub use self::freeze_period::FreezePeriod;
pub use self::job_prefix::{JOB_PREFIXES_MAX, JobPrefix};
pub use self::jobs::{Job, JobReport};
pub use self::lock::ENDED_PER_LOCK_MAX;
pub use self::note::{End, LogPoint, Note};
pub use self::query::{EventKind, Filter, Position, Query};
pub use self::reading::{Page, Reading};
pub use self::record::Entry;
use self::store::Store;
pub use self::store::{
    AGE_DAYS_MAX, BYTES_MAX, BYTES_PER_TENANT_MAX, Image, JOB_BYTES_MAX, JOBS_MAX,
};
pub use self::time::Moment;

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

    /// Returns the freezes that covered a key of `query` within its times. `active` are the tenant's
    /// freezes in the lock table at `now`, and the history must have reached that state.
    pub fn freezes(&self, query: &Query, active: &[FreezeView], now: Moment) -> Vec<FreezePeriod> {
        self.store.read().freezes.list(query, active, now)
    }

    /// Moves the locks under `prefixes` into the table of jobs, and all others out of it. Returns
    /// `false` if these prefixes were monitored already.
    pub fn monitor(&self, prefixes: &[JobPrefix]) -> bool {
        let is_change = !self.store.read().jobs.prefixes().eq(prefixes);
        if is_change {
            self.store.write().monitor(prefixes);
        }
        is_change
    }

    /// Summarises the monitored jobs. Returns `None` until [`Self::monitor`] has set `prefixes`.
    pub fn jobs(&self, prefixes: &[JobPrefix]) -> Option<JobReport> {
        let store = self.store.read();
        store
            .jobs
            .prefixes()
            .eq(prefixes)
            .then(|| store.job_report())
    }
}

#[cfg(test)]
mod tests;
