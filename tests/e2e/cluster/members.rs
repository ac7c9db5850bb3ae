//! Members that join, leave and are replaced while clients work.

use std::time::Duration;

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::cluster::{NODES, SPARES};
use crate::harness::history::History;
use crate::harness::http::Request;
use crate::harness::load::under_load;
use crate::harness::process::evermind;
use crate::harness::until::{until, until_or};

const SOON: Duration = Duration::from_secs(20);

#[test]
fn a_node_that_lost_its_disk_is_replaced_under_load() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    let history = History::default();
    let (wiped, report) = under_load(&cluster, 8, &history, |_| {
        let (leader, wiped) = (cluster.leader(), cluster.followers()[0]);
        cluster.kill(wiped);
        std::fs::remove_dir_all(&cluster.node(wiped).data_dir).unwrap();
        // It may have lost a vote, so it waits even if it is told to bootstrap the cluster.
        cluster.node(wiped).start();
        assert!(cluster.log_says(wiped, "--join-token-file", SOON));
        cluster.kill(wiped);

        cluster.join(wiped, leader);
        // Its old id is never reused.
        cluster.await_removed(leader, wiped);
        cluster.await_voters(leader, 3);
        wiped
    });
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    // The new node is needed for a majority.
    let other = cluster.followers().into_iter().find(|id| *id != wiped);
    cluster.kill(other.expect("three nodes"));
    cluster.client(wiped).take("k", "u", 60_000);
    history.assert_safe();
}

#[test]
fn a_single_node_grows_to_three_and_hands_over() {
    let cluster = TestCluster::prepare();
    let alone = format!("1={}", cluster.peer_address(1));
    cluster.node(1).start_with("--initial-cluster", &alone);
    cluster.await_ready();
    cluster.client(1).take("k", "u", 600_000);
    for id in [2, 3] {
        cluster.join(id, 1);
    }
    assert_eq!(cluster.await_voters(1, 3), NODES.into());

    // If it lost its disk, it would bootstrap a second cluster.
    assert!(cluster.terminate(1, SOON).is_some());
    cluster.node(1).start_with("--initial-cluster", &alone);
    let ended = cluster.node(1).exit(SOON);
    assert!(ended.is_some_and(|status| !status.success()), "{ended:?}");
    assert!(cluster.log_says(1, "hint: ", SOON));
    cluster.restart(1);
    cluster.hand_over(cluster.leader(), 1);

    // The initial member is the leader, and leaves.
    cluster.change_member(2, 1, "leaving");
    let ended = cluster.node(1).exit(SOON);
    assert!(ended.is_some_and(|status| !status.success()), "{ended:?}");
    assert!(cluster.log_says(1, "removed from the cluster", SOON));
    cluster.await_voters(2, 2);
    for id in [2, 3] {
        assert_eq!(cluster.client(id).waiting("k"), Some(0), "node {id}");
    }
}

#[test]
fn a_learner_takes_the_place_of_a_node_that_stays_away() {
    let cluster = TestCluster::start_with(&["--replace-dead-after", "10s"]);
    cluster.await_members_recorded();
    let (leader, dead) = (cluster.leader(), cluster.followers()[0]);
    let mut learner = evermind();
    learner.env("EVERMIND_LEARNER", "true");
    cluster.join_as(learner, 4, leader);
    until("node 4 is a member", SOON, || {
        (cluster.members(leader).len() == 4).then_some(())
    });
    cluster.client(leader).take("k", "u", 600_000);
    cluster.kill(dead);
    // A majority of the voters is up, but the next failure would be an outage.
    cluster.await_removed(leader, dead);
    assert!(cluster.await_voters(leader, 3).contains(&4));
    assert_eq!(cluster.client(4).waiting("k"), Some(0));
    // It comes back too late.
    cluster.node(dead).start();
    let ended = cluster.node(dead).exit(SOON);
    assert!(ended.is_some_and(|status| !status.success()), "{ended:?}");
}

/// A sole initial member has no peer to check with, and would grant every lock a second time.
#[test]
fn an_initial_member_that_lost_its_disk_does_not_bootstrap_again() {
    let cluster = TestCluster::prepare();
    let alone = format!("1={}", cluster.peer_address(1));
    let node = cluster.node(1);
    node.start_with("--initial-cluster", &alone);
    cluster.await_ready();
    for id in [2, 3] {
        cluster.join(id, 1);
    }
    cluster.await_voters(1, 3);
    cluster.client(2).take("k", "u", 600_000);
    cluster.kill(1);
    std::fs::remove_dir_all(&node.data_dir).unwrap();
    node.start_with("--initial-cluster", &alone);
    let ended = node.exit(SOON);
    assert!(ended.is_some_and(|status| !status.success()), "{ended:?}");
    assert!(cluster.log_says(1, "hint: ", SOON));
    assert_eq!(cluster.client(3).waiting("k"), Some(0));
}

/// The returning node has never heard of the new leader, and is needed for a majority.
#[test]
fn a_node_follows_a_leader_that_joined_while_it_was_away() {
    let cluster = TestCluster::start();
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let (away, other) = (followers[0], followers[1]);
    cluster.kill(away);
    cluster.join(4, leader);
    let voters = cluster.await_voters(leader, 4);
    assert!(voters.contains(&4), "{voters:?}");
    cluster.ask_to_lead(leader, 4);
    until("the new node leads", SOON, || {
        (cluster.leader_among(&[4, leader]) == 4).then_some(())
    });
    cluster.kill(leader);
    cluster.node(away).start();
    until("three of four nodes serve", SOON, || {
        let taken = cluster
            .client(away)
            .try_send(&Request::get("/readyz"))
            .ok()?;
        (taken.status == 200).then_some(())
    });
    cluster.client(away).take("k", "u", 60_000);
    assert_eq!(cluster.client(other).waiting("k"), Some(0));
}

/// Two empty disks are a majority. They would grant the lock again.
#[test]
fn two_lost_disks_do_not_bootstrap_a_second_cluster_while_the_third_node_is_down() {
    let cluster = TestCluster::start();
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
    let cluster = TestCluster::start_with(&["--log-bytes-kept", "4096", "--log-entries-kept", "1"]);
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
    let cluster = TestCluster::start();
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
fn a_failed_replacement_does_not_cost_the_old_voter() {
    let cluster = TestCluster::start();
    let (leader, old) = (cluster.leader(), cluster.followers()[0]);
    let token = cluster.admin(
        leader,
        "POST",
        "/admin/cluster/tokens",
        &json!({ "replaces": old }),
    );
    let through = cluster.peer_address(leader).to_string();
    cluster
        .node(4)
        .start_joining(&through, &token.text("token"));
    assert!(cluster.log_says(4, "joined the cluster", SOON));
    // Before it has kept up for the 10 s that make it a voter.
    cluster.kill(4);
    for wanted in [
        json!({ "role": "leaving" }),
        json!({ "role": "learner" }),
        json!({ "role": "voter", "replaces": leader }),
    ] {
        let change = Request::json_by("PUT", "/admin/cluster/members/4", &wanted);
        let refused = cluster
            .client(leader)
            .send(&change.bearer(&cluster.admin_token));
        assert_eq!(refused.status, 409, "{refused}");
    }
    cluster.change_member(leader, old, "voter");
    cluster.change_member(leader, 4, "leaving");
    cluster.await_removed(leader, 4);
    assert_eq!(cluster.await_voters(leader, 3), NODES.into());
}
