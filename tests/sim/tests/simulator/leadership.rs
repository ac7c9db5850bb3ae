//! A leader stays through pauses, and is replaced in time when it has failed.

use evermind_sim::chaos::ShortPauses;
use evermind_sim::net::HostId;
use evermind_sim::node::NODES;
use evermind_sim::rng::Rng;
use evermind_sim::world::World;

use crate::cluster::Cluster;
use crate::slow_parts::black_hole;

fn term(cluster: &Cluster) -> u64 {
    let nodes = NODES.into_iter().filter_map(|id| cluster.world.node(id));
    nodes.map(|node| node.term()).max().unwrap()
}

/// Runs until a follower leads. Returns the time in ms.
fn failover_ms(cluster: &mut Cluster) -> u64 {
    let began_us = cluster.world.now_us();
    let is_serving = |world: &World, id: &HostId| {
        let node = world.node(*id).unwrap();
        node.leader() == Some(node.id())
    };
    let followers = cluster.followers.clone();
    while !followers.iter().any(|id| is_serving(&cluster.world, id)) {
        assert!(cluster.world.now_us() < began_us + 20_000_000, "no leader");
        cluster.world.tick();
    }
    (cluster.world.now_us() - began_us) / 1_000
}

fn cut(world: &World, a: HostId, b: HostId) {
    world.net.change(a, b, |link| link.cut = true);
    world.net.change(b, a, |link| link.cut = true);
}

#[test]
fn pauses_of_under_a_second_on_slow_disks_cause_no_election() {
    let mut cluster = Cluster::start();
    let before = term(&cluster);
    let rng = Rng::new(1);
    let mut pauses = ShortPauses::default();
    for id in NODES {
        cluster.slow_disk(id, 200);
    }
    for _ in 0..60_000 {
        for id in NODES {
            pauses.tick(&mut cluster.world, id, &rng);
        }
        cluster.world.tick();
    }
    assert_eq!(term(&cluster), before);
    assert!(cluster.grants.load(std::sync::atomic::Ordering::Relaxed) > 10);
}

#[test]
fn a_killed_leader_is_replaced_at_once() {
    let mut cluster = Cluster::start();
    cluster.within(2, |_| false);
    let before = term(&cluster);
    cluster.world.kill(cluster.leader);
    let ms = failover_ms(&mut cluster);
    assert!(ms < 100, "{ms} ms");
    assert_eq!(term(&cluster), before + 1);
}

#[test]
fn only_the_firewalls_of_a_majority_depose_a_leader() {
    let mut cluster = Cluster::start();
    let before = term(&cluster);
    let reject = |cluster: &Cluster, follower: usize| {
        let from = cluster.followers[follower];
        let net = &cluster.world.net;
        net.change(from, cluster.leader, |link| link.rejects = true);
    };
    reject(&cluster, 0);
    assert!(!cluster.within(10, |cluster| term(cluster) > before));
    assert!(!cluster.is_ready(cluster.followers[0]));
    reject(&cluster, 1);
    assert!(failover_ms(&mut cluster) < 1_000);
}

/// The leader still reaches its followers. It sends an entry while the candidate syncs its vote, so
/// the other follower has the longer log.
#[test]
fn a_rejected_takeover_is_followed_by_one_campaign() {
    let mut cluster = Cluster::start();
    let before = term(&cluster);
    cluster.within(2, |_| false);
    assert!(cluster.grants_within(2));
    // The next requests come a second after the granted ones, which is in about 0.1 s.
    (0..870).for_each(|_| cluster.world.tick());
    cluster.slow_disk(cluster.followers[0], 200);
    for from in &cluster.followers {
        let net = &cluster.world.net;
        net.change(*from, cluster.leader, |link| link.rejects = true);
    }
    let ms = failover_ms(&mut cluster);
    assert_eq!(term(&cluster), before + 2, "only the takeover fails");
    assert!(ms < 2_200, "{ms} ms");
}

/// A second campaign would come at a random time instead of in turn, and could split the vote.
#[test]
fn a_transfer_to_a_node_that_lacks_entries_is_followed_by_one_campaign() {
    let mut cluster = Cluster::start();
    cluster.within(2, |_| false);
    cluster.change_links(cluster.leader, black_hole);
    let has_stepped_down = |cluster: &Cluster| {
        let node = cluster.world.node(cluster.leader).unwrap();
        node.leader().is_none()
    };
    assert!(cluster.within(10, has_stepped_down));
    let ms = failover_ms(&mut cluster);
    assert!(ms < 900, "{ms} ms");
}

/// The tie-breaker hears the leader last, so it may be the only node that can win.
#[test]
fn a_region_whose_links_fail_one_after_the_other_is_replaced_within_three_seconds() {
    for (seed, lag_ms) in (1..).zip([0, 150, 300, 600]) {
        let mut cluster = Cluster::start_with(seed, |world| {
            for (place, preference) in world.places.values_mut().zip([90, 50, 0]) {
                place.leader_preference = preference;
            }
        });
        assert_eq!(cluster.leader, 1);
        for (a, b, round_trip_us) in [(1, 2, 30_000), (1, 3, 80_000), (2, 3, 150_000)] {
            for (from, to) in [(a, b), (b, a)] {
                let latency_us = (round_trip_us / 2, round_trip_us / 2 + 1_000);
                let net = &cluster.world.net;
                net.change(from, to, |link| link.latency_us = latency_us);
            }
        }
        assert!(cluster.grants_within(2));
        cut(&cluster.world, 1, 2);
        (0..lag_ms).for_each(|_| cluster.world.tick());
        cut(&cluster.world, 1, 3);
        let ms = failover_ms(&mut cluster);
        assert!(ms < 3_000, "{ms} ms with a lag of {lag_ms} ms");
    }
}
