//! A map of semaphores that forgets the unused ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use evermind_lock::limits::LICENCES_MAX;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) struct Semaphores<K> {
    capacity: usize,
    map: Mutex<Map<K>>,
}

struct Map<K> {
    by_key: BTreeMap<K, Arc<Semaphore>>,
    /// The length at which the unused semaphores are removed.
    full_len: usize,
}

impl<K: Ord + Clone> Semaphores<K> {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            map: Mutex::new(Map {
                by_key: BTreeMap::new(),
                full_len: LICENCES_MAX,
            }),
        }
    }

    pub(crate) fn get(&self, key: &K) -> Arc<Semaphore> {
        let Map { by_key, full_len } = &mut *self.map.lock();
        if let Some(semaphore) = by_key.get(key) {
            return Arc::clone(semaphore);
        }
        // Unused semaphores stay until the map is full, which saves each request an allocation.
        if by_key.len() >= *full_len {
            by_key.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
            // More addresses than licences can be in use, and each new one must not cause a scan.
            *full_len = LICENCES_MAX.max(2 * by_key.len());
        }
        let semaphore = Arc::new(Semaphore::new(self.capacity));
        by_key.insert(key.clone(), Arc::clone(&semaphore));
        semaphore
    }
}

/// Waits in the FIFO queue of `semaphore`. Dropping the future leaves the queue.
pub(crate) async fn wait(semaphore: Arc<Semaphore>, units: u32) -> OwnedSemaphorePermit {
    let permit = semaphore.acquire_many_owned(units).await;
    permit.expect("this crate closes no semaphore")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_map_keeps_only_the_semaphores_in_use() {
        let semaphores = Semaphores::new(1);
        let _held = wait(semaphores.get(&0), 1).await;
        for key in 1..=LICENCES_MAX {
            semaphores.get(&key);
        }
        assert_eq!(semaphores.map.lock().by_key.len(), 2);
        assert_eq!(semaphores.get(&0).available_permits(), 0);
    }

    #[test]
    fn a_map_of_semaphores_in_use_is_not_scanned_for_each_new_key() {
        let semaphores = Semaphores::new(1);
        let _used: Vec<_> = (0..LICENCES_MAX).map(|key| semaphores.get(&key)).collect();
        for key in LICENCES_MAX..2 * LICENCES_MAX {
            semaphores.get(&key);
        }
        assert_eq!(semaphores.map.lock().by_key.len(), 2 * LICENCES_MAX);
    }
}
