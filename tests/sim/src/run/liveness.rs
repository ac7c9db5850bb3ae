//! Faults that do not end, as in the liveness mode of `TigerBeetle`'s simulator.
//!
//! A majority of the voters, the core, can communicate, although its disks and links may be slow.
//! The other nodes may have any fault. The cluster must grant locks, and must not claim more health
//! than it has.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use evermind_raft::api::ClusterStatus;

use super::Run;
use crate::chaos::Fault;
use crate::clients::directed::prober;
use crate::disk::HANG_MS;
use crate::host::Pause;
use crate::net::HostId;
use crate::rng::Rng;
use crate::world::World;

/// The time without a grant that each leader may add: it may wait 12 s before it steps down, and
/// needs an election on slow disks. Each node outside the core may lead once.
const GAP_US_PER_LEADER: u64 = 15_000_000;
/// After this time without a grant, no node may call the cluster healthy.
const HEALTHY_GAP_US_MAX: u64 = 10_000_000;
/// The cluster must still grant locks this long after a fault began.
const OBSERVED_US: u64 = 8_000_000;
const CHECK_INTERVAL_US: u64 = 100_000;

/// 1 Mbit/s.
const SLOW_LINK_BYTES_PER_SECOND: u64 = 125_000;

impl Run {
    /// Starts permanent faults, and requires progress. If the leader then says that a voter may
    /// stop, stops one, and requires progress again.
    pub(super) fn permanent_faults(&mut self, rng: &Rng) -> Result<(), String> {
        if !self.is_quiet_again()? {
            return Ok(());
        }
        let core = choose_core(&self.world, rng);
        let sync_ms = rng.pick(&[0, 200, 500, 1_000]);
        let has_slow_links = rng.chance(400);
        let mut faults = Vec::new();
        for id in self.world.layout.machines() {
            if !core.contains(&id) {
                faults.push(outside_fault(&self.world, id, rng));
                continue;
            }
            if sync_ms > 0 && rng.chance(800) {
                faults.push(Fault::Stall(id, sync_ms));
            }
            if has_slow_links {
                faults.push(Fault::Bandwidth(id, SLOW_LINK_BYTES_PER_SECOND));
            }
        }
        for fault in &faults {
            self.chaos.start_permanent(&mut self.world, fault.clone());
        }
        let grants = Arc::new(AtomicU64::new(0));
        let counter = Arc::downgrade(&grants);
        self.world
            .add_client(|clients| prober::work(clients, counter));
        self.require_progress(&grants)
            .map_err(|why| format!("{why}; faults: {faults:?}"))?;
        self.names.count("progress under permanent faults", 1);

        if self
            .statuses()
            .iter()
            .any(|status| status.failure_tolerance() > Some(0))
        {
            let stopped = rng.pick(&core);
            self.chaos
                .start_permanent(&mut self.world, Fault::Kill(vec![stopped]));
            let progress = self.require_progress(&grants);
            progress.map_err(|why| {
                format!("unsafe stop: of node {stopped}: {why}; faults: {faults:?}")
            })?;
            self.names.count("permitted stop under permanent faults", 1);
        }
        Ok(())
    }

    /// Returns the status of each node that could answer a request.
    fn statuses(&self) -> Vec<ClusterStatus> {
        let places = self
            .world
            .places
            .iter()
            .filter(|(_, place)| !place.host.is_paused());
        let statuses = places.filter_map(|(id, place)| {
            let node = self.world.node(*id)?;
            place.host.enter(|| node.status())
        });
        statuses.collect()
    }

    /// Runs until there is a grant after [`OBSERVED_US`].
    fn require_progress(&mut self, grants: &AtomicU64) -> Result<(), String> {
        let began_us = self.world.now_us();
        let layout = self.world.layout;
        let gap_us_max = (layout.voters - layout.majority() as u64 + 1) * GAP_US_PER_LEADER;
        let mut granted_us = began_us;
        while granted_us < began_us + OBSERVED_US {
            self.steps(CHECK_INTERVAL_US)?;
            if grants.swap(0, Ordering::Relaxed) > 0 {
                granted_us = self.world.now_us();
            }
            let gap_us = self.world.now_us() - granted_us;
            let nodes = self.statuses();
            let seems_healthy = nodes.iter().any(|status| status.is_healthy() == Some(true));
            if gap_us > HEALTHY_GAP_US_MAX && seems_healthy {
                return Err(format!(
                    "healthy without grants: for {gap_us} us; nodes: {nodes:?}"
                ));
            }
            if gap_us > gap_us_max {
                return Err(format!("no progress: for {gap_us} us; nodes: {nodes:?}"));
            }
        }
        Ok(())
    }
}

/// Returns a majority of the machines, usually without the leader.
fn choose_core(world: &World, rng: &Rng) -> Vec<HostId> {
    let mut core: Vec<HostId> = world.layout.machines().collect();
    let mut outside = world.leader().filter(|_| rng.chance(600));
    while core.len() > world.layout.majority() {
        let id = outside.take().unwrap_or_else(|| rng.pick(&core));
        core.retain(|other| *other != id);
    }
    core
}

fn outside_fault(world: &World, id: HostId, rng: &Rng) -> Fault {
    let others = world.others(id).into_iter();
    let inbound: Vec<_> = others.clone().map(|other| (other, id)).collect();
    let outbound: Vec<_> = others.map(|other| (id, other)).collect();
    let links = match rng.between(0, 3) {
        0 => inbound,
        1 => outbound,
        _ => [inbound, outbound].concat(),
    };
    match rng.between(0, 9) {
        0 => Fault::Kill(vec![id]),
        1 => Fault::Pause(id, Pause::Process),
        2 => Fault::Stall(id, HANG_MS),
        3 => Fault::Cut(links),
        4..=6 => Fault::Stall(id, rng.pick(&[200, 1_000])),
        _ => Fault::BlackHole(links),
    }
}
