//! Disks that lose power, return errors or are slow.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use evermind_checker::history::Op;
use evermind_harness::cluster::NODES;
use evermind_harness::until;
use evermind_harness::until::until_or;

use crate::context::Context;
use crate::faults::kill;
use crate::faults::lasting::{self, Events};
use crate::faults::messages::{STOPPED, TORN_BATCH_CUT};
use crate::load::operation::Operation;
use crate::system::image::Images;
use crate::system::trace::Trace;

/// First number of the clients that acquire locks and keep them.
const HOLDERS: u64 = 1_300;
/// Long enough for the whole row. The nodes are idle only after the last lease has expired.
const HELD_MS: u64 = 60_000;
/// Locks of each such client: they make a snapshot of megabytes, whose transfer takes long enough
/// to be interrupted.
const LOCKS_EACH: u64 = 1_000;

pub(super) fn images<'a>(context: &'a Context<'_>) -> &'a Images {
    context
        .cluster
        .images
        .as_ref()
        .expect("the row has disks of its own")
}

pub(crate) fn power_of_one(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        cut_power(context, &[context.random_node()]);
    }
}

pub(crate) fn power_of_all(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        cut_power(context, &NODES);
    }
}

/// A power cut of all machines with `fsync` disabled: only data that the kernel wrote back in time
/// survives, so acknowledged operations are lost.
pub(crate) fn power_of_all_unsynced(context: &Context<'_>) {
    for id in NODES {
        images(context).sync(id);
    }
    while context.has_time() {
        context.await_progress();
        context.sleep_ms(1_000);
        cut_power(context, &NODES);
    }
}

fn cut_power(context: &Context<'_>, ids: &[u64]) {
    let cut_at = Instant::now();
    // All at once, while the processes run.
    for id in ids {
        images(context).cut(*id);
        context.record_fault();
    }
    for id in ids {
        context.cluster.kill(*id);
    }
    for id in ids {
        let real = images(context).restore(*id);
        context.record_effect("unsynced writes gone", u64::from(real));
        context.cluster.launch(*id);
    }
    if ids == NODES {
        context.record_outage(cut_at);
    }
    context.cluster.await_ready();
}

/// The nth `fdatasync` of a node fails: the node must stop at once.
pub(crate) fn sync_error(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        context.await_progress();
        let victim = match context.injected() % 2 {
            0 => cluster.leader(),
            _ => context.random_node(),
        };
        let nth = 1 + context.random_below(40);
        let rule = format!("fdatasync,fsync:error=EIO:when={nth}");
        let reports = cluster.reports(victim, STOPPED);
        let trace = Trace::attach(cluster.node(victim).pid(), &rule, cluster.dir());
        let status = cluster.node(victim).exit(Duration::from_secs(20));
        context.record_fault();
        drop(trace);
        let stopped = status.is_some_and(|status| !status.success())
            && cluster.reports(victim, STOPPED) > reports;
        context.require(stopped, || {
            format!(
                "node {victim} after EIO: {status:?}, {}",
                cluster.last_log_lines(victim)
            )
        });
        context.record_effect("nodes that stopped by themselves", u64::from(stopped));
        cluster.kill(victim);
        cluster.restart(victim);
    }
}

/// Each `fdatasync` of the leader takes 0.5 to 5 s.
pub(crate) fn slow_sync(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        for delay_us in [500_000, 2_000_000, 5_000_000] {
            context.await_progress();
            let leader = cluster.leader();
            let rule = format!("fdatasync,fsync:delay_exit={delay_us}");
            let trace = Trace::attach(cluster.node(leader).pid(), &rule, cluster.dir());
            context.record_fault();
            until("a slow fdatasync", Duration::from_secs(20), || {
                (trace.changed_calls() > 0).then_some(())
            });
            context.sleep_ms(4_000);
            context.record_effect("fdatasyncs delayed", trace.changed_calls());
        }
    }
}

/// The last sector of an unsynced batch is missing after a crash.
pub(crate) fn torn(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() || context.effects().iter().all(|(_, times)| *times == 0) {
        context.await_progress();
        let victim = cluster.followers()[usize::from(context.random_below(2) == 1)];
        let before = cluster.reports(victim, TORN_BATCH_CUT);
        // Each new sync takes 2 s. A larger batch gathers during the sync of the first one; it is
        // written but not synced when the node is killed.
        let rule = "fdatasync,fsync:delay_enter=2000000";
        let trace = Trace::attach(cluster.node(victim).pid(), rule, cluster.dir());
        let log = cluster.node(victim).data_dir.join("wal");
        let segment = last_segment(&log);
        let grows = |from: u64| {
            until_or(Duration::from_secs(5), || {
                (written_bytes(&segment) > from).then_some(())
            })
        };
        grows(written_bytes(&segment));
        context.sleep_ms(200);
        let synced = written_bytes(&segment);
        let has_grown = grows(synced);
        cluster.kill(victim);
        drop(trace);
        context.record_fault();
        let after = written_bytes(&segment);
        // A batch of one sector would be missing, not torn.
        if has_grown.is_some() && last_segment(&log) == segment && after > synced + 512 {
            zero(&segment, (after - 1) / 512 * 512, 512);
        }
        cluster.restart(victim);
        context.record_effect(
            "torn batches cut",
            cluster.reports(victim, TORN_BATCH_CUT) - before,
        );
    }
}

/// The segment that a node appends to.
pub(crate) fn last_segment(log: &Path) -> PathBuf {
    let entries = fs::read_dir(log).expect("a log directory").flatten();
    let segments = entries.map(|entry| entry.path());
    let last = segments
        .filter(|path| path.extension().is_some_and(|e| e == "wal"))
        .max();
    last.expect("a log has a segment")
}

/// The offset after the last non-zero byte. Segments are preallocated with zeros.
pub(crate) fn written_bytes(segment: &Path) -> u64 {
    let bytes = fs::read(segment).expect("a segment");
    bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |at| at as u64 + 1)
}

fn zero(path: &Path, from: u64, length: usize) {
    use std::os::unix::fs::FileExt as _;
    let file = File::options().write(true).open(path).expect("a segment");
    file.write_all_at(&vec![0; length], from).expect("a sector");
}

/// Entries that a node retains before a snapshot, plus the purge batch size: see raft/src/node.
const BEHIND: u64 = 20_000;

/// A follower misses more entries than the log keeps, and is killed while it receives a snapshot.
pub(crate) fn install(context: &Context<'_>) {
    fill_table(context);
    lasting::through(context, Events::Kept, || install_again(context));
}

fn install_again(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        context.await_progress();
        let victim = cluster.followers()[usize::from(context.random_below(2) == 1)];
        let applied = cluster.view(victim).map_or(0, |view| view.applied);
        kill::kill(context, victim);
        let data = cluster.node(cluster.leader()).data_dir.clone();
        let purged = || newest_snapshot(&data).is_some_and(|upto| upto > applied + BEHIND);
        grow_log(context, &purged);
        context.require(purged(), || {
            "the log was not purged beyond the follower".to_owned()
        });
        context.sleep_ms(500);
        let dir = cluster.node(victim).data_dir.join("snapshot");
        // The first start must receive a snapshot, but an unoptimised node loads its table slowly.
        // A later start may have installed the snapshot already.
        for timeout_s in [30, 5, 5, 5, 5] {
            cluster.launch(victim);
            let half = receives_within(&dir, Duration::from_secs(timeout_s));
            cluster.kill(victim);
            context.record_fault();
            context.record_effect(
                "killed with half a snapshot",
                u64::from(half && is_receiving(&dir)),
            );
            if !half {
                break;
            }
        }
        cluster.restart(victim);
    }
}

/// Acquires locks and keeps them, so that snapshots are large.
fn fill_table(context: &Context<'_>) {
    let filling = "x".repeat(400);
    in_parallel(|part| {
        let mut caller = context.caller(HOLDERS + part, part % 3 + 1);
        for n in 0..LOCKS_EACH {
            let (key, uuid) = (format!("held-{part}-{n}-{filling}"), format!("{part}-{n}"));
            caller.call_until_answered(&Operation::acquire(&key, &uuid, HELD_MS, 0));
        }
    });
}

/// Appends entries as fast as possible until `enough`.
fn grow_log(context: &Context<'_>, enough: &(impl Fn() -> bool + Sync)) {
    let ends = Instant::now() + Duration::from_mins(2);
    in_parallel(|part| {
        let mut caller = context.caller(HOLDERS + part, part % 3 + 1);
        while !enough() && Instant::now() < ends {
            for _ in 0..50 {
                let name = format!("brief-{part}-{}", context.load.timeline.now().0);
                caller.call_until_answered(&Operation::acquire(&name, &name, 5_000, 0));
                caller.call_until_answered(&Operation::of(&name, &name, Op::Release));
            }
        }
    });
}

/// Runs eight clients, which are numbered from 0.
fn in_parallel(part: impl Fn(u64) + Sync) {
    thread::scope(|scope| {
        for number in 0..8 {
            let part = &part;
            scope.spawn(move || part(number));
        }
    });
}

fn newest_snapshot(data: &Path) -> Option<u64> {
    let entries = fs::read_dir(data.join("snapshot")).ok()?.flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names
        .filter_map(|name| name.split_once('-')?.0.parse().ok())
        .max()
}

/// Polls much more often than `until`: a snapshot of this size arrives within milliseconds.
fn receives_within(dir: &Path, within: Duration) -> bool {
    let ends = Instant::now() + within;
    while Instant::now() < ends {
        if is_receiving(dir) {
            return true;
        }
        thread::sleep(Duration::from_micros(200));
    }
    false
}

/// Returns `true` if a snapshot is being received. One that is being built has another name.
fn is_receiving(dir: &Path) -> bool {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.into_iter().any(|name| name.starts_with("receiving"))
}
