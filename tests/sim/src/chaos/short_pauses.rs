//! The pauses of processes on overcommitted hosts.

use std::collections::BTreeMap;

use crate::host::Pause;
use crate::net::HostId;
use crate::rng::Rng;
use crate::world::World;

const RUN_US: u64 = 100_000;
const PAUSE_US_MAX: u64 = 900_000;

/// Pauses processes for up to 0.9 s after every 0.1 s that they have run.
#[derive(Debug, Default)]
pub struct ShortPauses {
    /// The time at which each process next pauses or resumes.
    switch_us: BTreeMap<HostId, u64>,
}

impl ShortPauses {
    /// Pauses or resumes the process of a machine, if that is due.
    pub fn tick(&mut self, world: &mut World, id: HostId, rng: &Rng) {
        let now_us = world.now_us();
        let host = &mut world.places.get_mut(&id).expect("a node").host;
        let switch_us = self.switch_us.entry(id).or_default();
        if now_us < *switch_us || !host.is_running() {
            return;
        }
        if host.is_paused() {
            host.resume();
            *switch_us = now_us + RUN_US;
        } else {
            host.pause(Pause::Process);
            *switch_us = now_us + rng.between(0, PAUSE_US_MAX);
        }
    }

    /// Lets the process of a machine run without pauses again.
    pub fn end(&mut self, world: &mut World, id: HostId) {
        self.switch_us.remove(&id);
        world.places.get_mut(&id).expect("a node").host.resume();
    }
}
