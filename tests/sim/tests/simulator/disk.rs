//! Tests of the simulated disk: latency, damage, lost writes, and the segment archive.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use evermind_sim::disk::{DATA_DIR, HostDisk, Pace, Part};
use evermind_sim::rng::Rng;
use evermind_storage::blocking::{BlockingExecutor as _, Signal};
use evermind_storage::disk::{Disk as _, DiskFile, write_all_at};
use tokio::time::{Instant, sleep};

/// The unit in which a disk writes atomically.
const SECTOR_BYTES: usize = 512;

fn in_log(name: &str) -> PathBuf {
    Path::new(DATA_DIR).join("wal").join(name)
}

/// A disk with an empty log folder, which is synced and survives every fault.
fn disk(seed: u64) -> HostDisk {
    let disk = HostDisk::new(Rng::new(seed));
    let now = disk.now();
    let log = Path::new(DATA_DIR).join("wal");
    now.create_dir_all(&log).unwrap();
    for dir in log.ancestors() {
        now.sync_dir(dir).unwrap();
    }
    disk
}

fn write(disk: &HostDisk, name: &str, bytes: &[u8]) -> Arc<dyn DiskFile> {
    let file = disk.now().create(&in_log(name)).unwrap();
    write_all_at(&*file, bytes, 0).unwrap();
    file
}

fn sync(disk: &HostDisk, file: &dyn DiskFile) {
    file.sync_data().unwrap();
    disk.now()
        .sync_dir(&Path::new(DATA_DIR).join("wal"))
        .unwrap();
}

fn paced(pace: Pace) -> HostDisk {
    let disk = disk(1);
    disk.set_pace(|now| *now = pace);
    disk
}

async fn took(disk: &HostDisk) -> Duration {
    let began = Instant::now();
    let (done, wait) = tokio::sync::oneshot::channel();
    disk.spawn("job", Box::new(move || done.send(began.elapsed()).unwrap()));
    wait.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_job_takes_the_time_of_the_pace() {
    let quick = Pace {
        slow_ms: 3,
        slow_per_mille: 0,
        stall_ms: 0,
    };
    assert_eq!(took(&paced(quick)).await, Duration::ZERO);
    let stalled = Pace {
        stall_ms: 2_000,
        ..quick
    };
    assert_eq!(took(&paced(stalled)).await, Duration::from_secs(2));
    let slow = paced(Pace {
        slow_per_mille: 1_000,
        ..quick
    });
    let mut seen = Vec::new();
    for _ in 0..100 {
        seen.push(took(&slow).await.as_millis());
    }
    seen.sort_unstable();
    seen.dedup();
    assert_eq!(seen, [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_step_runs_at_each_signal_and_takes_disk_time_until_it_breaks() {
    let disk = paced(Pace {
        slow_ms: 1,
        slow_per_mille: 0,
        stall_ms: 300,
    });
    let signal = Arc::new(Signal::default());
    let began = Instant::now();
    let at_ms = Arc::new(Mutex::new(Vec::new()));
    let steps = Arc::clone(&at_ms);
    let step = move || {
        let mut steps = steps.lock().unwrap();
        steps.push(began.elapsed().as_millis());
        if steps.len() == 2 {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    disk.run_on_signal("step", Arc::clone(&signal), Box::new(step));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(*at_ms.lock().unwrap(), []);
    for _ in 0..3 {
        signal.notify();
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(*at_ms.lock().unwrap(), [1_300, 2_300]);
}

#[test]
fn damage_flips_one_bit_in_a_written_sector_of_the_newest_segment() {
    for seed in 0..50 {
        let disk = disk(seed);
        write(&disk, "00000001.wal", &[0xff; SECTOR_BYTES]);
        // Four sectors: written, one byte of a torn write, empty, written.
        let mut bytes = vec![0; 4 * SECTOR_BYTES];
        bytes[..SECTOR_BYTES].fill(0x55);
        bytes[SECTOR_BYTES + 9] = 1;
        bytes[3 * SECTOR_BYTES..].fill(0xaa);
        write(&disk, "00000002.wal", &bytes);
        write(&disk, "vote", &[0xff; SECTOR_BYTES]);

        let damage = disk.damage(Part::Log).unwrap();
        assert!(disk.has(&damage));
        let after = disk.now().contents(&in_log("00000002.wal"));
        assert_eq!(after.len(), bytes.len());
        let changed: Vec<usize> = (0..bytes.len())
            .filter(|at| after[*at] != bytes[*at])
            .collect();
        assert_eq!(changed.len(), 1, "seed {seed}");
        let at = changed[0];
        assert_eq!((after[at] ^ bytes[at]).count_ones(), 1, "seed {seed}");
        assert!(
            [0, 3].contains(&(at / SECTOR_BYTES)),
            "seed {seed}: at {at}"
        );
        let untouched = [0xff; SECTOR_BYTES];
        for other in ["00000001.wal", "vote"] {
            assert_eq!(
                disk.now().contents(&in_log(other)),
                untouched,
                "seed {seed}"
            );
        }
    }
}

#[test]
fn an_empty_disk_cannot_be_damaged() {
    let disk = disk(1);
    assert!(disk.damage(Part::Log).is_none());
    write(&disk, "vote", &[0xff; SECTOR_BYTES]);
    assert!(disk.damage(Part::Log).is_none());
    write(&disk, "00000001.wal", &[0; 4 * SECTOR_BYTES]);
    assert!(disk.damage(Part::Log).is_none());
}

#[test]
fn removed_segments_are_archived() {
    let disk = disk(1);
    let remove = |name: &str| disk.now().remove(&in_log(name)).unwrap();
    write(&disk, "00000001.wal", b"first");
    write(&disk, "00000002.wal", b"second");
    write(&disk, "vote", b"not a segment");
    assert!(disk.archive().is_empty());
    remove("00000001.wal");
    remove("vote");
    assert!(disk.now().remove(&in_log("00000009.wal")).is_err());
    let names: Vec<String> = disk.archive().into_keys().collect();
    assert_eq!(names, ["00000001.wal"]);
    // The archive survives a kill and a power cut.
    disk.killed();
    remove("00000002.wal");
    disk.power_cut();
    write(&disk, "00000003.wal", b"third");
    remove("00000003.wal");
    let archive = disk.archive();
    assert_eq!(archive["00000001.wal"], b"first");
    assert_eq!(archive["00000002.wal"], b"second");
    assert_eq!(archive["00000003.wal"], b"third");
}

#[test]
fn a_kill_loses_nothing_and_ends_every_handle() {
    let disk = disk(1);
    let file = write(&disk, "00000001.wal", b"not synced");
    disk.killed();
    assert_eq!(disk.now().contents(&in_log("00000001.wal")), b"not synced");
    assert!(write_all_at(&*file, b"too late", 0).is_err());
    assert_eq!(disk.now().contents(&in_log("00000001.wal")), b"not synced");
}

#[test]
fn a_power_cut_keeps_synced_data_and_some_unsynced_data() {
    let (mut kept, mut lost) = (0, 0);
    for seed in 0..64 {
        let disk = disk(seed);
        let file = write(&disk, "00000001.wal", &[1; SECTOR_BYTES]);
        sync(&disk, &*file);
        write_all_at(&*file, &[2; SECTOR_BYTES], SECTOR_BYTES as u64).unwrap();
        disk.power_cut();
        let bytes = disk.now().contents(&in_log("00000001.wal"));
        assert_eq!(bytes[..SECTOR_BYTES], [1; SECTOR_BYTES], "seed {seed}");
        if bytes[SECTOR_BYTES..] == [2; SECTOR_BYTES] {
            kept += 1;
        } else {
            lost += 1;
        }
    }
    assert!(kept > 0 && lost > 0, "{kept} kept, {lost} lost");
}

#[test]
fn a_power_cut_leaves_the_newest_checkpoint_an_older_one_or_none() {
    let dir = Path::new(DATA_DIR).join("table");
    let row = |value: &[u8]| vec![(b"lock".to_vec(), value.to_vec())];
    let mut left = Vec::new();
    for seed in 0..64 {
        let disk = disk(seed);
        disk.tables().restore(&dir, row(b"older"));
        disk.save_table();
        disk.tables().restore(&dir, row(b"newer"));
        disk.killed();
        assert_eq!(disk.tables().save(&dir), row(b"newer"), "a kill keeps it");
        disk.power_cut();
        left.push(disk.tables().save(&dir));
    }
    left.sort_unstable();
    left.dedup();
    assert_eq!(left, [vec![], row(b"newer"), row(b"older")]);
}

#[test]
fn a_replaced_disk_can_be_restored() {
    let empty = disk(2).copy();
    let disk = disk(1);
    let table = Path::new(DATA_DIR).join("table");
    let rows = vec![(b"lock".to_vec(), b"held".to_vec())];
    write(&disk, "00000001.wal", b"first");
    disk.tables().restore(&table, rows.clone());
    let own = disk.copy();
    disk.replace(empty);
    assert!(disk.now().files().is_empty());
    assert!(disk.tables().save(&table).is_empty());
    disk.restore(own);
    assert_eq!(disk.now().contents(&in_log("00000001.wal")), b"first");
    assert_eq!(disk.tables().save(&table), rows);
    disk.now().remove(&in_log("00000001.wal")).unwrap();
    assert_eq!(disk.archive()["00000001.wal"], b"first");
}

#[test]
fn damage_to_the_checkpoint_is_reported_until_the_row_is_replaced() {
    let disk = disk(1);
    let table = Path::new(DATA_DIR).join("table");
    assert!(disk.damage(Part::Table).is_none());
    disk.tables()
        .restore(&table, vec![(b"lock".to_vec(), b"held".to_vec())]);
    let damage = disk.damage(Part::Table).unwrap();
    assert!(disk.has(&damage));
    disk.tables().restore(&table, Vec::new());
    assert!(!disk.has(&damage));
}
