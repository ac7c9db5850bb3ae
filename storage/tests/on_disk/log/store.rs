//! The behaviour of an intact log.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::disk::RealDisk;
use evermind_storage::log::{LogOptions, LogStore};
use evermind_storage::testing::{InlineExecutor, Op, SimDisk};
use evermind_storage::types::Vote;
use futures_util::{FutureExt, StreamExt};
use openraft::storage::{RaftLogReader, RaftLogStorage};

use super::support::{
    append, append_synced, dir, entries, entry, id, open, open_with, run, segments, small,
};

/// Counts the calls of one kind from now on.
fn count(disk: &SimDisk, op: Op) -> Arc<AtomicU64> {
    let count = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&count);
    disk.on_call(move |call| {
        if call.op == op && call.path.extension().is_some_and(|suffix| suffix == "wal") {
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    count
}

async fn filled(disk: &SimDisk, entries: u64) -> LogStore {
    let mut log = open(disk).unwrap();
    for index in 0..entries {
        append_synced(&mut log, vec![entry(1, index, 700)]).await;
    }
    log
}

#[tokio::test]
async fn queued_appends_share_one_write_and_one_sync() {
    let disk = SimDisk::default();
    let options = LogOptions {
        segment_bytes: 256 << 10,
        ..LogOptions::default()
    };
    let mut log = open_with(&disk, options).unwrap();
    tokio::task::yield_now().await;
    let (syncs, calls) = (count(&disk, Op::SyncData), disk.calls());
    let mut waiting = Vec::new();
    for index in 0..100 {
        waiting.push(append(&mut log, vec![entry(1, index, 50)]).await.unwrap());
    }
    for ack in waiting {
        ack.await.unwrap().unwrap();
    }
    assert_eq!(syncs.load(Ordering::Relaxed), 1);
    assert_eq!(disk.calls() - calls, 2, "a write and a sync");
}

#[tokio::test]
async fn the_commit_point_is_written_only_with_the_next_batch() {
    let disk = SimDisk::default();
    let mut log = filled(&disk, 3).await;
    let calls = disk.calls();
    log.save_committed(Some(id(1, 1))).await.unwrap();
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    assert_eq!(disk.calls(), calls);
    assert_eq!(log.read_committed().await.unwrap(), Some(id(1, 1)));
    append_synced(&mut log, vec![entry(1, 3, 0)]).await;
    let mut log = open(&disk.power_cut(1)).unwrap();
    assert_eq!(log.read_committed().await.unwrap(), Some(id(1, 1)));
}

#[tokio::test]
async fn a_purge_deletes_whole_segments_and_survives_a_restart() {
    let disk = SimDisk::default();
    let mut log = filled(&disk, 60).await;
    let (before, bytes) = (segments(&disk), log.bytes_on_disk());
    log.purge(id(1, 40)).await.unwrap();
    append_synced(&mut log, vec![entry(1, 60, 0)]).await;
    log.shutdown().await;
    let after = segments(&disk);
    assert!(after.len() < before.len() && before.ends_with(&after));
    assert!(log.bytes_on_disk() < bytes);

    let mut log = open(&disk.power_cut(3)).unwrap();
    assert_eq!(log.recovered().purged, Some(id(1, 40)));
    let kept = entries(&mut log).await.unwrap();
    assert_eq!(kept.first().unwrap().log_id, id(1, 41));
    assert_eq!(kept.last().unwrap().log_id, id(1, 60));
}

#[tokio::test]
async fn after_a_purge_past_the_end_the_log_is_empty_and_continues_there() {
    let disk = SimDisk::default();
    let mut log = filled(&disk, 20).await;
    log.purge(id(3, 99)).await.unwrap();
    let ack = append(&mut log, vec![entry(3, 50, 0)]).await;
    assert_eq!(ack.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    append_synced(&mut log, vec![entry(3, 100, 0)]).await;
    log.shutdown().await;
    assert_eq!(segments(&disk).len(), 1);
    let mut log = open(&disk.kill()).unwrap();
    assert_eq!(log.recovered().last, Some(id(3, 100)));
    assert_eq!(entries(&mut log).await.unwrap(), [entry(3, 100, 0)]);
}

#[tokio::test]
async fn a_truncation_is_on_disk_when_it_returns_even_across_segments() {
    for after in [None, Some(0), Some(5), Some(38)] {
        let disk = SimDisk::default();
        let mut log = filled(&disk, 40).await;
        log.truncate_after(after.map(|index| id(1, index)))
            .await
            .unwrap();
        let mut log = open(&disk.power_cut(5)).unwrap();
        let next = after.map_or(0, |index| index + 1);
        assert_eq!(log.recovered().last, after.map(|index| id(1, index)));
        append_synced(&mut log, vec![entry(2, next, 0)]).await;

        let mut log = open(&disk.power_cut(6).kill()).unwrap();
        let kept = entries(&mut log).await.unwrap();
        assert_eq!(kept.len() as u64, next + 1);
        assert_eq!(kept.last().unwrap().log_id, id(2, next));
    }
}

#[tokio::test]
async fn only_the_victory_of_the_stored_candidate_waits_for_the_next_entry() {
    for winner in [2, 3] {
        let disk = SimDisk::default();
        let stored = async || {
            let mut log = open(&disk.fork().power_cut(1)).unwrap();
            log.get_log_reader()
                .await
                .read_vote()
                .await
                .unwrap()
                .unwrap()
        };
        let granted = Vote::new(1, 2);
        let won = Vote::new_committed(1, winner);
        let mut log = open(&disk).unwrap();
        log.save_vote(&granted).await.unwrap();
        log.save_vote(&won).await.unwrap();
        assert_eq!(
            log.get_log_reader().await.read_vote().await.unwrap(),
            Some(won)
        );
        assert_eq!(stored().await, if winner == 2 { granted } else { won });
        append_synced(&mut log, vec![entry(1, 0, 10)]).await;
        assert_eq!(stored().await, won);
    }
}

#[tokio::test]
async fn a_vote_is_on_disk_when_it_returns() {
    let mut disk = SimDisk::default();
    for term in 1..20 {
        let mut log = open(&disk).unwrap();
        log.save_vote(&Vote::new_committed(term, 2)).await.unwrap();
        disk = disk.power_cut(term);
        let mut reader = open(&disk).unwrap().get_log_reader().await;
        let vote = reader.read_vote().await.unwrap();
        assert_eq!(vote, Some(Vote::new_committed(term, 2)));
        disk = disk.kill();
    }
}

#[tokio::test]
async fn old_entries_are_read_from_disk_in_bounded_steps() {
    let disk = SimDisk::default();
    let options = LogOptions {
        segment_bytes: 1 << 20,
        ..small()
    };
    let mut log = open_with(&disk, options).unwrap();
    let all: Vec<_> = (0..1500).map(|index| entry(1, index, 2900)).collect();
    for batch in all.chunks(100) {
        append_synced(&mut log, batch.to_vec()).await;
    }
    log.shutdown().await;
    let mut log = open_with(&disk.kill(), options).unwrap();
    let mut reader = log.get_log_reader().await;
    let limited = reader.limited_get_log_entries(0, 1500).await.unwrap();
    assert!(limited.len() < 1500 && limited == all[..limited.len()]);
    let stream = reader.entries_stream(0..1500).await;
    let read: Vec<_> = stream.map(Result::unwrap).collect().await;
    assert_eq!(read, all);
    assert_eq!(entries(&mut log).await.unwrap(), all);
}

/// A reader that had to ask again for the cached entries would find the first of them evicted, and
/// would never catch up with a log that grows during each read.
#[tokio::test]
async fn a_read_from_disk_continues_in_the_cache() {
    let mut log = open(&SimDisk::default()).unwrap();
    let all: Vec<_> = (0..20).map(|index| entry(1, index, 40)).collect();
    for entry in &all {
        append_synced(&mut log, vec![entry.clone()]).await;
    }
    let mut reader = log.get_log_reader().await;
    let is_cached = |index| {
        let mut reader = reader.clone();
        let read = reader.try_get_log_entries(index..=index);
        read.now_or_never().is_some()
    };
    assert!(!is_cached(0) && is_cached(19));
    assert_eq!(reader.limited_get_log_entries(0, 20).await.unwrap(), all);
}

#[tokio::test]
async fn last_synced_follows_the_disk_and_not_the_queue() {
    let disk = SimDisk::default();
    let mut log = filled(&disk, 1).await;
    let mut watch = log.watch_synced();
    watch.mark_unchanged();
    let ack = append(&mut log, vec![entry(1, 1, 0)]).await.unwrap();
    assert_eq!(
        log.get_log_state().await.unwrap().last_log_id,
        Some(id(1, 1))
    );
    assert_eq!(log.last_synced(), Some(id(1, 0)));
    ack.await.unwrap().unwrap();
    assert!(watch.has_changed().unwrap());
    assert_eq!(log.last_synced(), Some(id(1, 1)));
    drop(log);
    assert_eq!(open(&disk.kill()).unwrap().last_synced(), Some(id(1, 1)));
}

#[tokio::test]
async fn bytes_since_counts_the_frames_above_an_index() {
    let disk = SimDisk::default();
    let log = filled(&disk, 30).await;
    assert_eq!(log.bytes_since(29), 0);
    // An entry of 700 bytes takes a frame of two sectors.
    assert_eq!(log.bytes_since(28), 1024);
    let counted = (0..30)
        .map(|index| log.bytes_since(index))
        .collect::<Vec<_>>();
    assert!(counted.is_sorted_by(|a, b| a > b));
    drop(log);
    let log = open(&disk.kill()).unwrap();
    assert_eq!(
        (0..30).map(|i| log.bytes_since(i)).collect::<Vec<_>>(),
        counted
    );
}

#[tokio::test]
async fn an_invalid_append_is_refused_and_changes_nothing() {
    let disk = SimDisk::default();
    let mut log = filled(&disk, 2).await;
    for wrong in [entry(1, 3, 0), entry(1, 1, 0), entry(1, 2, 4000)] {
        let batch = vec![wrong];
        let error = append(&mut log, batch).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
    }
    append_synced(&mut log, vec![entry(1, 2, 0)]).await;
    assert!(log.failed().now_or_never().is_none());
}

#[tokio::test]
async fn after_shutdown_everything_is_on_disk_and_writes_fail() {
    let disk = SimDisk::default();
    let mut log = filled(&disk, 2).await;
    let ack = append(&mut log, vec![entry(1, 2, 0)]).await.unwrap();
    log.shutdown().await;
    ack.await.unwrap().unwrap();
    assert!(append(&mut log, vec![entry(1, 3, 0)]).await.is_err());
    let mut log = open(&disk.power_cut(9)).unwrap();
    assert_eq!(entries(&mut log).await.unwrap().len(), 3);
}

#[tokio::test]
async fn segments_are_prepared_in_the_background() {
    let disk = SimDisk::default();
    let log = open(&disk).unwrap();
    tokio::task::yield_now().await;
    let late = Arc::new(AtomicU64::new(0));
    let seen = Arc::clone(&late);
    disk.on_call(move |call| {
        if call.op == Op::Create && call.path == dir().join("fresh.tmp") {
            seen.fetch_add(1, Ordering::Relaxed);
        }
    });
    drop(log);
    let log = filled(&disk, 60).await;
    log.shutdown().await;
    assert!(segments(&disk).len() > 5);
    assert_eq!(late.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_deleted_or_emptied_spare_segment_is_made_again() {
    for is_deleted in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk);
        let mut log = LogStore::open(dir.path(), disk, Arc::new(InlineExecutor), small()).unwrap();
        append_synced(&mut log, vec![entry(1, 0, 0)]).await;
        let spare = dir.path().join("spare.tmp");
        if is_deleted {
            std::fs::remove_file(spare).unwrap();
        } else {
            // A change within one tick of the file system's clock would keep the time.
            let emptied = std::fs::File::create(spare).unwrap();
            emptied.set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        for index in 1..60 {
            append_synced(&mut log, vec![entry(1, index, 0)]).await;
        }
        log.shutdown().await;
        let mut log = LogStore::open(
            dir.path(),
            Arc::new(RealDisk),
            Arc::new(InlineExecutor),
            small(),
        )
        .unwrap();
        assert_eq!(entries(&mut log).await.unwrap().len(), 60);
    }
}

/// With threads, as in production: a stalled disk delays the acknowledgement and nothing else.
#[test]
fn a_stalled_sync_delays_the_callback_and_not_the_append() {
    let disk = SimDisk::default();
    let open = || {
        LogStore::open(
            &dir(),
            Arc::new(disk.clone()),
            Arc::new(ThreadExecutor),
            small(),
        )
    };
    let mut log = open().unwrap();
    run(log.save_vote(&Vote::new(1, 1))).unwrap();
    let (stalled, is_stalled) = mpsc::channel();
    let (go_on, goes_on) = mpsc::channel::<()>();
    let goes_on = std::sync::Mutex::new(goes_on);
    disk.on_call(move |call| {
        let segment = call.path.extension().is_some_and(|suffix| suffix == "wal");
        if segment && call.op == Op::SyncData {
            stalled.send(()).unwrap();
            // An error means that the test has finished, which lifts the stall.
            let _ = goes_on.lock().unwrap().recv();
        }
    });
    run(async {
        let mut first = append(&mut log, vec![entry(1, 0, 0)]).await.unwrap();
        is_stalled.recv().unwrap();
        let second = append(&mut log, vec![entry(1, 1, 0)]).await.unwrap();
        assert_eq!(entries(&mut log).await.unwrap().len(), 2);
        assert!(first.try_recv().is_err());
        assert_eq!(log.last_synced(), None);
        drop(go_on);
        first.await.unwrap().unwrap();
        second.await.unwrap().unwrap();
        log.shutdown().await;
    });
}
