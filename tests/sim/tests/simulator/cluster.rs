//! A simulated cluster for tests of one fault.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use evermind_raft::api::ClusterStatus;
use evermind_sim::clients::directed::prober;
use evermind_sim::net::{HostId, Link};
use evermind_sim::node::NODES;
use evermind_sim::rng::Rng;
use evermind_sim::trace::Trace;
use evermind_sim::world::World;

use crate::rerun_hint::RerunHint;

/// A cluster of three nodes, each of which is asked for a lock once a second.
pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) leader: HostId,
    pub(crate) followers: Vec<HostId>,
    pub(crate) grants: Arc<AtomicU64>,
    _rerun_hint: RerunHint,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        Self::start_with(1, |_| {})
    }

    /// Starts the cluster of a seed, after `prepare` has changed its machines or links.
    pub(crate) fn start_with(seed: u64, prepare: impl FnOnce(&mut World)) -> Self {
        let mut world = World::new(&Rng::new(seed), Trace::new(None));
        prepare(&mut world);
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
    pub(crate) fn within(&mut self, seconds: u64, mut is_done: impl FnMut(&Self) -> bool) -> bool {
        (0..seconds * 20).any(|_| {
            (0..50).for_each(|_| self.world.tick());
            is_done(self)
        })
    }

    pub(crate) fn grants_within(&mut self, seconds: u64) -> bool {
        self.grants.store(0, Ordering::Relaxed);
        self.within(seconds, |cluster| {
            cluster.grants.load(Ordering::Relaxed) > 0
        })
    }

    pub(crate) fn status(&self, id: HostId) -> ClusterStatus {
        let node = self.world.node(id).unwrap();
        self.world.places[&id].host.enter(|| node.status()).unwrap()
    }

    pub(crate) fn is_ready(&self, id: HostId) -> bool {
        self.world.node(id).unwrap().is_ready()
    }

    pub(crate) fn slow_disk(&self, id: HostId, sync_ms: u64) {
        self.world.places[&id]
            .disk
            .set_pace(|pace| pace.stall_ms = sync_ms);
    }

    pub(crate) fn change_links(&self, id: HostId, change: impl Fn(&mut Link)) {
        for other in self.world.others(id) {
            self.world.net.change(id, other, &change);
            self.world.net.change(other, id, &change);
        }
    }
}
