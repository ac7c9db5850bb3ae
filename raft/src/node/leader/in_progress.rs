//! Prevents the same work from being started twice.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct InProgress<K: Ord>(Arc<Mutex<BTreeSet<K>>>);

#[derive(Debug)]
pub(crate) struct ProgressGuard<K: Ord> {
    all: Arc<Mutex<BTreeSet<K>>>,
    key: K,
}

impl<K: Ord> Default for InProgress<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Clone> InProgress<K> {
    /// Marks `key` as in progress until the guard is dropped. `None` if it is already in progress.
    pub(crate) fn start(&self, key: K) -> Option<ProgressGuard<K>> {
        let is_first = self.0.lock().insert(key.clone());
        is_first.then(|| ProgressGuard {
            all: Arc::clone(&self.0),
            key,
        })
    }
}

impl<K: Ord> Drop for ProgressGuard<K> {
    fn drop(&mut self) {
        self.all.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_starts_again_only_after_it_ended() {
        let in_progress = InProgress::default();
        let first = in_progress.start((2, 7));
        assert!(first.is_some());
        assert!(in_progress.start((2, 7)).is_none());
        let other = in_progress.start((2, 8));
        assert!(other.is_some());
        drop(first);
        assert!(in_progress.start((2, 7)).is_some());
        assert!(in_progress.start((2, 8)).is_none());
    }
}
