//! The limits on a licence's writes follow the distance between the nodes, and nothing else.

use evermind_sim::host::Pause;
use evermind_sim::node::NODES;

use crate::cluster::Cluster;

/// Returns, for each running node, whether it has the limits for distant commits.
fn distant(cluster: &Cluster) -> Vec<bool> {
    let nodes = NODES.into_iter().filter_map(|id| cluster.world.node(id));
    nodes.map(|node| node.is_distant()).collect()
}

fn set_latency(cluster: &Cluster, one_way_us: u64) {
    for id in NODES {
        cluster.change_links(id, |link| link.latency_us = (one_way_us, one_way_us + 100));
    }
}

fn across_regions() -> Cluster {
    let mut cluster = Cluster::start();
    set_latency(&cluster, 30_000);
    assert!(cluster.within(30, |cluster| distant(cluster) == [true; 3]));
    cluster
}

/// Lets the nodes take turns on one core, for `turn_ms` in every 100 ms, and checks their limits.
fn throttle(cluster: &mut Cluster, turn_ms: u64, seconds: u64, expected: bool) {
    for ms in 0..seconds * 1_000 {
        for (turn, id) in (0..).zip(NODES) {
            let host = &mut cluster.world.places.get_mut(&id).unwrap().host;
            if ms % 100 / turn_ms == turn {
                host.resume();
            } else {
                host.pause(Pause::Process);
            }
        }
        cluster.world.tick();
        assert!(!distant(cluster).contains(&!expected), "after {ms} ms");
    }
}

#[test]
fn a_lack_of_cpu_time_is_no_distance() {
    for turn_ms in [20, 33] {
        let mut cluster = Cluster::start();
        set_latency(&cluster, 200);
        throttle(&mut cluster, turn_ms, 35, false);
    }
}

#[test]
fn distant_nodes_keep_their_limits_without_cpu_time_and_after_a_crash_of_the_leader() {
    let mut cluster = across_regions();
    throttle(&mut cluster, 20, 15, true);
    cluster.world.kill(cluster.leader);
    throttle(&mut cluster, 20, 15, true);
    assert!(cluster.world.leader().is_some());
}

#[test]
fn a_new_leader_does_not_take_a_dead_voter_for_a_near_one() {
    let mut cluster = across_regions();
    cluster.world.kill(cluster.leader);
    assert!(!cluster.within(10, |cluster| distant(cluster) != [true; 2]));
    assert!(cluster.grants_within(2));
    set_latency(&cluster, 200);
    assert!(cluster.within(2, |cluster| distant(cluster) == [false; 2]));
}
