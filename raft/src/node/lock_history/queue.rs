//! The notes that the history has yet to record.

use evermind_advice::history::{LogPoint, Note};
use evermind_lock::lock_event::LockEvent;

/// The size at which the notes are recorded, in bytes: about 2,000 notes.
const BATCH_BYTES: usize = 256 << 10;
/// The size at which a pause has no effect. The repair fails, but no note is lost.
const PAUSED_BYTES_MAX: usize = 48 << 20;
/// The size at which the notes are dropped, because applying an entry must never wait.
const BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(super) struct Queue {
    notes: Vec<Note>,
    bytes: usize,
    last: LogPoint,
    pub(super) is_paused: bool,
}

impl Queue {
    /// Returns the index of the last entry that was added.
    pub(super) fn log_index(&self) -> u64 {
        self.last.log_index
    }

    /// Adds an entry. Returns `true` if the notes should be taken now.
    pub(super) fn push(&mut self, point: LogPoint, events: &[(u64, LockEvent)]) -> bool {
        let before = self.bytes;
        if self.bytes > BYTES_MAX {
            self.notes.clear();
            self.bytes = 0;
            self.skip_to(self.last);
        }
        // Every node must date the start of its history by the same entry.
        if self.last.at.wall_ms == 0 && point.at.wall_ms > 0 {
            self.notes.push(Note::progress(point));
        }
        let first = self.notes.len();
        for note in events
            .iter()
            .filter_map(|(_, event)| Note::event(point, event))
        {
            // The notes of a multi-key request share its texts. If each counted them, a few hundred
            // requests of one tenant would fill the queue, and cost all tenants their records.
            let previous = self.notes[first..].last();
            let shared = previous.map_or(0, |previous| note.bytes_shared_with(previous));
            self.bytes += note.bytes() - shared;
            self.notes.push(note);
        }
        self.last = point;
        self.bytes / BATCH_BYTES != before / BATCH_BYTES && !self.is_held_back()
    }

    pub(super) fn skip_to(&mut self, point: LogPoint) {
        self.notes.push(Note::gap(point));
        self.last = point;
    }

    /// Removes the notes, and ends them with a note of progress. Returns `None` during a pause.
    pub(super) fn take(&mut self) -> Option<Vec<Note>> {
        if self.is_held_back() {
            return None;
        }
        self.bytes = 0;
        self.notes.push(Note::progress(self.last));
        Some(std::mem::take(&mut self.notes))
    }

    fn is_held_back(&self) -> bool {
        self.is_paused && self.bytes < PAUSED_BYTES_MAX
    }
}
