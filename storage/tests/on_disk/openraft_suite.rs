//! openraft's own test suite for the log and the state machine.
//!
//! The suite sleeps for 1 s after each purge, for stores that purge in the background. Readers of
//! this log see a purge at once, so the clock is paused.

use std::path::Path;
use std::sync::Arc;

use evermind_lock::table::ApplyBudget;
use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::disk::RealDisk;
use evermind_storage::log::{LogOptions, LogStore};
use evermind_storage::state_machine::{LogExtent, NoopObserver, StateMachine, StateMachineOptions};
use evermind_storage::testing::{InlineExecutor, MemoryTables, SimDisk};
use evermind_storage::types::{LogId, TypeConfig};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio::sync::watch;

/// Builds a state machine, and a log that the function opens at the given path.
struct Stores(fn(&Path) -> LogStore);

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Stores {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let log = self.0(&dir.path().join("wal"));
        let snapshot_dir = dir.path().join("snapshot");
        std::fs::create_dir(&snapshot_dir).unwrap();
        // The suite applies entries that it never appended.
        let (_, synced) = watch::channel(Some(LogId::new_term_index(u64::MAX, u64::MAX)));
        let (machine, _checkpointer) = StateMachine::open(StateMachineOptions {
            disk: Arc::new(RealDisk),
            executor: Arc::new(ThreadExecutor),
            tables: Arc::new(MemoryTables::default()),
            table_dir: dir.path().join("table"),
            snapshot_dir,
            log: LogExtent::default(),
            synced,
            observer: Arc::new(NoopObserver),
            apply_budget: ApplyBudget::default(),
        })
        .unwrap();
        Ok((dir, log, machine))
    }
}

fn on_real_disk(path: &Path, segment_bytes: u64, cache_bytes_max: usize) -> LogStore {
    let options = LogOptions {
        segment_bytes,
        cache_bytes_max,
        ..LogOptions::default()
    };
    LogStore::open(path, Arc::new(RealDisk), Arc::new(ThreadExecutor), options).unwrap()
}

#[tokio::test(start_paused = true)]
async fn passes_with_the_cache_of_a_node() {
    let stores = Stores(|path| on_real_disk(path, 64 << 10, LogOptions::default().cache_bytes_max));
    Suite::test_all(stores).await.unwrap();
}

/// Segments of a few frames and a tiny cache, so that every code path runs.
#[tokio::test(start_paused = true)]
async fn passes_with_small_segments_and_a_tiny_cache() {
    let stores = Stores(|path| on_real_disk(path, 8 << 10, 100));
    Suite::test_all(stores).await.unwrap();
}

/// The log runs on one thread, as in a simulation.
#[tokio::test(start_paused = true)]
async fn passes_on_a_simulated_disk() {
    let stores = Stores(|_| {
        let (dir, disk) = (Path::new("/data/wal"), Arc::new(SimDisk::default()));
        let options = LogOptions {
            segment_bytes: 1 << 20,
            ..LogOptions::default()
        };
        LogStore::open(dir, disk, Arc::new(InlineExecutor), options).unwrap()
    });
    Suite::test_all(stores).await.unwrap();
}
