//! openraft's own test suite for the log and the state machine, configured as in a node.

use std::sync::Arc;

use evermind_lock::table::ApplyBudget;
use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::disk::RealDisk;
use evermind_storage::log::{LogOptions, LogStore};
use evermind_storage::state_machine::{LogExtent, NoopObserver, StateMachine, StateMachineOptions};
use evermind_storage::testing::MemoryTables;
use evermind_storage::types::{LogId, TypeConfig};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio::sync::watch;

struct Both;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Both {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let options = LogOptions {
            segment_bytes: 64 << 10,
            ..LogOptions::default()
        };
        let path = dir.path().join("log");
        let log =
            LogStore::open(&path, Arc::new(RealDisk), Arc::new(ThreadExecutor), options).unwrap();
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

#[tokio::test]
async fn openraft_suite_passes_over_log_and_machine() {
    Suite::test_all(Both).await.unwrap();
}
