use std::ops::RangeInclusive;
use std::path::Path;

use evermind_advice::history::{Filter, Moment, Query};
use evermind_lock::claim::LockMode;
use evermind_lock::command::{Description, KeyId};
use evermind_lock::lock_event::{
    AcquireParams, EventDetails, Forced, JobOutcome, LockChange, LockUse, WaitEnd,
};
use evermind_lock::names::{Key, Metadata, OutcomeMessage, Owner, Reason, Resource, TenantId};
use evermind_storage::disk::Disk;
use evermind_storage::testing::{Fault, InlineExecutor, SimDisk};
use futures_util::FutureExt;

use super::recorder::RETRY_AFTER_CHECKPOINTS;
use super::*;

const PATH: &str = "/data/history";

fn disk() -> SimDisk {
    let disk = SimDisk::default();
    disk.create_dir_all(Path::new("/data")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk
}

fn point(log_index: u64) -> LogPoint {
    let at = Moment {
        cluster_ms: log_index,
        wall_ms: 1_000 * log_index,
    };
    LogPoint { log_index, at }
}

/// Starts a node of `cluster` whose checkpoint has the entries up to `applied`.
fn start(disk: &SimDisk, cluster: u8, applied: u64) -> Arc<LockHistory> {
    let file = HistoryFile::new(Arc::new(disk.clone()), Path::new("/data"), [cluster; 16]);
    let history = LockHistory::new(file, Arc::new(InlineExecutor), point(applied));
    history.flush(Saving::Buffered);
    Arc::new(history)
}

/// Applies entries of one fixed log. Each run of 9 entries has every kind of note.
fn apply(history: &LockHistory, entries: RangeInclusive<u64>) {
    let description = Description {
        owner: Owner::new("ann").ok(),
        metadata: Metadata::new(&format!(r#"{{"a":"{}"}}"#, "m".repeat(1_000))).ok(),
    };
    for index in entries {
        let run = 1 + index / 9;
        let change = match index % 9 {
            0 => LockChange::Queued(run),
            1 => LockChange::Granted(run, Some(run)),
            2 => LockChange::Used(LockUse::RefusedAtOnce),
            3 => LockChange::Downgraded(run),
            4 => LockChange::ReleaseDeferred(run),
            5 => LockChange::Expired(run),
            6 => LockChange::DelayEnded(run),
            7 => LockChange::WaitEnded(run, WaitEnd::LimitLowered),
            _ => LockChange::Granted(run << 32, None),
        };
        let event = LockEvent {
            resource: Resource {
                tenant: TenantId::new(if run % 9 == 0 { "a" } else { "b" }).unwrap(),
                key: Key::new(&format!("k{}", run * run % (1 + run % 4 * 3_001))).unwrap(),
            },
            change,
            at_ms: index,
            held_ms: Some(1),
            details: Some(Box::new(EventDetails::Client(
                description.clone(),
                LockMode::Exclusive,
            ))),
            asked: AcquireParams::default(),
            outcome: Some(JobOutcome {
                is_success: run % 3 == 0,
                message: OutcomeMessage::new("exit").ok(),
            }),
            api_key: None,
        };
        history.record(point(index), &[(index, event)]);
    }
}

fn contents(history: &LockHistory) -> Vec<u8> {
    history.persist();
    codec::encode(&*history.records)
}

fn undisturbed(upto: u64) -> Vec<u8> {
    let history = start(&disk(), 1, 0);
    apply(&history, 1..=upto);
    contents(&history)
}

#[test]
fn a_power_cut_at_any_call_loses_nothing() {
    let expected = undisturbed(60);
    for call in 0..60 {
        let disk = disk();
        disk.fail_at(disk.calls() + call, Fault::PowerOff);
        let history = start(&disk, 1, 0);
        let mut checkpoint = 0;
        for upto in (10..=60).step_by(10) {
            apply(&history, upto - 9..=upto - 5);
            history.flush(Saving::Buffered);
            apply(&history, upto - 4..=upto);
            history.persist();
            if !disk.is_off() {
                checkpoint = upto;
            }
        }
        let history = start(&disk.power_cut(call), 1, checkpoint);
        apply(&history, checkpoint + 1..=60);
        assert!(contents(&history) == expected, "call {call}");
    }
}

#[test]
fn a_failed_write_is_made_up_for() {
    let disk = disk();
    let history = start(&disk, 1, 0);
    disk.fail_at(disk.calls() + 1, Fault::Io);
    for index in 1..=1 + u64::from(RETRY_AFTER_CHECKPOINTS) {
        apply(&history, index..=index);
        history.persist();
    }
    assert_eq!(disk.faults_hit(), 1);
    assert!(contents(&start(&disk.kill(), 1, 11)) == undisturbed(11));
}

#[test]
fn a_full_disk_keeps_the_old_file_and_the_records_in_memory() {
    let disk = disk();
    let history = start(&disk, 1, 0);
    apply(&history, 1..=5);
    history.persist();
    disk.fail_at(disk.calls() + 3, Fault::Full);
    apply(&history, 6..=60);
    assert!(contents(&history) == undisturbed(60));
    assert_eq!(disk.files(), [Path::new(PATH)]);
    assert_eq!(start(&disk.kill(), 1, 60).records.coverage().missed, 55);
}

#[test]
fn damage_and_a_foreign_file_become_a_gap() {
    let disk = disk();
    let history = start(&disk, 1, 0);
    apply(&history, 1..=5);
    history.persist();
    assert_eq!(start(&disk.fork(), 2, 5).records.coverage().missed, 5);
    let intact = disk.contents(Path::new(PATH));
    for at in (0..100).chain([intact.len() - 1]) {
        let disk = disk.fork();
        let mut bytes = intact.clone();
        bytes[at] ^= 0x10;
        disk.set_contents(Path::new(PATH), bytes);
        let history = start(&disk, 1, 5);
        assert_eq!(history.records.coverage().missed, 5, "byte {at}");
        assert_eq!(history.readable().now_or_never(), None);
    }
}

#[tokio::test]
async fn a_copy_evicts_like_its_original() {
    let original = start(&disk(), 1, 0);
    for from in [0, 35_000] {
        apply(&original, from + 1..=from + 35_000);
        original.persist();
    }
    let copy = start(&disk(), 1, 69_000);
    let (pause, _) = copy.pause();
    apply(&copy, 69_001..=90_000);
    copy.persist();
    copy.install(original.image().await).await.unwrap();
    drop(pause);
    apply(&original, 70_001..=90_000);
    assert!(contents(&copy) == contents(&original));
}

#[tokio::test]
async fn the_jobs_survive_a_restart_and_a_copy_from_a_peer_without_them() {
    let prefixes = ["b:k".parse().unwrap()];
    let disk = disk();
    let history = start(&disk, 1, 0);
    history.monitor(&prefixes);
    for entries in [1..=30, 31..=60] {
        apply(&history, entries);
        history.persist();
    }
    let report = history.records.jobs(&prefixes).unwrap();
    assert!(!report.jobs.is_empty());
    assert!(contents(&start(&disk.kill(), 1, 60)) == codec::encode(&*history.records));

    let copy = start(&self::disk(), 1, 60);
    copy.monitor(&prefixes);
    copy.install(undisturbed(60)).await.unwrap();
    copy.persist();
    assert_eq!(copy.records.jobs(&prefixes), Some(report));
}

#[test]
fn a_stalled_recorder_costs_a_gap_and_no_memory() {
    let history = start(&disk(), 1, 0);
    apply(&history, 1..=80_000);
    history.persist();
    assert!((60_000..80_000).contains(&history.records.coverage().missed));
}

#[test]
fn the_metadata_of_a_multi_key_request_fills_the_queue_only_once() {
    let description = Description {
        owner: None,
        metadata: Metadata::new(&format!(r#"{{"a":"{}"}}"#, "m".repeat(1_000))).ok(),
    };
    let event = |key: u8| LockEvent {
        resource: Resource {
            tenant: TenantId::new("a").unwrap(),
            key: Key::new(&format!("k{key}")).unwrap(),
        },
        change: LockChange::Released(1),
        at_ms: 1,
        held_ms: None,
        details: Some(Box::new(EventDetails::Client(
            description.clone(),
            LockMode::Exclusive,
        ))),
        asked: AcquireParams::default(),
        outcome: None,
        api_key: None,
    };
    let events: Vec<_> = (0..64).map(|key| (1, event(key))).collect();
    let disk = disk();
    let history = start(&disk, 1, 0);
    for index in 1..=1_200 {
        history.record(point(index), &events);
    }
    history.persist();
    assert!(start(&disk.kill(), 1, 1_200).records.coverage().is_whole());
}

#[test]
fn the_layout_is_frozen() {
    let disk = disk();
    let history = start(&disk, 1, 0);
    for entries in [1..=40, 41..=50] {
        apply(&history, entries);
        history.persist();
    }
    let bytes = disk.contents(Path::new(PATH));
    let mix = |hash: u32, byte: &u8| hash.wrapping_mul(31).wrapping_add(u32::from(*byte));
    assert_eq!(
        (bytes.len(), bytes.iter().fold(0, mix)),
        (18_324, 1_605_498_432)
    );
}

#[test]
fn the_fields_of_cluster_version_6_survive_the_image_and_the_journal() {
    let forced = Forced {
        by: Owner::new("ops").unwrap(),
        reason: Reason::new("hotfix").ok(),
    };
    let resource = Resource {
        tenant: TenantId::new("a").unwrap(),
        key: Key::new("k").unwrap(),
    };
    let event = |index: u64| {
        let token = index.div_ceil(3);
        let cause =
            EventDetails::Forced(Description::default(), LockMode::Exclusive, forced.clone());
        let (change, details) = match index % 3 {
            1 => (LockChange::Granted(token, None), None),
            2 => (LockChange::Finished(token), None),
            _ => (LockChange::ForceReleased(token), Some(Box::new(cause))),
        };
        LockEvent {
            resource: resource.clone(),
            change,
            at_ms: index,
            held_ms: None,
            details,
            asked: AcquireParams::default(),
            outcome: (index % 3 == 2).then_some(JobOutcome {
                is_success: false,
                message: None,
            }),
            api_key: (index % 3 == 1).then_some(KeyId(7)),
        }
    };
    let disk = disk();
    let history = start(&disk, 1, 0);
    for index in 1..=6 {
        history.record(point(index), &[(index, event(index))]);
        history.persist();
    }
    let restarted = start(&disk.kill(), 1, 6);
    let copy = SharedHistory::default();
    copy.install(codec::decode(&contents(&restarted)).unwrap());
    let mut reading = copy.begin(Query {
        tenant: resource.tenant.clone(),
        key: Some(resource.key.clone()),
        prefix: String::new(),
        filter: Filter::default(),
        limit: 10,
        after: None,
    });
    let entries = copy.step(&mut reading).unwrap().entries.into_iter();
    let found: Vec<_> = entries
        .map(|entry| (entry.api_key, entry.stage_failed, entry.forced))
        .collect();
    let expected = |index| (Some(KeyId(7)), Some(point(index).at), Some(forced.clone()));
    assert_eq!(found, [expected(5), expected(2)]);
}
