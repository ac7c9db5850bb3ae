//! A full disk postpones the checkpoint, and loses nothing.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use evermind_storage::state_machine::{
    CheckpointStep, Scan, TableEngine, TableError, TableStore, WriteBatch,
};
use evermind_storage::testing::MemoryTables;

use super::support::{Log, Place, model};

/// An engine or a store whose disk is full after `writes_left` writes.
struct Limited<T> {
    inner: T,
    writes_left: Arc<AtomicU64>,
}

impl TableEngine for Limited<MemoryTables> {
    fn open(&self, dir: &Path) -> Result<Box<dyn TableStore>, TableError> {
        Ok(Box::new(Limited {
            inner: self.inner.open(dir)?,
            writes_left: Arc::clone(&self.writes_left),
        }))
    }

    fn set_aside(&self, dir: &Path) -> io::Result<Option<PathBuf>> {
        self.inner.set_aside(dir)
    }

    fn delete(&self, dir: &Path) -> io::Result<()> {
        self.inner.delete(dir)
    }
}

impl Limited<Box<dyn TableStore>> {
    fn write(&mut self) -> Result<&mut dyn TableStore, TableError> {
        if self.is_disk_full() {
            return Err(TableError::new("no space left on device"));
        }
        self.writes_left.fetch_sub(1, Ordering::Relaxed);
        Ok(&mut *self.inner)
    }
}

impl TableStore for Limited<Box<dyn TableStore>> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError> {
        self.inner.get(key)
    }

    fn scan(&self) -> Scan<'_> {
        self.inner.scan()
    }

    fn apply(&mut self, batch: WriteBatch) -> Result<(), TableError> {
        self.write()?.apply(batch)
    }

    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), TableError> {
        self.write()?.set(key, value)
    }

    fn clear(&mut self) -> Result<(), TableError> {
        self.write()?.clear()
    }

    fn flush(&mut self) -> Result<(), TableError> {
        self.write()?.flush()
    }

    fn is_disk_full(&self) -> bool {
        self.writes_left.load(Ordering::Relaxed) == 0
    }
}

fn limited_place() -> (Place, Arc<AtomicU64>) {
    let writes_left = Arc::new(AtomicU64::new(u64::MAX));
    let mut place = Place::real();
    place.tables = Arc::new(Limited {
        inner: MemoryTables::default(),
        writes_left: Arc::clone(&writes_left),
    });
    (place, writes_left)
}

#[tokio::test]
async fn the_first_checkpoint_after_a_full_disk_has_the_postponed_changes() {
    let (place, writes_left) = limited_place();
    let mut log = Log::new(4);
    let mut node = place.start(0, 0).unwrap();
    node.apply(log.take(100)).await;
    node.checkpointer.step().unwrap();

    writes_left.store(0, Ordering::Relaxed);
    node.apply(log.take(100)).await;
    assert_eq!(node.checkpointer.step().unwrap(), CheckpointStep::DiskFull);

    writes_left.store(u64::MAX, Ordering::Relaxed);
    node.checkpointer.step().unwrap();
    drop(node);
    let mut node = place.start(200, 0).unwrap();
    assert_eq!(node.applied().await, 200);
    assert_eq!(node.state(), model(4, 200).await);
}

#[tokio::test]
async fn a_disk_that_fills_during_a_checkpoint_loses_nothing() {
    let entries = Log::new(5).take(200);
    let expected = model(5, 200).await;
    for writes in 1..10 {
        let (place, writes_left) = limited_place();
        let mut node = place.start(0, 0).unwrap();
        node.apply(entries.clone()).await;
        writes_left.store(writes, Ordering::Relaxed);
        assert!(node.checkpointer.step().is_err(), "after {writes} writes");

        // sled would repeat its error.
        writes_left.store(u64::MAX, Ordering::Relaxed);
        let step = node.checkpointer.step().unwrap();
        assert_eq!(step, CheckpointStep::Disabled, "after {writes} writes");

        drop(node);
        let mut node = place.start(200, 0).unwrap();
        assert_eq!(node.applied().await, 0, "after {writes} writes");
        node.apply(entries.clone()).await;
        assert_eq!(node.state(), expected, "after {writes} writes");
    }
}
