//! A full disk postpones the checkpoint and the snapshot, and loses nothing.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use evermind_storage::disk::{Disk, DiskFile, RealDisk};
use evermind_storage::state_machine::{
    CheckpointStep, Scan, TableEngine, TableError, TableStore, WriteBatch,
};
use evermind_storage::testing::{InlineExecutor, MemoryTables};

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

/// The real disk, with other free space.
pub(super) struct ScarceDisk {
    free_bytes: u64,
    /// The error for each new temporary file, and the time at which that ends.
    refusal: Option<(io::ErrorKind, tokio::time::Instant)>,
}

impl ScarceDisk {
    pub(super) const FULL: Self = Self {
        free_bytes: 0,
        refusal: None,
    };
}

impl Disk for ScarceDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if let Some((error, ends)) = self.refusal
            && tokio::time::Instant::now() < ends
            && path.extension() == Some("tmp".as_ref())
        {
            return Err(error.into());
        }
        RealDisk.create(path)
    }

    fn free_bytes(&self, _: &Path) -> Option<u64> {
        Some(self.free_bytes)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(dir)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_built_after_an_hour_without_inodes_or_permission() {
    for error in [io::ErrorKind::StorageFull, io::ErrorKind::PermissionDenied] {
        let ends = tokio::time::Instant::now() + Duration::from_hours(1);
        let mut place = Place::without_sled();
        place.disk = Arc::new(ScarceDisk {
            free_bytes: 64 << 20,
            refusal: Some((error, ends)),
        });
        place.executor = Arc::new(InlineExecutor);
        let mut node = place.start(0, 0).unwrap();
        node.apply(Log::new(5).take(100)).await;
        let built = tokio::time::timeout_at(ends + Duration::from_mins(1), node.build_snapshot());
        assert!(built.await.is_ok(), "{error}");
        assert!(
            ends <= tokio::time::Instant::now(),
            "the disk has not refused"
        );
    }
}
