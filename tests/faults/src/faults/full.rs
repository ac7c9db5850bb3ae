//! Disks that fill up, and restarts on them.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use evermind_harness::until::until_or;

use super::disk::images;
use super::lasting::{self, Events};
use crate::context::Context;
use crate::faults::messages::NO_SPACE;

/// The log's segments are allocated ahead: a node may run for a while on a full disk.
const DISK_FULL_TIMEOUT: Duration = Duration::from_mins(1);

/// The log has room for more than this time under the load of the tests.
const SERVES_FOR: Duration = Duration::from_secs(4);

/// A disk fills up under a running node, which must report ENOSPC and keep serving. At a restart it
/// either makes room and serves, or reports ENOSPC again. It must serve once there is free space.
pub(crate) fn of_other_files(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        context.await_progress();
        let victim = context.random_node();
        let filler = images(context).mount_point(victim).join("filler");
        let reports = || cluster.reports(victim, NO_SPACE);
        let before = reports();
        fill(&filler);
        context.record_fault();
        let reported = until_or(DISK_FULL_TIMEOUT, || {
            // Refill the space that purged log segments free.
            fill(&filler);
            (reports() > before).then_some(())
        });
        let status = cluster.node(victim).exit(SERVES_FOR);
        let serves = reported.is_some() && status.is_none() && context.serves(victim);
        context.require(serves, || {
            format!(
                "node {victim} on a full disk: {status:?}, {}",
                cluster.last_log_lines(victim)
            )
        });
        context.record_effect("nodes that served on a full disk", u64::from(serves));
        // The node must record the new start of a peer before it accepts the peer's connections.
        let peer = cluster
            .ids()
            .into_iter()
            .find(|id| *id != victim)
            .expect("a peer");
        cluster.kill(peer);
        cluster.restart(peer);
        let status = cluster.node(victim).exit(SERVES_FOR);
        context.require(status.is_none(), || {
            format!(
                "node {victim} stopped at a peer's restart: {}",
                cluster.last_log_lines(victim)
            )
        });
        cluster.kill(victim);

        let before = reports();
        cluster.launch(victim);
        let is_correct = until_or(Duration::from_secs(20), || {
            match cluster.node(victim).exit(Duration::from_millis(200)) {
                Some(status) => Some(!status.success() && reports() > before),
                None => context.serves(victim).then_some(true),
            }
        });
        context.require(is_correct == Some(true), || {
            format!(
                "node {victim} neither serves nor exits with ENOSPC on a full disk: {}",
                cluster.last_log_lines(victim)
            )
        });
        cluster.kill(victim);
        fs::remove_file(&filler).expect("the filler");
        cluster.restart(victim);
    }
}

/// The checkpoints fill the disks of all nodes, which then restart. Nobody frees any space: the
/// nodes must discard their checkpoints, and serve again with every lock.
pub(crate) fn of_checkpoints(context: &Context<'_>) {
    lasting::through(context, Events::MayBeGone, || {
        while context.has_time() {
            context.await_progress();
            fill_and_restart_all(context);
        }
    });
}

fn fill_and_restart_all(context: &Context<'_>) {
    let cluster = context.cluster;
    let ids = cluster.ids();
    // No legal load makes a checkpoint this large, so a file in its directory stands in for it.
    let filler = |id: &u64| cluster.node(*id).data_dir.join("table/filler");
    let fillers: Vec<_> = ids.iter().map(filler).collect();
    let fill_all = || {
        for filler in &fillers {
            fill(filler);
        }
    };
    let reports = || -> u64 { ids.iter().map(|id| cluster.reports(*id, NO_SPACE)).sum() };
    let before = reports();
    context.record_fault();
    let met = until_or(DISK_FULL_TIMEOUT, || {
        fill_all();
        (reports() > before).then_some(())
    });
    context.record_effect("ENOSPC reported", u64::from(met.is_some()));
    for id in &ids {
        cluster.kill(*id);
    }
    fill_all();
    context.heal();
    let discarded = fillers.iter().filter(|filler| !filler.exists());
    context.record_effect("checkpoints discarded", discarded.count() as u64);
}

fn fill(path: &Path) {
    let file = File::options().create(true).append(true).open(path);
    let mut file = file.expect("a filler");
    for block in [1 << 20, 1 << 12, 1 << 9] {
        let bytes = vec![0x5a_u8; block];
        while file.write_all(&bytes).is_ok() {}
    }
    // With delayed allocation, blocks are only allocated at the sync.
    let _ = file.sync_all();
}
