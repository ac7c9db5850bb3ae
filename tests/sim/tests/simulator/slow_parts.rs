//! Disks and links that become slow, and stay slow.

use std::sync::Arc;

use evermind_raft::api::MemberState;
use evermind_sim::net::Link;
use evermind_sim::node::NODES;

use crate::cluster::Cluster;

pub(crate) fn black_hole(link: &mut Link) {
    link.segment_bytes_max = Some(600);
}

#[test]
fn slow_disks_elect_a_leader() {
    for syncs_ms in [[200, 200], [1_000, 1_000], [0, 1_000]] {
        let mut cluster = Cluster::start();
        for (id, sync_ms) in cluster.followers.iter().zip(syncs_ms) {
            cluster.slow_disk(*id, sync_ms);
        }
        cluster.world.kill(cluster.leader);
        assert!(cluster.grants_within(20), "{syncs_ms:?}");
    }
}

#[test]
fn a_leader_whose_entries_do_not_arrive_is_replaced() {
    let mut cluster = Cluster::start();
    cluster.change_links(cluster.leader, black_hole);
    assert!(cluster.grants_within(10));
    assert_ne!(cluster.world.leader(), Some(cluster.leader));

    // The old leader would decline a transfer, which must not cost its successor the leadership.
    cluster.change_links(cluster.leader, |link| link.segment_bytes_max = None);
    assert!(cluster.within(5, |cluster| cluster.world.is_whole()));
    let old = cluster.world.places[&cluster.leader].node;
    let new = cluster.world.node(cluster.world.leader().unwrap()).unwrap();
    let term = new.term();
    cluster
        .world
        .spawn_at_leader(async move { drop(new.hand_over(Some(old)).await) });
    assert!(!cluster.within(2, |cluster| cluster.status(cluster.leader).term > term));
}

#[test]
fn a_follower_whose_entries_do_not_arrive_is_not_healthy() {
    let mut cluster = Cluster::start();
    let tolerance = |cluster: &Cluster| cluster.status(cluster.leader).failure_tolerance();
    assert!(cluster.within(1, |cluster| tolerance(cluster) == Some(1)));
    cluster.change_links(cluster.followers[0], black_hole);
    assert!(cluster.within(7, |cluster| tolerance(cluster) == Some(0)));
    assert!(!cluster.within(5, |cluster| tolerance(cluster) != Some(0)));
    let members = cluster.status(cluster.leader).members;
    assert!(
        members
            .iter()
            .any(|member| member.state == Some(MemberState::Lagging))
    );
}

#[test]
fn a_leader_that_stepped_down_is_not_healthy_until_its_link_works() {
    let mut cluster = Cluster::start();
    let old = cluster.leader;
    for other in &cluster.followers {
        cluster.world.net.change(*other, old, black_hole);
    }
    let successor = |cluster: &Cluster| cluster.world.leader().filter(|id| *id != old);
    assert!(cluster.within(20, |cluster| successor(cluster).is_some()));
    let tolerates_a_stop = |cluster: &Cluster| {
        successor(cluster).is_some_and(|id| cluster.status(id).failure_tolerance() == Some(1))
    };
    assert!(!cluster.within(12, tolerates_a_stop));
    cluster.change_links(old, |link| link.segment_bytes_max = None);
    assert!(cluster.within(10, tolerates_a_stop));
}

#[test]
fn no_node_is_ready_while_nothing_commits() {
    let mut cluster = Cluster::start();
    for id in NODES {
        cluster.change_links(id, black_hole);
    }
    assert!(!cluster.grants_within(10));
    assert!(!cluster.within(15, |cluster| NODES.iter().any(|id| cluster.is_ready(*id))));
    for id in NODES {
        cluster.change_links(id, |link| link.segment_bytes_max = None);
    }
    assert!(cluster.within(10, |cluster| cluster.world.is_whole()));
}

#[test]
fn losing_contact_with_the_leader_is_no_failover() {
    let mut cluster = Cluster::start();
    let follower = cluster.followers[0];
    let node = cluster.world.node(follower).unwrap();
    let before = node.metrics().failovers;
    for is_cut in [true, false] {
        cluster.change_links(follower, |link| link.cut = is_cut);
        assert!(cluster.within(5, |cluster| cluster.is_ready(follower) != is_cut));
    }
    assert_eq!(node.metrics().failovers, before);
}

#[test]
fn a_step_down_is_a_failover() {
    let mut cluster = Cluster::start();
    let leader = cluster.leader;
    let node = cluster.world.node(leader).unwrap();
    let before = node.metrics().failovers;
    cluster.slow_disk(leader, 5_000);
    assert!(cluster.within(10, |cluster| !cluster.is_ready(leader)));
    cluster.slow_disk(leader, 0);
    assert!(cluster.within(15, |cluster| cluster.is_ready(leader)));
    assert_eq!(node.metrics().failovers, before + 1);
}

#[test]
fn round_trips_of_450_ms_cause_no_election_and_allow_a_failover() {
    let mut cluster = Cluster::start();
    let term = cluster.status(cluster.leader).term;
    for id in NODES {
        cluster.change_links(id, |link| link.latency_us = (220_000, 230_000));
    }
    assert!((0..10).all(|_| cluster.grants_within(2)));
    assert_eq!(cluster.status(cluster.leader).term, term);
    cluster.world.power_off(cluster.leader);
    assert!((0..3).all(|_| cluster.grants_within(6)));
}

#[test]
fn an_entry_that_only_carries_the_time_costs_one_write_and_one_sync() {
    let mut cluster = Cluster::start();
    assert!(cluster.grants_within(2));
    // Ends the client. Its locks stay held.
    cluster.grants = Arc::default();
    cluster.within(3, |_| false);
    let disk = cluster.world.places[&cluster.leader].disk.now();
    let calls = disk.calls();
    let applied = cluster.world.applied();
    assert!(cluster.within(6, |cluster| cluster.world.applied() == applied + 4));
    assert!(
        disk.calls() - calls <= 2 * 5,
        "{} calls",
        disk.calls() - calls
    );
}
