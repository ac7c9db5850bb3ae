//! Leadership transfers while a member is lost.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::{TestCluster, until};

#[test]
fn a_transfer_to_a_dead_node_causes_no_election() {
    let cluster = TestCluster::start();
    let leader = cluster.leader();
    let dead = cluster.followers()[0];
    let term = || cluster.status(leader).unwrap()["term"].clone();
    let before = term();
    cluster.kill(dead);
    let refused = cluster.admin(
        leader,
        "POST",
        "/admin/cluster/leader",
        &json!({"node": dead}),
    );
    assert!(
        refused.to_string().contains("does not respond"),
        "{refused}"
    );
    cluster.client(leader).take("k", "u", 1_000);
    assert_eq!(term(), before);
}

#[test]
fn a_stopping_leader_is_not_elected_again_if_its_successor_is_dead() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    let leader = cluster.leader();
    // Of two followers with the same log, the one with the higher id is the successor.
    cluster.kill(cluster.followers().into_iter().max().unwrap());
    cluster.terminate(leader, Duration::from_mins(1)).unwrap();
    let log = cluster.node(leader).log_text();
    let (_, stopping) = log.split_once("stopping: transferring").unwrap();
    assert!(!stopping.contains("leader=Local"), "{stopping}");
}

#[test]
fn slow_a_lost_member_is_replaced_although_the_leader_keeps_changing() {
    // Long enough for the promotion of a learner, and shorter than the silence of a lost member.
    const TERM: Duration = Duration::from_secs(24);
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    cluster.kill(3);
    cluster.node(3).wipe();
    cluster.node(3).start();
    let mut elected = Instant::now();
    until("the new node votes", 5 * TERM, || {
        let leader = cluster.leader_among(&[1, 2]);
        if elected.elapsed() > TERM {
            cluster.hand_over(leader, 3 - leader);
            elected = Instant::now();
        }
        cluster.members(leader).contains(&(4, true)).then_some(())
    });
}
