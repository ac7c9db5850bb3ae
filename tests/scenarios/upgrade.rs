//! Tests a rolling upgrade under load from an earlier version, and the rollback of one node.
//!
//! `EVERMIND_PREVIOUS` is the earlier binary, and `EVERMIND_CLIENTS` the number of background
//! clients. `cargo xtask upgrade rolling` builds both binaries and runs these tests.

mod history;
mod mistakes;
mod pipelines;
mod workload;

use std::process::Command;
use std::time::Duration;

use evermind_harness::TestCluster;
use evermind_harness::cluster::NODES;
use evermind_harness::history::History;
use evermind_harness::holders::{Holders, Job};
use evermind_harness::http::Request;
use evermind_harness::load::under_load;
use evermind_harness::process::{evermind, previous};
use evermind_harness::until::{until, until_or};
use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use serde_json::json;

use self::workload::Workload;
use crate::operator::start_previous;

/// The timeout for a node to exit, and for every other step.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

/// The number of cycles that the background clients complete between two restarts.
const CYCLES: u64 = 100;

fn old_cluster(arguments: &[&str]) -> TestCluster {
    let cluster = TestCluster::prepare_with(arguments);
    start_previous(&cluster);
    cluster
}

/// The jobs began before the upgrade, so they run the earlier binary.
fn old_holders(cluster: &TestCluster) -> Holders<impl Fn() -> Command> {
    Holders::start(|| cluster.operator_as(previous(), &[]))
}

fn stop(cluster: &TestCluster, id: u64) {
    let status = cluster.terminate(id, STEP_TIMEOUT);
    assert!(status.is_some_and(|status| status.success()), "{status:?}");
}

fn restart_as(cluster: &TestCluster, id: u64, binary: Command) {
    stop(cluster, id);
    cluster.node(id).start_as(binary);
    cluster.await_ready();
}

fn cluster_version(cluster: &TestCluster) -> u64 {
    cluster
        .client(1)
        .get("/v1/cluster")
        .number("clusterVersion")
}

/// Raises the cluster version as an operator does, and waits until every node has it.
fn raise(cluster: &TestCluster) {
    cluster.succeeds("cluster wait --timeout 1m");
    cluster.succeeds("cluster upgrade");
    for id in NODES {
        until("the node has the new cluster version", STEP_TIMEOUT, || {
            (cluster.status(id)?["clusterVersion"] == CLUSTER_VERSION_MAX).then_some(())
        });
    }
}

/// Returns `true` if this build supports a higher cluster version than the cluster has. Directly
/// after a release it does not.
fn can_be_raised(cluster: &TestCluster) -> bool {
    let version = cluster_version(cluster);
    println!("the cluster has version {version}, and this build supports {CLUSTER_VERSION_MAX}");
    version < u64::from(CLUSTER_VERSION_MAX)
}

#[test]
fn every_feature_survives_a_rolling_upgrade_and_a_rollback() {
    let cluster = old_cluster(&[]);
    let mut workload = Workload::new(&cluster);
    let has_new_version = can_be_raised(&cluster);
    let path = format!("/admin/licences/{}", cluster.licence("team", &json!({})).id);
    let update =
        Request::json_by("PATCH", path, &json!({ "limit": 5 })).bearer(&cluster.admin_token);
    let try_raise = || cluster.admin(1, "POST", "/admin/cluster/version", &json!({}));

    let clients =
        std::env::var("EVERMIND_CLIENTS").map_or(8, |count| count.parse().expect("a number"));
    let holders = old_holders(&cluster);
    // Jobs of the new command start at each mixture of versions.
    let new_cli = || cluster.operator(&[]);
    let mut new_jobs = Vec::new();
    let history = History::default();
    let ((), report) = under_load(&cluster, clients, &history, |load| {
        let mut switch = |id, name, binary| {
            new_jobs.push(Job::start(&new_cli, format!("new-{}", new_jobs.len())));
            load.await_cycles(CYCLES);
            println!(
                "node {id} restarts with the {name} binary; node {} leads",
                cluster.leader()
            );
            workload.across(id, || restart_as(&cluster, id, binary));
        };
        for id in NODES {
            switch(id, "new", evermind());
        }
        switch(2, "old", previous());
        if has_new_version {
            let early = try_raise();
            assert_eq!(early.status, 409, "an old node would stop: {early}");
        }
        switch(2, "new", evermind());
        raise(&cluster);
        load.await_cycles(CYCLES);
        let updated = cluster.client(3).send(&update);
        assert_eq!(updated.status, 204, "{updated}");
    });
    holders.assert_kept();
    for job in new_jobs {
        assert_eq!(job.finish(&new_cli), Ok(()));
    }
    report.assert_seamless();
    history.assert_safe();
    println!("{} cycles, 0 failures", report.cycles);
    for id in NODES {
        // A node rebuilds a checkpoint that it cannot read, which would hide a changed format.
        let log = cluster.node(id).log_text();
        let warning = log
            .lines()
            .find(|line| line.contains("WARN") && line.contains("checkpoint"));
        assert_eq!(warning, None, "node {id}");
    }
    println!("each version accepted the checkpoints and logs of the other");

    if has_new_version {
        stop(&cluster, 3);
        cluster.node(3).start_as(previous());
        let exit = cluster.node(3).exit(STEP_TIMEOUT);
        assert!(
            exit.is_some_and(|status| !status.success()),
            "an old binary runs: {exit:?}"
        );
        assert!(
            cluster.log_says(3, "newer version", Duration::ZERO),
            "it logs no reason"
        );
        println!("the old binary refuses to start after the cluster version was raised");
    }
}

/// A new node installs the snapshot of an old leader. Then an old node installs one of a new leader.
#[test]
fn each_version_installs_the_snapshot_of_the_other() {
    let cluster = old_cluster(&["--log-bytes-kept", "20000", "--log-entries-kept", "1"]);
    let mut workload = Workload::new(&cluster);
    let holders = old_holders(&cluster);
    for (follower, binary, direction) in
        [(2, evermind(), "old to new"), (3, previous(), "new to old")]
    {
        workload.across(follower, || {
            stop(&cluster, follower);
            if follower == 3 {
                // Only node 2 runs the new binary.
                cluster.hand_over(2, 2);
            }
            let leader = cluster.leader();
            let client = cluster.client(leader);
            let missed = client.get("/v1/cluster").number("appliedIndex") + 10;
            until("the leader has a snapshot", STEP_TIMEOUT, || {
                client.settle();
                cluster
                    .node(leader)
                    .snapshot("built")
                    .filter(|(index, _)| *index > missed)
            });
            let node = cluster.node(follower);
            node.start_as(binary);
            until("the follower installs the snapshot", STEP_TIMEOUT, || {
                node.snapshot("installed")
                    .filter(|(index, _)| *index > missed)
            });
            cluster.await_ready();
        });
        // The follower has missed entries, so it copies the image of the other version.
        assert!(!history::agreed(&cluster, "lock-").is_empty());
        println!("a snapshot was sent from {direction}");
    }
    holders.assert_kept();
}

/// With `--auto-upgrade-after`, the leader raises the cluster version once all nodes are upgraded.
#[test]
fn the_leader_raises_the_cluster_version() {
    let cluster = old_cluster(&[]);
    if !can_be_raised(&cluster) {
        return;
    }
    cluster.client(1).settle();
    let version = cluster_version(&cluster);
    let is_raised = || (cluster_version(&cluster) > version).then_some(());
    for id in NODES {
        if id == 3 {
            cluster.hand_over(cluster.leader(), 1);
            assert_eq!(until_or(Duration::from_secs(3), is_raised), None);
        }
        let mut new = evermind();
        new.env("EVERMIND_AUTO_UPGRADE_AFTER", "1s");
        restart_as(&cluster, id, new);
    }
    until(
        "the leader raises the cluster version",
        STEP_TIMEOUT,
        is_raised,
    );
}
