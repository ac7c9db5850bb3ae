//! A cache of the newest log entries, which replication and apply read soon after the append.

use std::collections::VecDeque;

use crate::types::Entry;

/// The newest entries of the log, without gaps.
#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: VecDeque<(Entry, usize)>,
    /// Total encoded length of `entries`.
    bytes: usize,
}

impl Cache {
    pub(super) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|(entry, _)| entry.log_id.index)
    }

    pub(super) fn push(&mut self, entry: Entry, bytes: usize) {
        self.bytes += bytes;
        self.entries.push_back((entry, bytes));
    }

    pub(super) fn cut(&mut self, index: u64) {
        while let Some((entry, bytes)) = self.entries.back()
            && entry.log_id.index >= index
        {
            self.bytes -= bytes;
            self.entries.pop_back();
        }
    }

    pub(super) fn purge_below(&mut self, index: u64) {
        self.pop_while(|first, _| first < index);
    }

    /// Evicts the oldest entries until at most `bytes_max` bytes remain. Never evicts an entry at
    /// or after `index`.
    pub(super) fn shrink(&mut self, bytes_max: usize, index: u64) {
        self.pop_while(|first, bytes| bytes > bytes_max && first < index);
    }

    fn pop_while(&mut self, gone: impl Fn(u64, usize) -> bool) {
        while let Some((entry, bytes)) = self.entries.front()
            && gone(entry.log_id.index, self.bytes)
        {
            self.bytes -= bytes;
            self.entries.pop_front();
        }
    }

    /// Returns the cached entries of `[start, end)`: up to `bytes_max` bytes, but at least one.
    pub(super) fn read(&self, start: u64, end: u64, bytes_max: usize) -> Vec<Entry> {
        let Some(first) = self.first_index() else {
            return Vec::new();
        };
        let count = self.entries.len();
        let place = |index: u64| {
            usize::try_from(index.saturating_sub(first)).map_or(count, |at| at.min(count))
        };
        let from = place(start);
        let to = place(end).max(from);
        let mut bytes = 0;
        let mut until = from;
        for (_, entry_bytes) in self.entries.range(from..to) {
            bytes += entry_bytes;
            if bytes > bytes_max && until > from {
                break;
            }
            until += 1;
        }
        let read = self.entries.range(from..until);
        read.map(|(entry, _)| entry.clone()).collect()
    }
}
