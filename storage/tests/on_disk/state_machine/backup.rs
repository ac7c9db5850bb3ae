//! Backups, and the data directories that a restore writes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use evermind_lock::audit::{AuditEntry, AuditEvent};
use evermind_lock::names::AuditText;
use evermind_lock::table::{LockTable, Restoration};
use evermind_storage::data_dir::{DataDir, DataDirError};
use evermind_storage::disk::{Disk, RealDisk};
use evermind_storage::restore::{self, NewCluster, OldState, RestoreError};
use evermind_storage::state_machine::{BackupFile, BackupOrigin, SnapshotError, StateOpenError};
use evermind_storage::testing::{InlineExecutor, Op, SimDisk};

use super::support::{Log, Node, Place};

const NEW: NewCluster = NewCluster {
    id: [9; 16],
    disk: 77,
    restoration: Restoration {
        token_floor: 1_000_000,
        hold_off_ms: 30_000,
    },
};

async fn bytes(node: &Node, place: &Place) -> Vec<u8> {
    let origin = BackupOrigin {
        cluster: [7; 16],
        wall_ms: 1_790_000_000_000,
        version: "0.1.0".to_owned(),
    };
    let handle = node.machine.handle();
    let mut backup = handle.backup(origin, Arc::clone(&place.executor));
    let mut bytes = Vec::new();
    while let Some(chunk) = backup.next().await {
        bytes.extend_from_slice(&chunk);
    }
    bytes
}

fn write(place: &Place, bytes: &[u8]) -> PathBuf {
    let path = place.path.join("backup");
    std::fs::write(&path, bytes).unwrap();
    path
}

fn verify(path: &Path) -> Result<(), SnapshotError> {
    BackupFile::open(path)?.verify()
}

#[tokio::test]
async fn a_backup_has_the_table_as_it_was_when_it_began() {
    let place = Place::without_sled();
    let (mut node, mut log) = (place.start(0, 0).unwrap(), Log::new(31));
    node.apply(log.take(500)).await;
    // More than one chunk.
    let leases: Vec<_> = (0..5_000).map(|_| log.lease()).collect();
    node.apply(leases).await;
    let before = node.state();
    let path = write(&place, &bytes(&node, &place).await);
    node.apply(log.take(100)).await;
    let backup = BackupFile::open(&path).unwrap();
    let header = backup.header();
    assert_eq!(header.cluster, [7; 16]);
    assert_eq!(header.state.last_applied.unwrap().index, 5_500);
    assert_eq!(backup.load().unwrap().view(), before);
}

#[tokio::test]
async fn a_damaged_backup_is_refused() {
    let place = Place::without_sled();
    let mut node = place.start(0, 0).unwrap();
    node.apply(Log::new(32).take(30)).await;
    let whole = bytes(&node, &place).await;
    for bit in 0..8 * whole.len() {
        let mut flipped = whole.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        // In memory, because a file for each bit would take most of the time.
        let refused = BackupFile::from_bytes(flipped).and_then(|backup| backup.verify());
        assert!(
            matches!(refused, Err(SnapshotError::Damaged { .. })),
            "bit {bit}: {refused:?}"
        );
    }
    for len in (0..whole.len()).step_by(7) {
        assert!(
            verify(&write(&place, &whole[..len])).is_err(),
            "{len} bytes"
        );
    }
    let longer = [&whole[..], &[0]].concat();
    assert!(verify(&write(&place, &longer)).is_err());
    // A snapshot is not a valid backup.
    let snapshot = node.build_snapshot().await;
    assert!(verify(snapshot.path()).is_err());
    verify(&write(&place, &whole)).unwrap();
}

pub(super) fn event() -> AuditEvent {
    let text = || AuditText::new("restore").unwrap();
    AuditEvent {
        at_ms: 1,
        entry: AuditEntry {
            by: text(),
            address: text(),
            request: text(),
            action: text(),
            details: text(),
        },
        outcome: None,
    }
}

async fn old_state(entries: usize) -> OldState {
    let place = Place::without_sled();
    let mut node = place.start(0, 0).unwrap();
    node.apply(Log::new(33).take(entries)).await;
    let last = node.machine.handle().progress().last_applied.unwrap();
    OldState {
        cluster: [7; 16],
        last: last.into(),
        table: node.machine.handle().read(LockTable::view),
    }
}

#[tokio::test]
async fn a_restored_directory_is_that_of_a_member() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let node = restore::write(&path, old_state(300).await, NEW, event()).await;
    let node = node.unwrap();
    let opened = DataDir::open(&RealDisk, &path, 1, 1, None).unwrap();
    assert_eq!(opened.node(), node);
    assert_eq!(opened.enrolment().settled(), Some(NEW.id));
    assert_eq!((opened.disk_id(), opened.incarnation()), (NEW.disk, 1));
    assert!(!opened.is_fresh(), "a missing log would be noticed");
    drop(opened);

    let scratch = tempfile::tempdir().unwrap();
    let read = restore::read(&path, scratch.path(), None).await.unwrap();
    assert_eq!(read.last.index, 300);
    assert_eq!(read.table.next_fencing_token(), 1_000_000);
    assert_eq!(read.table.restored_node(), node + 1);

    let again = restore::write(&path, old_state(10).await, NEW, event()).await;
    assert!(
        matches!(
            again,
            Err(RestoreError::DataDir(DataDirError::NotEmpty { .. }))
        ),
        "{again:?}"
    );
}

#[tokio::test]
async fn the_loss_of_the_restored_snapshot_is_noticed_before_the_first_start() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let written = restore::write(&path, old_state(10).await, NEW, event());
    written.await.unwrap();
    for snapshot in path.join("snapshot").read_dir().unwrap() {
        std::fs::remove_file(snapshot.unwrap().path()).unwrap();
    }
    let read = restore::read(&path, dir.path(), None).await;
    assert!(
        matches!(
            read,
            Err(RestoreError::State(StateOpenError::StateVanished { .. }))
        ),
        "{read:?}"
    );
}

#[tokio::test]
async fn an_interrupted_restore_is_refused_until_the_directory_is_empty() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    DataDir::begin_restore(&RealDisk, path).unwrap();
    let started = DataDir::open(&RealDisk, path, 1, 1, None);
    let restored = restore::write(path, old_state(10).await, NEW, event()).await;
    for refused in [
        started.map(drop).unwrap_err(),
        match restored {
            Err(RestoreError::DataDir(error)) => error,
            other => panic!("{other:?}"),
        },
    ] {
        assert!(
            matches!(refused, DataDirError::UnfinishedRestore { .. }),
            "{refused:?}"
        );
        assert!(refused.hint().unwrap().contains("delete everything"));
    }
}

#[tokio::test]
async fn an_interrupted_restore_into_a_waiting_node_leaves_it_empty() {
    fn open(disk: &SimDisk) -> DataDir {
        DataDir::open(disk, "/data".as_ref(), 1, 1, None).unwrap()
    }
    /// Cuts the power of a copy. Returns `true` if the restore is complete, and `false` if undone.
    fn is_restored(disk: &SimDisk, seed: u64) -> bool {
        let disk = disk.fork().power_cut(seed);
        let dir = open(&disk);
        let is_member = dir.enrolment().settled() == Some(NEW.id);
        for sub in [dir.log(), dir.snapshot()] {
            assert_eq!(!disk.list(&sub).unwrap().is_empty(), is_member, "{seed}");
        }
        is_member
    }
    let disk = SimDisk::default();
    let mut dir = open(&disk);
    let (watched, undone) = (disk.clone(), Arc::new(AtomicUsize::new(0)));
    let count = Arc::clone(&undone);
    disk.on_call(move |call| {
        if matches!(call.op, Op::Rename | Op::SyncDir) && !is_restored(&watched, call.number) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    });
    let (shared, executor) = (Arc::new(disk.clone()), Arc::new(InlineExecutor));
    let old = old_state(10).await;
    let written = restore::write_into(shared, executor, &mut dir, old, NEW, event());
    written.await.unwrap();
    assert!(is_restored(&disk, 0) && !dir.is_fresh());
    assert!(undone.load(Ordering::Relaxed) > 5);
}

#[tokio::test]
async fn a_directory_without_a_cluster_has_nothing_to_recover() {
    let dir = tempfile::tempdir().unwrap();
    let refused = restore::read(dir.path(), dir.path(), None).await;
    assert!(matches!(refused, Err(RestoreError::NoData { .. })));
    let left = std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(left, 0, "the directory was changed");
}
