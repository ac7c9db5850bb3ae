//! Restoring the state machine from all kinds of directories.

use std::path::Path;
use std::sync::Arc;

use evermind_storage::disk::RealDisk;
use evermind_storage::state_machine::{
    CheckpointStep, SledTables, StateOpenError, TableEngine, TableStore,
};

use super::full_disk::ScarceDisk;
use super::support::{Log, Node, Place, model};

/// Creates a snapshot at 300 and a checkpoint at 500, of a log with 600 entries that was purged up
/// to 250.
async fn lived_in() -> Place {
    let place = Place::real();
    let mut log = Log::new(9);
    let mut node = place.start(0, 0).unwrap();
    node.apply(log.take(300)).await;
    node.build_snapshot().await;
    node.apply(log.take(200)).await;
    assert!(matches!(
        node.checkpointer.step().unwrap(),
        CheckpointStep::Written { .. }
    ));
    node.apply(log.take(100)).await;
    place
}

/// Opens the checkpoint of a stopped node, to change it.
fn kept_table(place: &Place) -> Box<dyn TableStore> {
    SledTables.open(&place.table()).unwrap()
}

/// Applies the rest of the log, as openraft does at a start.
async fn catch_up(node: &mut Node) {
    let applied = usize::try_from(node.applied().await).unwrap();
    node.apply(Log::new(9).take(600).split_off(applied)).await;
}

async fn check_rebuilt_from_the_snapshot(place: &Place) {
    let mut node = place.start(600, 250).unwrap();
    assert_eq!(node.applied().await, 300, "the snapshot was used");
    catch_up(&mut node).await;
    let expected = model(9, 600).await;
    assert_eq!(node.state(), expected);
    // The new checkpoint is complete, and the next start uses it.
    let step = node.checkpointer.step().unwrap();
    assert!(
        matches!(step, CheckpointStep::Written { whole: true, .. }),
        "{step:?}"
    );
    drop(node);
    let mut node = place.start(600, 250).unwrap();
    assert_eq!(node.applied().await, 600);
    assert_eq!(node.state(), expected);
}

#[tokio::test]
async fn the_newer_of_checkpoint_and_snapshot_is_used() {
    let place = lived_in().await;
    let mut node = place.start(600, 250).unwrap();
    assert_eq!(node.applied().await, 500);
    catch_up(&mut node).await;
    node.build_snapshot().await;
    drop(node);
    let mut node = place.start(600, 250).unwrap();
    assert_eq!(node.applied().await, 600);
    assert_eq!(node.state(), model(9, 600).await);
}

#[tokio::test]
async fn a_deleted_table_is_rebuilt() {
    let place = lived_in().await;
    std::fs::remove_dir_all(place.table()).unwrap();
    check_rebuilt_from_the_snapshot(&place).await;
}

/// In a release build, sled's panic aborts the process and the next start finds the marker. In
/// tests the panic unwinds, and leaves the same marker.
#[tokio::test]
async fn a_table_full_of_garbage_is_rebuilt() {
    let place = lived_in().await;
    fill_with_garbage(&place.table());
    let first = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        place.start(600, 250).map(drop)
    }));
    match first {
        Ok(opened) => opened.unwrap(),
        Err(_) => assert!(place.path.join("table.opening").exists()),
    }
    check_rebuilt_from_the_snapshot(&place).await;
    assert!(place.path.join("table.broken-1").exists());
}

#[tokio::test]
async fn a_checkpoint_that_is_the_last_copy_stays_in_place() {
    let place = lived_in().await;
    std::fs::remove_dir_all(place.snapshot()).unwrap();
    // A kill during the previous start has left the marker.
    std::fs::write(place.path.join("table.opening"), b"").unwrap();
    assert_eq!(place.start(600, 250).unwrap().applied().await, 500);
    assert!(place.snapshot().is_dir());

    let mut table = kept_table(&place);
    let (key, _) = table.scan().last().unwrap().unwrap();
    table.set(key, None).unwrap();
    table.flush().unwrap();
    drop(table);
    let refused = place.start(600, 250).map(drop);
    assert!(
        matches!(refused, Err(StateOpenError::LastCopyDamaged { .. })),
        "{refused:?}"
    );
    assert!(!place.path.join("table.broken-1").exists());
}

#[tokio::test]
async fn a_full_disk_costs_the_checkpoint_only_if_the_snapshot_and_the_log_cover_it() {
    // The end of the log, whether the snapshot is lost, and the state that the start loads.
    for (last, loses_snapshot, loaded) in [
        (600, false, Some(300)),
        (600, true, Some(500)),
        (400, false, None),
    ] {
        let mut place = lived_in().await;
        if loses_snapshot {
            std::fs::write(place.the_snapshot(), "").unwrap();
        }
        place.disk = Arc::new(ScarceDisk::FULL);
        let started = place.start(last, 250).ok();
        let applied = started.and_then(|node| node.machine.handle().progress().last_applied);
        assert_eq!(applied.map(|id| id.index), loaded);
        place.disk = Arc::new(RealDisk);
        let kept = if loaded == Some(300) { 300 } else { 500 };
        assert_eq!(place.start(600, 250).unwrap().applied().await, kept);
    }
}

fn fill_with_garbage(dir: &Path) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_file() {
            let len = std::fs::metadata(&path).unwrap().len();
            let len = usize::try_from(len).unwrap().max(64);
            std::fs::write(&path, vec![0xa5; len]).unwrap();
        }
    }
}

#[tokio::test]
async fn a_table_with_an_opening_marker_is_set_aside_unopened() {
    let place = lived_in().await;
    std::fs::write(place.path.join("table.opening"), b"").unwrap();
    check_rebuilt_from_the_snapshot(&place).await;
    assert!(place.path.join("table.broken-1").exists());
    assert!(!place.path.join("table.opening").exists());
    // Only the two newest directories are kept.
    for _ in 0..3 {
        std::fs::write(place.path.join("table.opening"), b"").unwrap();
        place.start(600, 250).unwrap();
    }
    let mut names = place.disk.list(&place.path).unwrap();
    names.retain(|name| name.starts_with("table."));
    assert_eq!(names, ["table.broken-3", "table.broken-4"]);
}

#[tokio::test]
async fn the_digest_detects_a_changed_record() {
    let place = lived_in().await;
    let db = sled::open(place.table()).unwrap();
    let (key, value) = db.iter().last().unwrap().unwrap();
    let mut value = value.to_vec();
    *value.last_mut().unwrap() ^= 1;
    db.insert(key, value).unwrap();
    drop(db);
    check_rebuilt_from_the_snapshot(&place).await;
}

#[tokio::test]
async fn the_digest_detects_a_lost_record() {
    let place = lived_in().await;
    let db = sled::open(place.table()).unwrap();
    db.pop_max().unwrap().unwrap();
    drop(db);
    check_rebuilt_from_the_snapshot(&place).await;
}

#[tokio::test]
async fn a_checkpoint_beyond_the_log_is_refused_every_time() {
    let place = lived_in().await;
    for _ in 0..2 {
        let refused = place.start(450, 250).map(drop).unwrap_err();
        assert!(
            matches!(&refused, StateOpenError::LogVanished { path, .. } if *path == place.table())
        );
        assert!(refused.to_string().contains("500"), "{refused}");
        assert!(refused.hint().is_some());
    }
    let refused = place.start(0, 0).map(drop).unwrap_err();
    assert!(matches!(refused, StateOpenError::LogVanished { .. }));
}

#[tokio::test]
async fn a_built_snapshot_beyond_the_log_is_refused_even_when_damaged() {
    let place = lived_in().await;
    std::fs::remove_dir_all(place.table()).unwrap();
    let path = place.the_snapshot();
    let refused = place.start(299, 250).map(drop).unwrap_err();
    assert!(matches!(&refused, StateOpenError::LogVanished { path: at, .. } if *at == path));
    std::fs::write(&path, b"rot").unwrap();
    for _ in 0..2 {
        let refused = place.start(299, 0).map(drop).unwrap_err();
        assert!(matches!(&refused, StateOpenError::LogVanished { path: at, .. } if *at == path));
    }
}

#[tokio::test]
async fn a_state_that_does_not_reach_the_log_is_refused() {
    let place = lived_in().await;
    std::fs::remove_dir_all(place.table()).unwrap();
    let refused = place.start(600, 301).map(drop).unwrap_err();
    assert!(matches!(refused, StateOpenError::StateVanished { .. }));
    place.start(600, 300).unwrap();
    std::fs::remove_file(place.the_snapshot()).unwrap();
    let refused = place.start(600, 1).map(drop).unwrap_err();
    assert!(refused.hint().is_some(), "{refused}");
    // The complete log can replace any state.
    let mut node = place.start(600, 0).unwrap();
    assert_eq!(node.applied().await, 0);
}

/// The checkpoint of a table from a leader may be ahead of a log that was not purged yet. The
/// installed snapshot proves that this is correct.
#[tokio::test]
async fn an_installed_snapshot_justifies_a_checkpoint_beyond_the_log() {
    let leader = lived_in().await;
    let mut leader = leader.start(600, 250).unwrap();
    let snapshot = leader.build_snapshot().await;
    let upto = snapshot.snapshot_meta().last_log_id.unwrap().index;

    let place = Place::real();
    let mut node = place.start(0, 0).unwrap();
    node.apply(Log::new(9).take(100)).await;
    super::snapshot::install(&mut node, &snapshot).await;
    // Durable although this log has only 100 entries.
    let step = node.checkpointer.step().unwrap();
    assert!(
        matches!(step, CheckpointStep::Written { whole: true, .. }),
        "{step:?}"
    );
    drop(node);
    let mut node = place.start(100, 0).unwrap();
    assert_eq!(node.applied().await, upto);
    assert_eq!(node.state(), leader.state());
}

/// An interrupted rewrite leaves a checkpoint that is marked as unfinished.
#[tokio::test]
async fn an_unfinished_rewrite_of_the_table_is_not_used() {
    let place = lived_in().await;
    let mut store = kept_table(&place);
    let mut batch = evermind_storage::state_machine::WriteBatch::default();
    batch.delete(b"\0checkpoint".to_vec());
    store.apply(batch).unwrap();
    drop(store);
    check_rebuilt_from_the_snapshot(&place).await;
    assert_eq!(Arc::strong_count(&place.tables), 1);
}

/// Many changes are not written atomically. A crash in between leaves records of two states.
#[tokio::test]
async fn a_table_between_two_states_is_not_used_but_still_proves_the_length_of_the_log() {
    let place = lived_in().await;
    let mut store = kept_table(&place);
    let covered = store.get(b"\0checkpoint").unwrap();
    assert!(covered.is_some());
    store.set(b"\0unfinished".to_vec(), covered).unwrap();
    store.set(b"\0checkpoint".to_vec(), None).unwrap();
    let (key, _) = store.scan().last().unwrap().unwrap();
    store.set(key, Some(b"of a later state".to_vec())).unwrap();
    drop(store);
    // The checkpoint had reached 500, so a log that ends before that has lost entries.
    let refused = place.start(450, 250).map(drop).unwrap_err();
    assert!(
        matches!(refused, StateOpenError::LogVanished { .. }),
        "{refused}"
    );
    check_rebuilt_from_the_snapshot(&place).await;
}

/// A checkpoint that another process has open is intact: it is neither used nor set aside.
#[tokio::test]
async fn a_table_in_use_is_refused_and_stays_unchanged() {
    let place = lived_in().await;
    let node = place.start(600, 250).unwrap();
    let refused = place.start(600, 250).map(drop).unwrap_err();
    assert!(matches!(refused, StateOpenError::Table { .. }), "{refused}");
    drop(node);
    let mut node = place.start(600, 250).unwrap();
    assert_eq!(node.applied().await, 500);
}
