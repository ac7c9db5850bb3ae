//! The log and the table of a stopped node can be read back completely.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::scenario::{Scenario, acquire};
use evermind_checker::Check;
use evermind_checker::committed::{Committed, NodeLog};
use evermind_checker::history::Op;
use evermind_checker::stored::{StoredNode, TableState};
use evermind_lock::table::ApplyBudget;
use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::disk::{Disk, write_all_at};
use evermind_storage::entry::EntryRecord;
use evermind_storage::log::{LogOptions, LogStore, archive};
use evermind_storage::state_machine::{
    CheckpointStep, LogExtent, NoopObserver, StateMachine, StateMachineOptions,
};
use evermind_storage::testing::{InlineExecutor, MemoryTables, SimDisk};
use evermind_storage::types::{Entry, LogId, TypeConfig};
use futures_util::stream;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use tokio::sync::watch;

const NODE: &str = "/node";
const ARCHIVE: &str = "/archive";

fn log_dir() -> PathBuf {
    Path::new(NODE).join("wal")
}

/// Segments of a few entries each.
const SMALL: LogOptions = LogOptions {
    segment_bytes: 8 << 10,
    frame_bytes_max: 3 << 10,
    cache_bytes_max: 300,
};

fn run<F: Future>(test: F) -> F::Output {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.build().unwrap().block_on(test)
}

fn open(disk: &SimDisk) -> LogStore {
    LogStore::open(
        &log_dir(),
        Arc::new(disk.clone()),
        Arc::new(InlineExecutor),
        SMALL,
    )
    .unwrap()
}

async fn append(log: &mut LogStore, record: &EntryRecord) {
    let (done, reply) = TypeConfig::oneshot();
    let entries = vec![Entry::from(record.clone())];
    log.append(entries, IOFlushed::signal(done)).await.unwrap();
    reply.await.unwrap().unwrap();
}

/// Archives every segment before it is purged, as the simulator does.
fn keep(disk: &SimDisk) {
    let to = Path::new(ARCHIVE);
    disk.create_dir_all(to).unwrap();
    for path in archive::segments(disk, &log_dir()).unwrap() {
        let kept = to.join(path.file_name().unwrap());
        if disk.exists(&kept).unwrap() {
            disk.remove(&kept).unwrap();
        }
        let file = disk.create(&kept).unwrap();
        write_all_at(&*file, &disk.contents(&path), 0).unwrap();
    }
}

fn read(node: u64, disk: &SimDisk) -> NodeLog {
    NodeLog::read(node, disk, &[Path::new(ARCHIVE), &log_dir()]).unwrap()
}

/// Two hundred acquisitions of three locks, some of which wait.
fn long_scenario() -> Scenario {
    let mut scenario = Scenario::new();
    for number in 0..200 {
        let key = format!("k{}", number % 3);
        let uuid = format!("u{number}");
        scenario.request(&key, &uuid, acquire(700));
        scenario.wait(number % 7 * 20);
        if number % 2 == 0 {
            scenario.request(&key, &uuid, Op::Release);
        }
    }
    scenario.end();
    scenario
}

fn id(record: &EntryRecord) -> LogId {
    LogId::new_term_index(record.term, record.index)
}

#[test]
fn a_purged_log_is_complete_with_its_archive() {
    let scenario = long_scenario();
    let disk = SimDisk::default();
    let log = run(async {
        let mut log = open(&disk);
        for (number, record) in scenario.entries.iter().enumerate() {
            if number == 100 {
                // An entry of a deposed leader, which is overwritten.
                let mut stray = record.clone();
                stray.term = 1;
                append(&mut log, &stray).await;
                log.truncate_after(Some(id(&scenario.entries[number - 1])))
                    .await
                    .unwrap();
            }
            append(&mut log, record).await;
            if number % 50 == 49 {
                keep(&disk);
                log.purge(id(&scenario.entries[number - 20])).await.unwrap();
            }
        }
        read(1, &disk)
    });
    assert!(log.reach.purged.is_some());
    assert!(
        archive::segments(&disk, &log_dir()).unwrap().len()
            < archive::segments(&disk, Path::new(ARCHIVE)).unwrap().len()
    );
    let last = scenario.next() - 1;
    let committed = Committed::merge(&[log], last).unwrap();
    assert_eq!(committed.len() as u64, scenario.next());
    let verdict = evermind_checker::log_checker::check_log(
        &scenario.history,
        &committed,
        evermind_checker::ClockBound::EXACT,
        &scenario.ends(),
    );
    verdict.assert_clean();
}

#[test]
fn w5_logs_that_differ_have_a_gap_or_lost_committed_entries() {
    let scenario = long_scenario();
    let last = scenario.next() - 1;
    let log = |node| NodeLog::of(node, scenario.entries.clone());
    Committed::merge(&[log(1), log(2)], last).unwrap();

    let mut other = scenario.entries.clone();
    other[57].term = 1;
    let merged = Committed::merge(&[log(1), NodeLog::of(2, other)], last);
    let violation = merged.unwrap_err();
    assert_eq!(violation.check, Check::ReplicaAgreement);
    assert!(violation.what.contains("index 57"), "{violation}");

    let mut gap = scenario.entries.clone();
    gap.remove(30);
    let gap = NodeLog::of(3, gap);
    // The other log has the missing entry.
    Committed::merge(&[gap.clone(), log(1)], last).unwrap();
    let violation = Committed::merge(&[gap], last).unwrap_err();
    assert!(violation.what.contains("entry 30"), "{violation}");

    let disk = SimDisk::default();
    let back = run(async {
        let mut log = open(&disk);
        for record in &scenario.entries[..20] {
            if record.index == 19 {
                let committed = Some(id(&scenario.entries[15]));
                log.save_committed(committed).await.unwrap();
            }
            append(&mut log, record).await;
        }
        log.truncate_after(Some(id(&scenario.entries[9])))
            .await
            .unwrap();
        for record in &scenario.entries[10..20] {
            append(&mut log, record).await;
        }
        read(4, &disk)
    });
    let violation = Committed::merge(&[back], 19).unwrap_err();
    assert!(violation.what.contains("entry 10"), "{violation}");
}

#[test]
fn entries_that_a_snapshot_replaced_are_ignored() {
    let scenario = long_scenario();
    let disk = SimDisk::default();
    let log = run(async {
        let mut log = open(&disk);
        for record in &scenario.entries[..10] {
            append(&mut log, record).await;
        }
        // An entry that was neither committed nor truncated: a snapshot replaced it.
        let mut stray = scenario.entries[10].clone();
        stray.term = 1;
        log.save_committed(Some(id(&scenario.entries[9])))
            .await
            .unwrap();
        append(&mut log, &stray).await;
        log.purge(id(&scenario.entries[40])).await.unwrap();
        for record in &scenario.entries[41..] {
            append(&mut log, record).await;
        }
        read(1, &disk)
    });
    assert_eq!((log.entry(9).is_some(), log.entry(10)), (true, None));
    let whole = NodeLog::of(2, scenario.entries.clone());
    Committed::merge(&[log, whole], scenario.next() - 1).unwrap();
}

#[test]
fn a_stored_table_equals_the_replayed_log() {
    let scenario = long_scenario();
    let disk = SimDisk::default();
    let tables = MemoryTables::default();
    let committed = scenario.committed();
    let stored = run(async {
        let mut log = open(&disk);
        for record in &scenario.entries {
            append(&mut log, record).await;
        }
        let snapshots = Path::new(NODE).join("snapshot");
        disk.create_dir_all(&snapshots).unwrap();
        let last = scenario.entries.last().map(id);
        let (_synced, watched) = watch::channel(last);
        let (mut machine, mut checkpointer) = StateMachine::open(StateMachineOptions {
            disk: Arc::new(disk.clone()),
            executor: Arc::new(ThreadExecutor),
            tables: Arc::new(tables.clone()),
            table_dir: Path::new(NODE).join("table"),
            snapshot_dir: snapshots,
            log: LogExtent { last, purged: None },
            synced: watched,
            observer: Arc::new(NoopObserver),
            apply_budget: ApplyBudget::default(),
        })
        .unwrap();
        // The checkpoint is behind the log.
        let applied = scenario.entries[..150].iter().cloned();
        let applied = applied.map(|record| Ok((Entry::from(record), None)));
        machine.apply(stream::iter(applied)).await.unwrap();
        assert!(matches!(
            checkpointer.step(),
            Ok(CheckpointStep::Written { .. })
        ));
        log.purge(id(&scenario.entries[120])).await.unwrap();
        StoredNode {
            disk: Arc::new(disk.fork()),
            tables: Arc::new(tables),
            executor: Arc::new(ThreadExecutor),
            dir: Path::new(NODE),
        }
        .open(&committed)
        .unwrap()
    });
    assert_eq!(stored, TableState::replay(&committed));
    assert_eq!(stored, scenario.ends().tables[&1]);
    assert!(!stored.held.is_empty());
}
