//! Data directories that have lost files.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::codec;
use evermind_storage::data_dir::{DataDir, Enrolment, LocalMember};
use evermind_storage::disk::RealDisk;
use evermind_storage::entry::EntryRecord;
use evermind_storage::log::{LogOptions, LogStore, archive};
use evermind_storage::rescue::{self, FileWatch};
use evermind_storage::restore::{self, RestoreError};
use evermind_storage::state_machine::{BackupFile, BackupOrigin, CheckpointStep};
use evermind_storage::types::LogId;
use openraft::storage::RaftLogStorage as _;

use super::support::{Log, Node, Place, at, model};
use crate::log::support::append;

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

type Accident = fn(&Path);
const DELETE: Accident = |path| fs::remove_file(path).unwrap();
const DELETE_ALL: Accident = |path| fs::remove_dir_all(path).unwrap();
const REPLACE: Accident = |path| {
    let copy = path.with_extension("copy");
    fs::copy(path, &copy).unwrap();
    fs::rename(copy, path).unwrap();
};
const TRUNCATE: Accident = |path| fs::write(path, "").unwrap();

/// A running node with 200 entries in its log, a snapshot at 100, and a checkpoint at 150.
struct Running {
    node: Node,
    log: LogStore,
    files: FileWatch,
    place: Place,
}

impl Running {
    /// Each entry has a frame of its own, and the log has several segments.
    async fn start() -> Self {
        let place = Place::real();
        let mut dir = DataDir::open(&RealDisk, &place.path, 1, 1, None).unwrap();
        let member = LocalMember {
            cluster: CLUSTER,
            name: "n1".parse().unwrap(),
            first_token: 0,
            plan: None,
        };
        dir.settle(&RealDisk, 1, Enrolment::Member, member).unwrap();
        let options = LogOptions {
            segment_bytes: 32 << 10,
            ..LogOptions::default()
        };
        let executor = Arc::new(ThreadExecutor);
        let mut log =
            LogStore::open(&dir.log(), Arc::new(RealDisk), executor.clone(), options).unwrap();
        let mut node = place.start(0, 0).unwrap();
        log.purge(LogId::new_term_index(1, 0)).await.unwrap();
        for entry in Log::new(5).take(200) {
            let index = entry.log_id.index;
            append(&mut log, vec![entry.clone()])
                .await
                .unwrap()
                .await
                .unwrap()
                .unwrap();
            node.apply(vec![entry]).await;
            match index {
                100 => drop(node.build_snapshot().await),
                150 => drop(node.checkpointer.step().unwrap()),
                _ => {}
            }
        }
        let files = FileWatch::new(
            Arc::new(RealDisk),
            executor,
            &place.path,
            log.clone(),
            &node.machine,
        );
        assert_eq!(files.check().await, None);
        Self {
            node,
            log,
            files,
            place,
        }
    }

    /// Overwrites the frame of the entry `index`, and returns its segment.
    fn damage_entry(&self, index: u64) -> PathBuf {
        let entry = Log::new(5)
            .take(200)
            .swap_remove(usize::try_from(index).unwrap() - 1);
        let encoded = codec::encode(&EntryRecord::from(&entry));
        let segments = archive::segments(&RealDisk, &self.place.path.join("wal")).unwrap();
        let found = segments.into_iter().find_map(|path| {
            let at = fs::read(&path)
                .unwrap()
                .windows(encoded.len())
                .position(|bytes| bytes == encoded)?;
            Some((path, at as u64))
        });
        let (path, at) = found.expect("the log has the entry");
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.write_all_at(&[0xa5; 4], at).unwrap();
        path
    }
}

#[tokio::test]
async fn a_file_that_the_next_start_needs_is_missed() {
    for (accident, victim, lost) in [
        (DELETE, SEGMENT, SEGMENT),
        (REPLACE, SEGMENT, SEGMENT),
        (TRUNCATE, SEGMENT, SEGMENT),
        (DELETE, "node", "node"),
        (TRUNCATE, "node", "node"),
        (DELETE_ALL, "wal", SEGMENT),
        (DELETE_ALL, "", SEGMENT),
    ] {
        let Running {
            log, files, place, ..
        } = &Running::start().await;
        // No file is created in the background from here on.
        log.shutdown().await;
        accident(&place.path.join(victim));
        assert_eq!(files.check().await, Some(place.path.join(lost)));
        assert_eq!(
            place.path.exists(),
            !victim.is_empty(),
            "nothing is recreated"
        );
    }
}

#[tokio::test]
async fn a_lost_snapshot_is_rebuilt_and_no_checkpoint_is_written_meanwhile() {
    let in_dir: Accident = |path| DELETE_ALL(path.parent().unwrap());
    for accident in [DELETE, TRUNCATE, REPLACE, in_dir] {
        let mut running = Running::start().await;
        // A change within one tick of the file system's clock would keep the time.
        let snapshot = running.place.the_snapshot();
        fs::File::open(&snapshot)
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
        assert_eq!(running.files.check().await, None);
        accident(&snapshot);
        let mut step = || running.node.checkpointer.step().unwrap();
        assert_eq!(step(), CheckpointStep::Waiting);
        assert_eq!(
            running.files.check_before_exit().await,
            None,
            "the checkpoint is enough"
        );
        assert_eq!(running.files.check().await, None);
        assert!(matches!(step(), CheckpointStep::Written { .. }));
        drop(running.node);
        DELETE_ALL(&running.place.table());
        assert_eq!(
            running.place.start(200, 100).unwrap().state(),
            model(5, 200).await
        );
    }
}

#[tokio::test]
async fn a_purged_log_needs_a_snapshot_or_a_checkpoint_that_reaches_it() {
    // A change within one tick of the file system's clock would keep the time.
    let empty: Accident = |path| {
        let file = fs::File::create(path.join("db")).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    };
    let nothing: Accident = |_| {};
    for (purged, to_checkpoint, is_lost) in [
        (150, nothing, false),
        (151, nothing, true),
        (100, DELETE_ALL, true),
        (100, empty, true),
    ] {
        let Running {
            log, files, place, ..
        } = &mut Running::start().await;
        log.purge(at(purged).unwrap()).await.unwrap();
        let snapshot = place.the_snapshot();
        DELETE(&snapshot);
        to_checkpoint(&place.table());
        assert_eq!(files.check_before_exit().await, is_lost.then_some(snapshot));
        assert_eq!(files.check().await, None, "the snapshot is rebuilt");
    }
}

#[tokio::test]
async fn damage_in_the_log_costs_only_the_entries_that_nothing_else_has() {
    for (damaged, last) in [(30, 200), (150, 200), (151, 150), (180, 179)] {
        let running = Running::start().await;
        let segment = running.damage_entry(damaged);
        let lost = running.files.check_before_exit().await;
        assert_eq!(lost, (last < 200).then_some(segment), "entry {damaged}");
        DELETE(&running.place.path.join("node"));
        let scratch = tempfile::tempdir().unwrap();
        let old = restore::read_without_log(&running.place.path, scratch.path(), None)
            .await
            .unwrap();
        assert_eq!(
            (old.cluster, old.table),
            (CLUSTER, model(5, last).await),
            "entry {damaged}"
        );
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
    let read = async || {
        let scratch = tempfile::tempdir().unwrap();
        let old = restore::read_without_log(path, scratch.path(), None).await;
        old.map(|old| old.last.index)
    };
    assert!(matches!(
        read().await,
        Err(RestoreError::NoCheckpoint { .. })
    ));

    let mut node = place.start(0, 0).unwrap();
    let mut log = Log::new(5);
    node.apply(log.take(100)).await;
    node.build_snapshot().await;
    assert_eq!(read().await.unwrap(), 100, "the snapshot");
    save(&node, path, CLUSTER);
    node.apply(log.take(100)).await;
    node.checkpointer.step().unwrap();
    assert_eq!(read().await.unwrap(), 200, "the checkpoint");
    fs::write(path.join("table.opening"), "").unwrap();
    assert_eq!(read().await.unwrap(), 100, "not a suspect checkpoint");
    DELETE(&place.the_snapshot());
    assert_eq!(read().await.unwrap(), 200, "unless it is the last copy");
    node.apply(log.take(100)).await;
    save(&node, path, [8; 16]);
    assert_eq!(
        read().await.unwrap(),
        200,
        "not the backup of another cluster"
    );
    save(&node, path, CLUSTER);
    assert_eq!(read().await.unwrap(), 300, "the rescued backup");

    let scratch = tempfile::tempdir().unwrap();
    let refused = restore::read(path, scratch.path(), None).await;
    assert!(matches!(refused, Err(RestoreError::LogMissing { .. })));
    fs::remove_dir(dir.log()).unwrap();
    assert_eq!(
        read().await.unwrap(),
        300,
        "without the directory of the log"
    );
}
