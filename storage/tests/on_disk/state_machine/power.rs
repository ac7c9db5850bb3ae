//! A power cut or an I/O error at every single disk call: the next start finds a complete state
//! with everything that was acknowledged.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::table::TableView;
use evermind_storage::data_dir::DataDir;
use evermind_storage::state_machine::CheckpointStep;
use evermind_storage::testing::{Fault, SimDisk};
use openraft::RaftSnapshotBuilder;
use openraft::storage::RaftStateMachine;

use super::snapshot::{bytes, receive};
use super::support::{Log, Place, model};

const FAULTS: [Fault; 4] = [Fault::PowerOff, Fault::Io, Fault::Full, Fault::Short];
const SEEDS: u64 = 6;

/// Returns the possible disk contents after a fault: after a process crash, or a power cut.
fn aftermaths(disk: &SimDisk) -> Vec<SimDisk> {
    let mut disks = vec![disk.fork().kill()];
    disks.extend((0..SEEDS).map(|seed| disk.fork().power_cut(seed)));
    disks
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_built_completely_or_not_at_all() {
    let models = [model(21, 50).await, model(21, 100).await];
    for fault in FAULTS {
        for call in 0.. {
            let disk = SimDisk::default();
            let place = Place::on(disk.clone());
            place.make();
            let mut log = Log::new(21);
            let mut node = place.start(0, 0).unwrap();
            node.apply(log.take(50)).await;
            node.build_snapshot().await;
            node.apply(log.take(50)).await;
            let at = disk.calls() + call;
            disk.fail_at(at, fault);
            let mut builder = node.machine.get_snapshot_builder().await;
            let built = tokio::select! {
                built = builder.build_snapshot() => built,
                never = make_room_when_full(&disk) => match never {},
            };
            assert!(built.is_ok() || fault != Fault::Full, "at {call}");
            if disk.calls() <= at {
                assert!(built.is_ok());
                assert!(call > 5, "the fault came {call} times");
                break;
            }
            for after in aftermaths(&disk) {
                let found = found(&after, 100, 50, &models);
                assert!(found >= usize::from(built.is_ok()), "{fault:?} at {call}");
            }
        }
    }
}

async fn make_room_when_full(disk: &SimDisk) -> Infallible {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if disk.faults_hit() > 0 {
            disk.make_room();
        }
    }
}

/// Starts a node on the surviving data, and returns the index of the matching model.
fn found(disk: &SimDisk, last: u64, purged: u64, models: &[TableView]) -> usize {
    let place = Place::on(disk.clone());
    let node = place.start(last, purged).unwrap();
    let state = node.state();
    // The state must survive another power cut.
    let again = Place::on(disk.fork().power_cut(1)).start(last, purged);
    assert_eq!(again.unwrap().state(), state);
    let names = place.snapshots();
    assert!(names.len() <= 1, "{names:?}");
    models.iter().position(|model| *model == state).unwrap()
}

#[tokio::test]
async fn a_snapshot_is_installed_completely_or_not_at_all() {
    let leader = Place::without_sled();
    let mut node = leader.start(0, 0).unwrap();
    let empty = node.state();
    node.apply(Log::new(22).take(100)).await;
    let sent = bytes(&node.build_snapshot().await).await;
    let models = [empty, node.state()];
    for fault in FAULTS {
        for call in 0.. {
            let disk = SimDisk::default();
            let mut place = Place::on(disk.clone());
            place.make();
            let mut node = place.start(0, 0).unwrap();
            node.apply(Log::new(22).take(10)).await;
            let at = disk.calls() + call;
            disk.fail_at(at, fault);
            let installed = match node.machine.snapshots().receive().await {
                Ok(mut receiver) => match receiver.push(sent.clone().into()).await {
                    Ok(()) => match receiver.finish().await {
                        Ok(file) => {
                            let meta = file.snapshot_meta();
                            node.machine.install_snapshot(&meta, file).await.is_ok()
                        }
                        Err(_) => false,
                    },
                    Err(_) => false,
                },
                Err(_) => false,
            };
            if disk.calls() <= at {
                assert!(installed);
                assert!(call > 5, "the fault came {call} times");
                break;
            }
            // The checkpoint of an installed state never covers more than the disk has.
            let checkpoint = node.checkpointer.step().unwrap();
            assert!(matches!(checkpoint, CheckpointStep::Written { .. }));
            for after in aftermaths(&disk) {
                let found = found(&after, 10, 0, &models);
                assert!(found >= usize::from(installed), "{fault:?} at {call}");
                if installed {
                    place.disk = Arc::new(after);
                    assert_eq!(place.start(10, 0).unwrap().state(), models[1]);
                }
            }
        }
    }
}

/// The negative control: on a disk that only claims to sync, the same test detects the loss.
#[tokio::test]
async fn a_disk_that_ignores_syncs_is_detected() {
    let mut lost = 0;
    for seed in 0..20 {
        let disk = SimDisk::default();
        let place = Place::on(disk.clone());
        place.make();
        let mut node = place.start(0, 0).unwrap();
        node.apply(Log::new(23).take(100)).await;
        disk.lie_about_syncs();
        node.build_snapshot().await;
        let after = Place::on(disk.fork().power_cut(seed));
        let mut node = after.start(100, 0).unwrap();
        lost += usize::from(node.applied().await == 0);
    }
    assert!(lost > 10, "lost {lost} of 20");
}

/// A receiver accepts the same bytes in pieces of any size.
#[tokio::test]
async fn a_snapshot_arrives_on_a_simulated_disk() {
    let disk = SimDisk::default();
    let place = Place::on(disk);
    place.make();
    let mut node = place.start(0, 0).unwrap();
    node.apply(Log::new(24).take(20)).await;
    let sent = bytes(&node.build_snapshot().await).await;
    assert!(receive(&node, &sent).await.is_ok());
}

#[test]
fn a_data_directory_keeps_its_tenant_and_counts_every_start() {
    let path = Path::new("/data/node-1");
    let open = |disk: &SimDisk, id| DataDir::open(disk, path, id, 1, None);
    for fault in FAULTS {
        for starts_before in 0..2 {
            for call in 0.. {
                let disk = SimDisk::default();
                for _ in 0..starts_before {
                    open(&disk, 42).unwrap();
                }
                let at = disk.calls() + call;
                disk.fail_at(at, fault);
                let opened = open(&disk, 42);
                if disk.calls() <= at {
                    assert!(call > 3, "the fault came {call} times");
                    break;
                }
                for after in aftermaths(&disk) {
                    let next = open(&after, 43).unwrap();
                    let known = starts_before == 1 || opened.is_ok();
                    assert!(next.disk_id() == 42 || !known, "{fault:?} at {call}");
                    let incarnations = starts_before + u64::from(opened.is_ok());
                    assert!(next.incarnation() > incarnations, "{fault:?} at {call}");
                    // The result must survive another power cut.
                    let id = next.disk_id();
                    let again = open(&after.fork().power_cut(3), 44).unwrap();
                    assert_eq!(again.disk_id(), id);
                    assert!(again.incarnation() > next.incarnation());
                }
            }
        }
    }
}
