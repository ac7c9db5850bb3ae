//! The queue of operations that may share a request.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

/// The maximum number of scheduler turns for which a request waits for calls that are ready to run.
const TURNS_MAX: usize = 4;

/// A queue that has one [`Drain`] while it is not empty.
pub(super) struct Queue<T>(Arc<Mutex<VecDeque<T>>>);

/// The right to take entries from a queue, until the queue is empty.
pub(super) struct Drain<T> {
    entries: Arc<Mutex<VecDeque<T>>>,
    is_finished: bool,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    /// Adds an entry. Returns a drain, which the caller must run, unless the queue has a drain.
    pub(super) fn push(&self, entry: T) -> Option<Drain<T>> {
        let mut entries = self.0.lock();
        entries.push_back(entry);
        (entries.len() == 1).then(|| Drain {
            entries: Arc::clone(&self.0),
            is_finished: false,
        })
    }
}

impl<T> Drain<T> {
    pub(super) fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Lets the tasks that are ready add their entries, such as the callers of the last batch.
    /// Returns at once if the queue has `enough` entries.
    pub(super) async fn gather(&self, enough: usize) {
        let mut before = 0;
        for _ in 0..TURNS_MAX {
            let length = self.entries.lock().len();
            if length == before || length >= enough {
                return;
            }
            before = length;
            tokio::task::yield_now().await;
        }
    }

    /// Lets `take` remove entries. The drain is finished if none remain.
    pub(super) fn take<R>(&mut self, take: impl FnOnce(&mut VecDeque<T>) -> R) -> R {
        let mut entries = self.entries.lock();
        let taken = take(&mut entries);
        self.is_finished = entries.is_empty();
        taken
    }
}

impl<T> Drop for Drain<T> {
    /// Drops the entries if the drain's task dies, so that their calls retry with a new drain.
    fn drop(&mut self) {
        if !self.is_finished {
            self.entries.lock().clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_gets_a_new_drain_if_its_drain_is_dropped() {
        let queue = Queue::new();
        let drain = queue.push(1);
        assert!(queue.push(2).is_none());
        drop(drain);
        assert!(queue.push(3).is_some());
    }
}
