//! The history of one lock.

use std::collections::VecDeque;

use evermind_lock::limits::text_bytes;
use evermind_lock::names::Key;

use super::record::{NAME_BYTES, Record};

/// Maximum number of ended records of one lock. Open records do not count.
pub const ENDED_PER_LOCK_MAX: usize = 1_000;
/// The memory counted for a lock's slot and its index entries.
const LOCK_BYTES: usize = 256;
/// The memory of an open record in a B-tree whose nodes are as empty as they can be.
const OPEN_BYTES: usize = 288;

#[derive(Debug)]
pub(super) struct Lock {
    pub(super) key: Key,
    /// The hash of the tenant and the key.
    pub(super) hash: u64,
    /// The index of the lock's tenant.
    pub(super) tenant: usize,
    /// The cluster time from which no record of this lock is missing, in ms.
    pub(super) complete_ms: u64,
    /// The ended records, in the order of their ends.
    pub(super) ended: VecDeque<Record>,
    /// The number of open records. The store keeps them, to save an allocation for each lock.
    pub(super) open: usize,
    /// The memory of the owner labels of all open and ended records.
    pub(super) owner_bytes: usize,
}

impl Lock {
    pub(super) fn bytes(&self) -> usize {
        let key = NAME_BYTES + text_bytes(self.key.as_str().len());
        let ended = text_bytes(self.ended.capacity() * size_of::<Record>());
        LOCK_BYTES + key + ended + self.open * OPEN_BYTES + self.owner_bytes
    }

    pub(super) fn push_ended(&mut self, record: Record) {
        let len = self.ended.len();
        if len == ENDED_PER_LOCK_MAX {
            self.evict_oldest();
        } else if len == self.ended.capacity() {
            // Most locks have one record, and the default growth would allocate four.
            self.ended
                .reserve_exact((len / 2 + 1).min(ENDED_PER_LOCK_MAX - len));
        }
        self.owner_bytes += record.owner_bytes();
        self.ended.push_back(record);
    }

    /// Evicts the older half of the ended records, rounded up, and frees their memory.
    pub(super) fn halve(&mut self) {
        for _ in 0..self.ended.len().div_ceil(2) {
            self.evict_oldest();
        }
        self.ended.shrink_to_fit();
    }

    fn evict_oldest(&mut self) {
        if let Some(record) = self.ended.pop_front() {
            self.owner_bytes -= record.owner_bytes();
            self.note_evicted(&record);
        }
    }

    pub(super) fn note_evicted(&mut self, record: &Record) {
        self.complete_ms = self.complete_ms.max(record.irrelevant_from_ms());
    }
}
