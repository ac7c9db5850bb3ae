//! The operator's steps.

use std::process::Command;
use std::time::Duration;

use evermind_harness::cluster::NODES;
use evermind_harness::process::{NodeProcess, previous};
use evermind_harness::{TestCluster, until};
use nix::sys::signal::Signal;

/// The longest step is a replacement: 30 s of silence, and 10 s until the new node votes.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_mins(2);

/// Starts and bootstraps a prepared cluster with the earlier binary in `EVERMIND_PREVIOUS`.
pub(crate) fn start_previous(cluster: &TestCluster) {
    for machine in NODES {
        cluster.node(machine).start_as(previous());
    }
    cluster.bootstrap_as(previous(), &NODES);
    cluster.await_ready();
}

/// Stops a node with SIGTERM, once `cluster ok-to-stop` allows it.
#[track_caller]
pub(crate) fn stop(cluster: &TestCluster, node: &NodeProcess) {
    let name = cluster.name(node.id);
    cluster.succeeds(&format!("cluster ok-to-stop {name} --wait 1m"));
    node.signal(Signal::SIGTERM);
    let status = node.exit(STEP_TIMEOUT);
    assert!(status.is_some_and(|status| status.success()), "{status:?}");
}

/// Restarts a node as `binary`. It does not wait for the node: the next `ok-to-stop` has to.
#[track_caller]
pub(crate) fn restart(cluster: &TestCluster, node: &NodeProcess, binary: Command) {
    stop(cluster, node);
    node.start_as(binary);
}

/// Waits until exactly `machines` are members, under their names, and all are up and vote.
#[track_caller]
pub(crate) fn await_healthy(cluster: &TestCluster, machines: &[u64]) {
    let expected: Vec<_> = machines.iter().map(|n| cluster.name(*n)).collect();
    until(&format!("{expected:?} vote"), STEP_TIMEOUT, || {
        let view = cluster.status(machines[0])?;
        let members = view["members"].as_array()?.iter();
        let voters =
            members.map(|member| member["name"].as_str().filter(|_| member["voter"] == true));
        let mut names = voters.collect::<Option<Vec<_>>>()?;
        names.sort_unstable();
        (names == expected).then_some(())
    });
    cluster.succeeds("cluster wait --timeout 100s");
}

/// Waits until the node on `machine` has another id than `old_id`, and the old member is removed.
#[track_caller]
pub(crate) fn await_replaced(cluster: &TestCluster, machine: u64, old_id: u64) {
    until("the empty node has joined", STEP_TIMEOUT, || {
        cluster.status(machine)?["id"]
            .as_u64()
            .filter(|id| *id != old_id)
    });
    cluster.await_removed(machine, old_id);
}

/// The id of the node on `machine`.
#[track_caller]
pub(crate) fn id_of(cluster: &TestCluster, machine: u64) -> u64 {
    until("the node responds", STEP_TIMEOUT, || {
        cluster.status(machine)?["id"].as_u64()
    })
}

/// The machine of the leader.
#[track_caller]
pub(crate) fn leader(cluster: &TestCluster) -> u64 {
    let leads = |machine: &u64| {
        cluster
            .status(*machine)
            .is_some_and(|view| view["role"] == "leader")
    };
    until("a node leads", STEP_TIMEOUT, || (1..=5).find(leads))
}
