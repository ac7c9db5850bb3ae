//! Data directories that have lost files.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::data_dir::{DataDir, Enrolment};
use evermind_storage::disk::RealDisk;
use evermind_storage::log::{LogOptions, LogStore};
use evermind_storage::rescue;
use evermind_storage::restore::{self, RestoreError};
use evermind_storage::state_machine::{BackupFile, BackupOrigin};
use evermind_storage::types::LogId;
use openraft::storage::RaftLogStorage as _;

use super::support::{Log, Node, Place};

const CLUSTER: [u8; 16] = [7; 16];
const SEGMENT: &str = "wal/0000000000000001.wal";

fn save(node: &Node, dir: &Path, cluster: [u8; 16]) {
    let origin = BackupOrigin {
        cluster,
        wall_ms: 1_790_000_000_000,
        version: "0.1.0".to_owned(),
    };
    let backup = node
        .machine
        .handle()
        .backup(origin, Arc::new(ThreadExecutor));
    rescue::save(&RealDisk, dir, backup).unwrap();
}

#[tokio::test]
async fn a_file_that_the_next_start_needs_is_missed() {
    type Accident = fn(&Path);
    let delete: Accident = |path| fs::remove_file(path).unwrap();
    let delete_all: Accident = |path| fs::remove_dir_all(path).unwrap();
    let replace: Accident = |path| {
        let copy = path.with_extension("copy");
        fs::copy(path, &copy).unwrap();
        fs::rename(copy, path).unwrap();
    };
    let truncate: Accident = |path| fs::write(path, "").unwrap();
    for (accident, victim, lost) in [
        (delete, SEGMENT, SEGMENT),
        (replace, SEGMENT, SEGMENT),
        (truncate, SEGMENT, SEGMENT),
        (delete, "node", "node"),
        (delete_all, "wal", SEGMENT),
        (delete_all, "", SEGMENT),
    ] {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("data");
        let dir = DataDir::open(&RealDisk, &path, 1, 1, None).unwrap();
        let options = LogOptions {
            segment_bytes: 8 << 10,
            ..LogOptions::default()
        };
        let executor = Arc::new(ThreadExecutor);
        let log = LogStore::open(&dir.log(), Arc::new(RealDisk), executor, options).unwrap();
        // No file is created in the background from here on.
        log.shutdown().await;
        assert_eq!(rescue::find_lost(&RealDisk, &path, &log), None);
        accident(&path.join(victim));
        let found = rescue::find_lost(&RealDisk, &path, &log);
        assert_eq!(found, Some(path.join(lost)));
    }
}

#[tokio::test]
async fn a_purged_log_needs_a_snapshot_or_a_checkpoint() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path();
    let dir = DataDir::open(&RealDisk, path, 1, 1, None).unwrap();
    let executor = Arc::new(ThreadExecutor);
    let options = LogOptions::default();
    let mut log = LogStore::open(&dir.log(), Arc::new(RealDisk), executor, options).unwrap();
    log.purge(LogId::new_term_index(1, 9)).await.unwrap();
    log.shutdown().await;
    fs::create_dir_all(dir.table()).unwrap();
    for file in [dir.table().join("db"), dir.snapshot().join("9-1.built")] {
        fs::write(&file, "").unwrap();
        assert_eq!(rescue::find_lost(&RealDisk, path, &log), None);
        fs::remove_file(&file).unwrap();
        let found = rescue::find_lost(&RealDisk, path, &log);
        assert_eq!(found, Some(dir.snapshot()));
    }
}

#[tokio::test]
async fn a_deleted_snapshot_is_replaced_by_the_next() {
    let place = Place::real();
    let mut node = place.start(0, 0).unwrap();
    let mut log = Log::new(5);
    for _ in 0..2 {
        node.apply(log.take(100)).await;
        node.build_snapshot().await;
        let mut files = fs::read_dir(place.path.join("snapshot")).unwrap();
        fs::remove_file(files.next().unwrap().unwrap().path()).unwrap();
    }
}

#[tokio::test]
async fn the_state_is_saved_although_the_directory_is_gone() {
    let place = Place::without_sled();
    let mut node = place.start(0, 0).unwrap();
    node.apply(Log::new(5).take(300)).await;
    let dir = place.path.join("deleted");
    save(&node, &dir, CLUSTER);
    let backup = BackupFile::open(&rescue::path(&dir)).unwrap();
    assert_eq!(backup.load().unwrap().view(), node.state());
}

#[tokio::test]
async fn without_a_log_the_newest_state_is_read_only_on_request() {
    let place = Place::real();
    let path = &place.path;
    let mut dir = DataDir::open(&RealDisk, path, 1, 1, None).unwrap();
    dir.enrol(&RealDisk, 1, Enrolment::Member(CLUSTER)).unwrap();
    dir.mark_initialized(&RealDisk).unwrap();
    let read = || {
        let scratch = tempfile::tempdir().unwrap();
        restore::read_without_log(path, scratch.path()).map(|old| old.last.index)
    };
    assert!(matches!(read(), Err(RestoreError::NoCheckpoint { .. })));

    let mut node = place.start(0, 0).unwrap();
    let mut log = Log::new(5);
    node.apply(log.take(100)).await;
    node.build_snapshot().await;
    assert_eq!(read().unwrap(), 100, "the snapshot");
    save(&node, path, CLUSTER);
    node.apply(log.take(100)).await;
    node.checkpointer.step().unwrap();
    assert_eq!(read().unwrap(), 200, "the checkpoint");
    node.apply(log.take(100)).await;
    save(&node, path, [8; 16]);
    assert_eq!(read().unwrap(), 200, "not the backup of another cluster");
    save(&node, path, CLUSTER);
    assert_eq!(read().unwrap(), 300, "the rescued backup");

    let scratch = tempfile::tempdir().unwrap();
    let refused = restore::read(path, scratch.path()).await;
    assert!(matches!(refused, Err(RestoreError::LogMissing { .. })));
    fs::remove_dir(dir.log()).unwrap();
    assert_eq!(read().unwrap(), 300, "without the directory of the log");
}
