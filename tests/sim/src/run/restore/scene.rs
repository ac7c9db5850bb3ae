//! A world that follows a script instead of random faults.

use evermind_checker::history::Moment;

use crate::net::HostId;
use crate::node::NODES;
use crate::rng::Rng;
use crate::world::World;

pub(super) const SECOND_US: u64 = 1_000_000;
/// Each step that waits for the cluster completes within this time.
const STEP_TIMEOUT_US: u64 = 15 * SECOND_US;

pub(super) struct Scene {
    pub(super) world: World,
    pub(super) rng: Rng,
    /// Selects a script's rare branches. It alternates between scripts and between rounds.
    pub(super) is_variant: bool,
    /// The coverage names of the situations that have occurred.
    pub(super) reached: Vec<&'static str>,
    /// The machines whose nodes are expected to exit.
    pub(super) may_exit: Vec<HostId>,
}

impl Scene {
    pub(super) fn now(&self) -> Moment {
        Moment(self.world.now_us() * 1_000)
    }

    /// Runs until a condition holds. Fails after [`STEP_TIMEOUT_US`].
    pub(super) fn until(
        &mut self,
        what: &str,
        mut is_so: impl FnMut(&World) -> bool,
    ) -> Result<(), String> {
        let by_us = self.world.now_us() + STEP_TIMEOUT_US;
        while !is_so(&self.world) {
            if self.world.now_us() > by_us {
                let nodes = self.world.view(None).nodes;
                let places = self.world.places.values();
                let empty = places.filter(|place| place.waits_because(""));
                let reasons: Vec<_> = empty
                    .map(|place| place.process.seen().waiting.reason())
                    .collect();
                return Err(format!(
                    "{what}: not in time; waiting: {reasons:?}; nodes: {nodes:?}"
                ));
            }
            self.steps(SECOND_US / 20)?;
        }
        Ok(())
    }

    /// Runs for a time. Fails if a node exits unexpectedly.
    pub(super) fn steps(&mut self, us: u64) -> Result<(), String> {
        let until_us = self.world.now_us() + us;
        while self.world.now_us() < until_us {
            self.world.tick();
        }
        let is_watched =
            |id: &&HostId| !self.may_exit.contains(id) && self.world.places[id].host.is_running();
        match NODES
            .iter()
            .filter(is_watched)
            .find_map(|id| self.world.ended(*id))
        {
            Some(ended) => Err(format!("a node exited without a fault: {ended:?}")),
            None => Ok(()),
        }
    }

    /// Runs for a random time between two bounds.
    pub(super) fn pause(&mut self, low_us: u64, high_us: u64) -> Result<(), String> {
        self.steps(self.rng.between(low_us, high_us))
    }

    /// Starts a machine again with an empty disk.
    pub(super) fn wipe(&mut self, id: HostId) {
        if self.world.places[&id].host.is_running() {
            self.world.power_off(id);
        }
        self.world.replace_disk(id);
        self.world.start(id);
    }
}
