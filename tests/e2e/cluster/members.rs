//! Members that join, leave and are replaced while clients work.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::history::History;
use crate::harness::http::Request;
use crate::harness::load::under_load;
use crate::harness::until::until;

const SOON: Duration = Duration::from_secs(20);

#[test]
fn slow_a_node_that_lost_its_disk_is_replaced_under_load() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    let history = History::default();
    let (wiped, report) = under_load(&cluster, 8, &history, |_| {
        let (leader, wiped) = (cluster.leader(), cluster.followers()[0]);
        cluster.node(wiped).wipe();
        cluster.node(wiped).start();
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

/// For some seconds after a crash, the old member's last heartbeat still looks recent.
#[test]
fn slow_a_crashed_member_does_not_keep_its_replacement_out() {
    let cluster = TestCluster::start();
    let leader = cluster.leader();
    let wiped = cluster.followers()[0];
    let await_old_member = |field: &str, expected: Value| {
        let what = format!("the old member's {field} is {expected}");
        until(&what, SOON, || {
            let view = cluster.status(leader)?;
            let mut members = view["members"].as_array()?.iter();
            let old = members.find(|member| member["id"] == wiped)?;
            (old[field] == expected).then_some(())
        });
    };
    await_old_member("stableInMs", json!(0));
    cluster.node(wiped).wipe();
    cluster.node(wiped).start();
    until("the new node is a member", SOON, || {
        (cluster.members(leader).len() == 4).then_some(())
    });
    // Like a node with a slow disk, the new node has not responded when the leader first checks.
    cluster.pause(wiped);
    await_old_member("state", json!("unreachable"));
    let members = cluster.members(leader);
    assert!(members.iter().any(|(id, _)| *id == 4), "{members:?}");
}

#[test]
fn slow_a_single_node_grows_to_three_and_hands_over() {
    let cluster = TestCluster::start_alone();
    cluster.client(1).take("k", "u", 600_000);
    for id in [2, 3] {
        cluster.join(id, 1);
    }
    assert_eq!(cluster.await_voters(1, 3), NODES.into());

    assert!(cluster.terminate(1, SOON).is_some());
    cluster.restart(1);
    cluster.hand_over(cluster.leader(), 1);

    // The initial member is the leader, and leaves.
    cluster.change_member(2, 1, "leaving");
    assert!(cluster.log_says(1, "set its data aside", SOON));
    cluster.await_voters(2, 2);
    for id in [2, 3] {
        assert_eq!(cluster.client(id).waiting("k"), Some(0), "node {id}");
    }
}

#[test]
fn slow_a_learner_takes_the_place_of_a_node_that_stays_away() {
    let cluster = TestCluster::start_with(&["--replace-dead-after", "10s"]);
    cluster.await_members_recorded();
    let (leader, dead) = (cluster.leader(), cluster.followers()[0]);
    cluster.join_as("learner", 4, leader);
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
    assert!(cluster.log_says(dead, "set its data aside", SOON));
}

/// The returning node has never heard of the new leader, and is needed for a majority.
#[test]
fn slow_a_node_follows_a_leader_that_joined_while_it_was_away() {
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
