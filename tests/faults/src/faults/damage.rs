//! Data that is damaged or missing when a node starts.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use evermind_harness::until::{until, until_or};
use serde_json::json;

use crate::cluster::others;
use crate::context::Context;
use crate::faults::disk::{last_segment, written_bytes};
use crate::faults::messages::{CHECKPOINT_UNUSABLE, LOG_DAMAGED, SNAPSHOT_DAMAGED};
use crate::system::archive;

/// Long enough to open the data. A refusal takes less than a second.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(15);

/// A member is replaced after 30 s of silence.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_mins(1);

const FLIPS_EACH: usize = 3;

/// Bit flips. A node must refuse a damaged log, and recover from a damaged snapshot or checkpoint.
pub(crate) fn flips(context: &Context<'_>) {
    let cluster = context.cluster;
    let snapshot = |id: u64| newest_file(&cluster.node(id).data_dir.join("snapshot"));
    while context.has_time() {
        context.await_progress();
        let victim = context.random_node();
        let data = cluster.node(victim).data_dir.clone();
        cluster.kill(victim);
        let segment = last_segment(&data.join("wal"));
        // Not in the last batch: there it could be a torn write.
        for _ in 0..FLIPS_EACH {
            let at = context.random_below(written_bytes(&segment) / 2);
            let bit = flip(&segment, at, context.random_below(8));
            context.record_fault();
            refuses(context, victim, LOG_DAMAGED);
            unflip(&segment, at, bit);
        }
        cluster.restart(victim);

        context.await_progress();
        let had = until_or(Duration::from_secs(30), || snapshot(victim));
        cluster.kill(victim);
        let Some(path) = had.and(snapshot(victim)) else {
            context.require(false, || format!("node {victim} never made a snapshot"));
            return;
        };
        let length = fs::metadata(&path).expect("a snapshot").len();
        let bit = flip(&path, length / 2, context.random_below(8));
        context.record_fault();
        let before = cluster.reports(victim, SNAPSHOT_DAMAGED);
        // The node can start without the snapshot if its checkpoint is new enough.
        let started = starts_or_refuses(context, victim);
        let now = cluster.reports(victim, SNAPSHOT_DAMAGED);
        context.record_effect(
            "damaged snapshots detected",
            now - before + u64::from(!started),
        );
        if !started {
            // It noticed the damage. An operator would now restore the snapshot.
            unflip(&path, length / 2, bit);
            cluster.restart(victim);
        }

        context.await_progress();
        cluster.kill(victim);
        let aside = cluster.reports(victim, CHECKPOINT_UNUSABLE);
        for path in files(&data.join("table")) {
            let length = fs::metadata(&path).map_or(0, |metadata| metadata.len());
            for part in 1..length.min(64) {
                flip(&path, length * part / 64, part % 8);
            }
        }
        context.record_fault();
        cluster.restart(victim);
        let now = cluster.reports(victim, CHECKPOINT_UNUSABLE);
        context.record_effect("damaged checkpoints replaced", now - aside);
    }
}

/// The last segment of the log is cut in half.
pub(crate) fn truncated(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        context.await_progress();
        let victim = context.random_node();
        cluster.kill(victim);
        let segment = last_segment(&cluster.node(victim).data_dir.join("wal"));
        let whole = fs::read(&segment).expect("a segment");
        let written = written_bytes(&segment);
        let file = File::options()
            .write(true)
            .open(&segment)
            .expect("a segment");
        file.set_len(written / 2).expect("a shorter segment");
        context.record_fault();
        refuses(context, victim, LOG_DAMAGED);
        file.write_all_at(&whole, 0).expect("the segment as it was");
        file.sync_all().expect("the segment as it was");
        cluster.restart(victim);
    }
}

/// A node restarts without its data. It has forgotten its votes, so it must not return under its
/// old id. It joins under a new id, and replaces the old member without an operator.
///
/// There is one round: the replacement takes longer than the row.
pub(crate) fn wiped(context: &Context<'_>) {
    let cluster = context.cluster;
    context.await_progress();
    let victim = context.random_node();
    let node = cluster.node(victim);
    node.wipe();
    // The segments of the new log reuse these names. The other nodes keep the whole log.
    fs::remove_dir_all(archive::dir(&node.data_dir)).expect("the archive of the old log");
    let wiped_at = context.load.timeline.now();
    context.record_fault();
    cluster.launch(victim);

    let id = until("the node rejoins", REPLACEMENT_TIMEOUT, || {
        cluster.view(victim)
    })
    .id;
    context.load.rejoined(victim, wiped_at, id);
    context.require(id != victim, || {
        format!("node {victim} kept its id without its data")
    });
    let expected = [others(victim), vec![id]].concat();
    until(
        "the new id votes instead of the old id",
        REPLACEMENT_TIMEOUT,
        || {
            context.await_progress();
            let status = cluster.get(victim, "/v1/cluster")?.json();
            (status["voterSets"] == json!([expected])).then_some(())
        },
    );
    context.record_effect("members replaced", 1);
}

/// The checkpoint is deleted or overwritten: the node must rebuild it from the log.
pub(crate) fn checkpoint(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        context.await_progress();
        let victim = context.random_node();
        let table = cluster.node(victim).data_dir.join("table");
        cluster.kill(victim);
        let before = cluster.term();
        fs::remove_dir_all(&table).expect("a checkpoint");
        context.record_fault();
        cluster.restart(victim);
        context.record_effect("deleted checkpoints rebuilt", u64::from(table.is_dir()));

        context.await_progress();
        cluster.kill(victim);
        let aside = cluster.reports(victim, CHECKPOINT_UNUSABLE);
        for path in files(&table) {
            fs::write(&path, [0xa5; 5_000]).expect("garbage");
        }
        context.record_fault();
        cluster.restart(victim);
        let now = cluster.reports(victim, CHECKPOINT_UNUSABLE);
        context.record_effect("damaged checkpoints replaced", now - aside);
        context.require(cluster.term() >= before, || "the term decreased".to_owned());
    }
}

/// Starts a node that must exit and log `message`.
fn refuses(context: &Context<'_>, id: u64, message: &str) {
    let cluster = context.cluster;
    let before = cluster.reports(id, message);
    cluster.launch(id);
    let status = cluster.node(id).exit(REFUSAL_TIMEOUT);
    let refused =
        status.is_some_and(|status| !status.success()) && cluster.reports(id, message) > before;
    context.require(refused, || {
        format!(
            "node {id} did not refuse to start with {message:?}: {status:?}, {}",
            cluster.last_log_lines(id)
        )
    });
    context.record_effect("starts refused", u64::from(refused));
    cluster.kill(id);
}

/// Starts a node that may either start or refuse. Returns `true` if it started.
fn starts_or_refuses(context: &Context<'_>, id: u64) -> bool {
    let cluster = context.cluster;
    cluster.launch(id);
    let answer = until_or(REFUSAL_TIMEOUT, || {
        if !cluster.node(id).is_running() {
            return Some(false);
        }
        context.serves(id).then_some(true)
    });
    let started = answer.unwrap_or_default();
    if !started {
        cluster.kill(id);
    }
    started
}

/// Flips a bit, and returns its number.
fn flip(path: &Path, at: u64, bit: u64) -> u64 {
    let file = File::options().read(true).write(true).open(path);
    let file = file.expect("a file of the node");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("a byte of it");
    byte[0] ^= 1 << bit;
    file.write_all_at(&byte, at).expect("a byte of it");
    bit
}

fn unflip(path: &Path, at: u64, bit: u64) {
    flip(path, at, bit);
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.push(path);
        }
    }
    found
}

fn newest_file(dir: &Path) -> Option<PathBuf> {
    let mut found = files(dir);
    found.retain(|path| path.extension().is_none_or(|suffix| suffix != "tmp"));
    found.into_iter().max()
}
