//! The checks after a run.

use std::path::Path;
use std::sync::Arc;

use evermind_checker::committed::{Committed, NodeLog};
use evermind_checker::health::check_health;
use evermind_checker::history::History;
use evermind_checker::log_checker::{FinalState, check_log};
use evermind_checker::stored::StoredNode;
use evermind_checker::{
    Check, ClockBound, Verdict, Violation, WindowOptions, check_history, check_linearizability,
};
use evermind_storage::blocking::ThreadExecutor;
use evermind_storage::disk::RealDisk;
use evermind_storage::state_machine::SledTables;

use crate::cluster::Cluster;
use crate::load::Load;
use crate::setup::{Expect, Setup};
use crate::system::archive;

/// The linearizability search is a cross-check, so it samples only some windows of each lock: a row
/// has tens of thousands of operations.
const WINDOWS: WindowOptions = WindowOptions {
    max_records: 32,
    windows_per_key: 25,
    budget: 100_000,
};

/// Checks every answer. If the nodes agreed on the `applied` index, the answers are also checked
/// against their logs, and their tables must be equal.
pub(crate) fn check(
    history: &mut History,
    load: &Load,
    cluster: &Cluster,
    setup: &Setup,
    applied: Option<u64>,
) -> Verdict {
    load.assign_node_ids(history);
    // Rates are constant for the life of a process: see `setup::RATES`.
    let clocks = ClockBound {
        rate_per_mille: setup.rate_per_mille,
        ..ClockBound::EXACT
    };
    let from_logs = applied.map(|applied| committed(cluster, applied));
    let mut ambiguous = None;
    let mut verdict = match from_logs {
        Some(Ok((committed, mut ends))) => {
            ends.live = load.table_views.views();
            // With wrong clock rates, cluster time deviates from the clients' clock.
            ends.health = (setup.rate_per_mille == 0).then(|| load.healthy.health());
            let mut verdict = check_log(history, &committed, clocks, &ends);
            ambiguous = Some(verdict.ambiguous);
            // The queue's order is checked against the log, which shows when a waiter was skipped
            // because its node was silent.
            verdict.merge(check_history(history, clocks, None));
            verdict
        }
        Some(Err(violation)) => {
            let mut verdict = check_history(history, clocks, None);
            verdict.violations.push(violation);
            verdict
        }
        // Nodes that lost acknowledged entries may never agree. Their logs must show the loss.
        None if setup.expect == Expect::Loss => {
            let mut verdict = check_history(history, clocks, None);
            match acknowledged(history, cluster) {
                Ok(log) => {
                    verdict.merge(check_log(history, &log, clocks, &FinalState::default()));
                }
                Err(violation) => verdict.violations.push(violation),
            }
            verdict
        }
        None => check_history(history, clocks, None),
    };
    verdict.merge(check_linearizability(history, clocks, WINDOWS));
    if setup.expect != Expect::Loss {
        check_health(history, &load.healthy.health(), &mut verdict);
        let unserved = load.healthy.unserved(history, setup.clients);
        verdict.violations.extend(unserved);
    }
    // A read without an answer needs no resolution.
    verdict.ambiguous = ambiguous.unwrap_or(verdict.ambiguous);
    verdict
}

/// The merged log, up to the newest entry in any answer.
fn acknowledged(history: &History, cluster: &Cluster) -> Result<Committed, Violation> {
    let reply = history.records.iter().filter_map(|record| record.log_index);
    Committed::merge(&logs(cluster)?, reply.max().unwrap_or_default())
}

fn unreadable(id: u64, what: &dyn std::fmt::Display) -> Violation {
    Violation::new(Check::ReplicaAgreement, format!("node {id}: {what}"))
}

fn data_dir(cluster: &Cluster, id: u64) -> &Path {
    &cluster.node(id).data_dir
}

fn logs(cluster: &Cluster) -> Result<Vec<NodeLog>, Violation> {
    let mut logs = Vec::new();
    for id in cluster.ids() {
        let dir = data_dir(cluster, id);
        let (log_dir, kept) = (dir.join("wal"), archive::dir(dir));
        let log = NodeLog::read(id, &RealDisk, &[&log_dir, &kept]);
        logs.push(log.map_err(|error| unreadable(id, &error))?);
    }
    Ok(logs)
}

/// The merged log, and each node's stored table.
fn committed(cluster: &Cluster, applied: u64) -> Result<(Committed, FinalState), Violation> {
    let committed = Committed::merge(&logs(cluster)?, applied)?;
    let mut ends = FinalState::default();
    // Opening a table may spawn tasks. They never run, and are dropped with this runtime.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("the system gives a runtime");
    let _context = runtime.enter();
    for id in cluster.ids() {
        let stored = StoredNode {
            disk: Arc::new(RealDisk),
            tables: Arc::new(SledTables),
            executor: Arc::new(ThreadExecutor),
            dir: data_dir(cluster, id),
        };
        let table = stored
            .open(&committed)
            .map_err(|error| unreadable(id, &error))?;
        ends.used.insert(id, table.used.clone());
        ends.tables.insert(id, table);
    }
    Ok((committed, ends))
}
