//! Disks and links that become slow, and stay slow.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use evermind_raft::api::{ClusterStatus, MemberState};
use evermind_sim::clients::directed::prober;
use evermind_sim::net::{HostId, Link};
use evermind_sim::node::NODES;
use evermind_sim::rng::Rng;
use evermind_sim::trace::Trace;
use evermind_sim::world::World;

use crate::rerun_hint::RerunHint;

/// A cluster of three nodes, each of which is asked for a lock once a second.
struct Cluster {
    world: World,
    leader: HostId,
    followers: Vec<HostId>,
    grants: Arc<AtomicU64>,
    _rerun_hint: RerunHint,
}

impl Cluster {
    fn start() -> Self {
        let mut world = World::new(&Rng::new(1), Trace::new(None));
        let grants = Arc::new(AtomicU64::new(0));
        let counter = Arc::downgrade(&grants);
        world.add_client(|clients| prober::work(clients, counter));
        world.form_cluster(NODES[0]);
        while world.now_us() < world.bootstrapped_us || !world.is_whole() {
            assert!(world.now_us() < 30_000_000, "the cluster does not start");
            world.tick();
        }
        let leader = world.leader().unwrap();
        Self {
            followers: world.others(leader),
            world,
            leader,
            grants,
            _rerun_hint: RerunHint,
        }
    }

    /// Runs until `is_done`, for at most `seconds`. Returns `false` at that limit.
    fn within(&mut self, seconds: u64, mut is_done: impl FnMut(&Self) -> bool) -> bool {
        (0..seconds * 20).any(|_| {
            (0..50).for_each(|_| self.world.tick());
            is_done(self)
        })
    }

    fn grants_within(&mut self, seconds: u64) -> bool {
        self.grants.store(0, Ordering::Relaxed);
        self.within(seconds, |cluster| {
            cluster.grants.load(Ordering::Relaxed) > 0
        })
    }

    fn status(&self, id: HostId) -> ClusterStatus {
        let node = self.world.node(id).unwrap();
        self.world.places[&id].host.enter(|| node.status()).unwrap()
    }

    fn is_ready(&self, id: HostId) -> bool {
        self.world.node(id).unwrap().is_ready()
    }

    fn slow_disk(&self, id: HostId, sync_ms: u64) {
        self.world.places[&id]
            .disk
            .set_pace(|pace| pace.stall_ms = sync_ms);
    }

    fn change_links(&self, id: HostId, change: impl Fn(&mut Link)) {
        for other in self.world.others(id) {
            self.world.net.change(id, other, &change);
            self.world.net.change(other, id, &change);
        }
    }
}

fn black_hole(link: &mut Link) {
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
fn losing_contact_with_the_leader_is_no_leader_change() {
    let mut cluster = Cluster::start();
    let follower = cluster.followers[0];
    let node = cluster.world.node(follower).unwrap();
    let before = node.metrics().leader_changes;
    for is_cut in [true, false] {
        cluster.change_links(follower, |link| link.cut = is_cut);
        assert!(cluster.within(5, |cluster| cluster.is_ready(follower) != is_cut));
    }
    assert_eq!(node.metrics().leader_changes, before);
}

#[test]
fn round_trips_of_200_ms_do_not_stop_the_cluster() {
    let mut cluster = Cluster::start();
    for id in NODES {
        cluster.change_links(id, |link| link.latency_us = (95_000, 105_000));
    }
    cluster.world.kill(cluster.leader);
    assert!((0..3).all(|_| cluster.grants_within(20)));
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
