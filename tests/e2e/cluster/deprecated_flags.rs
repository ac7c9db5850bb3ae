//! The deprecated way to form a cluster: `--initial-cluster`, `--found` and join tokens.

use std::time::Duration;

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::cluster::SPARES;
use crate::harness::http::Request;
use crate::harness::process::evermind;
use crate::harness::until::{until, until_or};

const SOON: Duration = Duration::from_secs(20);

#[test]
fn a_cluster_is_bootstrapped_when_every_node_has_agreed() {
    let cluster = TestCluster::prepare_deprecated(&[]);
    let list = [1, 2, 3].map(|id| format!("{id}={}", cluster.peer_address(id)));
    cluster.node(1).start();
    cluster.node(3).start();
    assert!(cluster.log_says(1, "waiting for an initial member node=2", SOON));
    // Nodes may address each other by different names.
    let spelled = list.join(",").replacen("127.0.0.1", "localhost", 1);
    cluster.node(2).start_with("--initial-cluster", &spelled);
    cluster.await_ready();
}

/// A sole initial member has no peer to check with, and would grant every lock a second time.
#[test]
fn an_initial_member_that_lost_its_disk_does_not_bootstrap_again() {
    let cluster = TestCluster::prepare_deprecated(&[]);
    let alone = format!("1={}", cluster.peer_address(1));
    let node = cluster.node(1);
    node.start_with("--initial-cluster", &alone);
    cluster.await_ready();
    for id in [2, 3] {
        cluster.join_with_token(id, 1);
    }
    cluster.await_voters(1, 3);
    cluster.client(2).take("k", "u", 600_000);
    // Even with its data, the node refuses to keep --found.
    assert!(cluster.terminate(1, SOON).is_some());
    node.start_with("--initial-cluster", &alone);
    let ended = node.exit(SOON);
    assert!(ended.is_some_and(|status| !status.success()), "{ended:?}");
    assert!(cluster.log_says(1, "hint: remove --found", SOON));

    node.wipe();
    node.start_with("--initial-cluster", &alone);
    let ended = node.exit(SOON);
    assert!(ended.is_some_and(|status| !status.success()), "{ended:?}");
    assert!(cluster.log_says(1, "has lost its data", SOON));
    assert_eq!(cluster.client(3).waiting("k"), Some(0));
}

/// Two empty disks are a majority. They would grant the lock again.
#[test]
fn two_lost_disks_do_not_bootstrap_a_second_cluster_while_the_third_node_is_down() {
    let cluster = TestCluster::start_deprecated(&[]);
    let token = cluster.client(3).take("k", "first", 600_000).token();
    cluster.kill_all();
    let start_empty = |id| {
        std::fs::remove_dir_all(&cluster.node(id).data_dir).unwrap();
        cluster.node(id).start();
    };
    start_empty(1);
    start_empty(2);
    let is_ready = |id| {
        cluster
            .client(id)
            .try_send(&Request::get("/readyz"))
            .is_ok_and(|answer| answer.status == 200)
    };
    let bootstrapped = until_or(Duration::from_secs(5), || {
        (is_ready(1) || is_ready(2)).then_some(())
    });
    assert_eq!(bootstrapped, None);
    // The control: with a third empty disk, the same two processes do bootstrap a cluster.
    start_empty(3);
    cluster.await_ready();
    assert!(cluster.client(1).take("k", "second", 1_000).token() > token);
}

#[test]
fn one_of_two_nodes_with_the_same_token_joins_after_the_log_was_purged() {
    let cluster =
        TestCluster::start_deprecated(&["--log-bytes-kept", "4096", "--log-entries-kept", "1"]);
    let leader = cluster.leader();
    for number in 0..50 {
        cluster
            .client(leader)
            .take(&format!("k{number}"), "u", 600_000);
    }
    until("a snapshot replaces the log", SOON, || {
        let snapshots = cluster.node(leader).data_dir.join("snapshot");
        snapshots.read_dir().unwrap().next()
    })
    .unwrap();
    let token = cluster
        .admin(leader, "POST", "/admin/cluster/tokens", &json!({}))
        .text("token");
    for id in SPARES {
        cluster
            .node(id)
            .start_joining(&cluster.peer_address(leader).to_string(), &token);
    }
    let (refused, joined) = until("one of the two nodes exits", SOON, || {
        [(4, 5), (5, 4)]
            .into_iter()
            .find(|(id, _)| !cluster.node(*id).is_running())
    });
    assert!(cluster.log_says(refused, "token is used up", SOON));
    cluster.await_voters(leader, 4);
    assert_eq!(cluster.client(joined).waiting("k0"), Some(0));
}

#[test]
fn a_token_names_the_node_to_replace() {
    let cluster = TestCluster::start_deprecated(&[]);
    cluster.await_members_recorded();
    let (leader, old) = (cluster.leader(), cluster.followers()[0]);
    let token = |terms| cluster.admin(leader, "POST", "/admin/cluster/tokens", &terms);
    let through = cluster.peer_address(leader).to_string();
    let await_health = |healthy: bool, tolerance: u64| {
        until("the leader reports the health", SOON, || {
            let status = cluster.client(leader).get("/v1/cluster").json();
            (status["healthy"] == healthy && status["failureTolerance"] == tolerance).then_some(())
        });
    };
    let refused_at_its_address = |token: &str, why| {
        let mut command = evermind();
        command.env(
            "EVERMIND_ADVERTISE_PEER",
            cluster.peer_address(old).to_string(),
        );
        cluster.node(5).start_joining_as(command, &through, token);
        assert!(cluster.node(5).exit(SOON).is_some());
        assert!(cluster.log_says(5, &format!("address_in_use: node {old} {why}"), SOON));
        assert_eq!(cluster.members(leader).len(), 3);
    };
    await_health(true, 1);
    assert_eq!(token(json!({ "replaces": 99 })).status, 404);
    assert_eq!(token(json!({ "replaces": old, "uses": 2 })).status, 400);
    let replacing = token(json!({ "replaces": old })).text("token");
    refused_at_its_address(&replacing, "is running");
    cluster.kill(old);
    refused_at_its_address(
        &token(json!({ "noReplace": true })).text("token"),
        "already uses",
    );
    await_health(false, 0);

    cluster.node(4).start_joining(&through, &replacing);
    cluster.await_removed(leader, old);
    cluster.await_voters(leader, 3);
    await_health(true, 1);
}

#[test]
fn a_node_that_lost_its_disk_needs_a_token_and_a_removed_node_exits() {
    let cluster = TestCluster::start_deprecated(&[]);
    cluster.await_members_recorded();
    // Node 1 has --found, and would try to start a cluster.
    cluster.node(3).wipe();
    cluster.node(3).start();
    assert!(cluster.log_says(3, "--join-token-file", SOON));
    cluster.node(3).wipe();
    cluster.join_with_token(3, 1);
    cluster.await_removed(1, 3);
    cluster.await_voters(1, 3);

    cluster.change_member(1, 2, "leaving");
    let ended = cluster.node(2).exit(SOON);
    assert!(ended.is_some_and(|status| !status.success()), "{ended:?}");
    assert!(cluster.log_says(2, "removed from the cluster", SOON));
}
