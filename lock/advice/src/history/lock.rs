//! The history of one lock.

use std::collections::VecDeque;

use evermind_lock::limits::text_bytes;
use evermind_lock::names::Key;

use super::record::{NAME_BYTES, Record};
use super::time::Moment;

/// Maximum number of ended records of one lock. Open records do not count.
pub const ENDED_PER_LOCK_MAX: usize = 1_000;
/// The memory counted for a lock's slot and its index entries.
const LOCK_BYTES: usize = 256;
/// The memory of an open record in a B-tree whose nodes are as empty as they can be.
const OPEN_BYTES: usize = 448;
/// The memory of an ended record. It is a number, so that every build evicts the same records.
const RECORD_BYTES: usize = 144;
const _: () = assert!(size_of::<Record>() <= RECORD_BYTES);
/// A lock with more records counts as busy.
const QUIET_RECORDS_MAX: usize = 64;
/// A lock counts as periodic if its records are at least this far apart on average.
const PERIOD_MS_MIN: u64 = 3_600_000;

#[derive(Debug)]
pub(super) struct Lock {
    pub(super) key: Key,
    /// The hash of the tenant and the key.
    pub(super) hash: u64,
    /// The index of the lock's tenant.
    pub(super) tenant: usize,
    /// The time from which no record of this lock is missing.
    pub(super) complete: Moment,
    /// The ended records, in the order of their ends.
    pub(super) ended: VecDeque<Record>,
    /// The number of open records. The store keeps them, to save an allocation for each lock.
    pub(super) open: usize,
    /// The memory of the texts of all open and ended records.
    pub(super) text_bytes: usize,
    /// A wrapping counter of the acquires that were refused without a wait.
    pub(super) refusals: u32,
    /// The number of ended records that report a success.
    pub(super) successes: u16,
    /// The number of ended records of a failed run.
    pub(super) failures: u16,
    /// The index of the longest monitored prefix that covers the lock.
    pub(super) section: Option<u8>,
    /// The memory with which the table of jobs counts the lock; `None` if the lock is not in it.
    pub(super) job_bytes: Option<usize>,
    /// The date at which the lock was added to the history, in ms since 1970.
    pub(super) first_seen_wall_ms: u64,
}

impl Lock {
    pub(super) fn bytes(&self) -> usize {
        let key = NAME_BYTES + text_bytes(self.key.as_str().len());
        // The largest capacity that `push_ended` can have reserved.
        let capacity = self.ended.len() + self.ended.len() / 4;
        let ended = text_bytes(capacity * RECORD_BYTES);
        LOCK_BYTES + key + ended + self.open * OPEN_BYTES + self.text_bytes
    }

    /// Returns the tier of the lock: in its first use, used once, used repeatedly, periodic, or busy.
    pub(super) fn tier(&self) -> u8 {
        let date_ms = |at: usize| self.ended[at].ended_wall_ms;
        match self.ended.len() {
            len if self.open + len > QUIET_RECORDS_MAX => 4,
            0 => 0,
            1 => 1,
            len if date_ms(len - 1).saturating_sub(date_ms(0)) < len as u64 * PERIOD_MS_MIN => 2,
            _ => 3,
        }
    }

    pub(super) fn latest_success(&self) -> Option<&Record> {
        let mut ended = (self.successes > 0).then(|| self.ended.iter())?;
        ended.rfind(|record| record.has_succeeded())
    }

    pub(super) fn latest_failure(&self) -> Option<&Record> {
        let mut ended = (self.failures > 0).then(|| self.ended.iter())?;
        ended.rfind(|record| record.has_failed())
    }

    /// Counts the ended records that go last: the latest success and the latest failure.
    fn results(&self) -> usize {
        usize::from(self.successes > 0) + usize::from(self.failures > 0)
    }

    pub(super) fn push_ended(&mut self, record: Record) {
        self.text_bytes += record.text_bytes();
        self.successes += u16::from(record.has_succeeded());
        self.failures += u16::from(record.has_failed());
        let len = self.ended.len();
        if len == ENDED_PER_LOCK_MAX {
            self.evict_oldest();
        } else if len == self.ended.capacity() {
            // Most locks have one record, and the default growth would allocate four.
            self.ended
                .reserve_exact((len / 4 + 1).min(ENDED_PER_LOCK_MAX - len));
        }
        self.ended.push_back(record);
    }

    /// Evicts the older half of the ended records, rounded up, and frees their memory. Spares the
    /// latest success and the latest failure, and returns `false` if there is no other record.
    pub(super) fn halve(&mut self) -> bool {
        let len = self.ended.len();
        let count = len.div_ceil(2).min(len - self.results());
        for _ in 0..count {
            self.evict_oldest();
        }
        self.ended.shrink_to_fit();
        count > 0
    }

    /// Evicts the records that ended before the cluster time `ms`. Returns `false` if there are none.
    pub(super) fn evict_before(&mut self, ms: u64) -> bool {
        let count = self
            .ended
            .partition_point(|record| record.changed().cluster_ms < ms);
        for _ in 0..count {
            self.evict(0);
        }
        if count > 0 {
            self.ended.shrink_to_fit();
        }
        count > 0
    }

    /// Evicts the oldest record that is neither the latest success nor the latest failure.
    fn evict_oldest(&mut self) {
        let is_spared = |record: &Record| {
            (self.successes == 1 && record.has_succeeded())
                || (self.failures == 1 && record.has_failed())
        };
        if let Some(at) = self.ended.iter().position(|record| !is_spared(record)) {
            self.evict(at);
        }
    }

    fn evict(&mut self, at: usize) {
        if let Some(record) = self.ended.remove(at) {
            self.text_bytes -= record.text_bytes();
            self.successes -= u16::from(record.has_succeeded());
            self.failures -= u16::from(record.has_failed());
            self.note_evicted(&record);
        }
    }

    pub(super) fn note_evicted(&mut self, record: &Record) {
        self.complete = self.complete.max(record.changed().next());
    }
}
