//! The operator who runs `evermind cluster upgrade`, in a cluster that starts at an older version.

use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::command::Action;
use evermind_lock::table::LockTable;

use crate::net::HostId;
use crate::rng::Rng;
use crate::world::World;

/// A fault can lose the request, so the operator repeats it at this interval.
const ASK_EVERY_US: u64 = 100_000;

/// The time from which the operator asks for the newest cluster version.
pub(super) struct Upgrade {
    from_us: u64,
}

impl Upgrade {
    /// An upgrade after the bootstrap, and before the first fault or scripted client.
    pub(super) const EARLY: Self = Self { from_us: 1_200_000 };

    /// Returns an upgrade that begins at a random time up to `latest_us`.
    pub(super) fn before(latest_us: u64, rng: &Rng) -> Self {
        Self {
            from_us: rng.between(Self::EARLY.from_us, latest_us),
        }
    }

    pub(super) fn tick(&self, world: &World) {
        let now_us = world.now_us();
        let is_due = now_us >= self.from_us && now_us.is_multiple_of(ASK_EVERY_US);
        if is_due
            && world.layout.first_cluster_version < CLUSTER_VERSION_MAX
            && world.leader().is_some_and(|id| is_outdated(world, id))
        {
            drop(world.decide(Action::RaiseClusterVersion(CLUSTER_VERSION_MAX)));
        }
    }

    /// Checks that every node of a recovered cluster has the newest cluster version.
    pub(super) fn check_finished(world: &World) -> Result<(), String> {
        match world.layout.machines().find(|id| is_outdated(world, *id)) {
            Some(id) => Err(format!("cluster version not raised: node {id}")),
            None => Ok(()),
        }
    }
}

fn is_outdated(world: &World, id: HostId) -> bool {
    world
        .node(id)
        .is_some_and(|node| node.read_local(LockTable::cluster_version) < CLUSTER_VERSION_MAX)
}
