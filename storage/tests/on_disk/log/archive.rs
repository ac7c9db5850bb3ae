//! Reading segments without opening their log.

use std::path::PathBuf;

use evermind_storage::disk::{Disk, write_all_at};
use evermind_storage::log::archive::{LogEvent, read, segments};
use evermind_storage::testing::SimDisk;
use openraft::storage::RaftLogStorage;

use super::support::{append_synced, dir, entry, id, open};

fn indexes(disk: &SimDisk, paths: &[PathBuf]) -> Vec<u64> {
    let mut found = Vec::new();
    read(disk, paths, |said| {
        if let LogEvent::Entry(entry) = said {
            found.push(entry.log_id.index);
        }
    })
    .unwrap();
    found
}

/// Copies a segment, as an archiver would.
fn keep(disk: &SimDisk, path: &std::path::Path) -> PathBuf {
    let archive = PathBuf::from("/archive");
    disk.create_dir_all(&archive).unwrap();
    let kept = archive.join(path.file_name().unwrap());
    let file = disk.create(&kept).unwrap();
    write_all_at(&*file, &disk.contents(path), 0).unwrap();
    kept
}

#[tokio::test]
async fn purged_segments_are_read_together_with_current_ones() {
    let disk = SimDisk::default();
    let mut log = open(&disk).unwrap();
    for index in 0..200 {
        append_synced(&mut log, vec![entry(1, index, 100)]).await;
    }
    let before = segments(&disk, &dir()).unwrap();
    assert!(before.len() > 3, "the log rolled over: {before:?}");
    let kept: Vec<_> = before.iter().map(|path| keep(&disk, path)).collect();
    log.purge(id(1, 150)).await.unwrap();
    for index in 200..220 {
        append_synced(&mut log, vec![entry(1, index, 100)]).await;
    }
    let live = segments(&disk, &dir()).unwrap();
    assert!(live.len() < before.len(), "the oldest are gone");
    let both = [kept, live].concat();
    assert_eq!(indexes(&disk, &both), (0..220).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_log_in_use_is_read_and_stays_unchanged() {
    let disk = SimDisk::default();
    let mut log = open(&disk).unwrap();
    append_synced(&mut log, vec![entry(1, 0, 100), entry(1, 1, 100)]).await;
    log.truncate_after(Some(id(1, 0))).await.unwrap();
    append_synced(&mut log, vec![entry(2, 1, 100)]).await;
    let paths = segments(&disk, &dir()).unwrap();
    let before = disk.contents(&paths[0]);
    let mut said = Vec::new();
    let reach = read(&disk, &paths, |what| said.push(what)).unwrap();
    assert_eq!(reach.last, Some(id(2, 1).into()));
    assert_eq!(reach.stopped, None);
    assert!(said.contains(&LogEvent::Truncated(Some(id(1, 0).into()))));
    assert_eq!(disk.contents(&paths[0]), before);
}

#[tokio::test]
async fn a_missing_segment_is_reported() {
    let disk = SimDisk::default();
    let mut log = open(&disk).unwrap();
    for index in 0..200 {
        append_synced(&mut log, vec![entry(1, index, 100)]).await;
    }
    let mut paths = segments(&disk, &dir()).unwrap();
    paths.remove(1);
    assert!(read(&disk, &paths, |_| {}).is_err());
}
