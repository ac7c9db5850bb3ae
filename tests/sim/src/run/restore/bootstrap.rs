//! A bootstrap during which nodes crash, and which two operators may request at once.

use evermind_storage::testing::Fault;

use super::scene::Scene;
use crate::chaos::is_whole;
use crate::clients::directed::bootstrap::Bootstrap;
use crate::net::HostId;
use crate::node::NODES;

/// A bootstrap without faults takes about this long, up to the first election.
const BOOTSTRAP_US: u64 = 60_000;

impl Scene {
    /// Bootstraps the empty nodes, and waits until all of them vote.
    pub(super) fn bootstrap(&mut self, bootstrap: &Bootstrap) -> Result<(), String> {
        let first = self.rng.pick(&NODES);
        let mut coordinators = vec![first];
        if !self.is_variant {
            coordinators.push(self.rng.pick(&self.world.others(first)));
            self.reached.push("bootstrap with two operators");
        }
        let mut operators = Vec::new();
        for node in coordinators.iter().copied() {
            let bootstrap = bootstrap.clone();
            let finish = move |clients| async move { bootstrap.finish(&clients, node).await };
            operators.push(self.world.add_client(finish));
        }
        // A coordinator that loses its disk after the commit leaves the others without a log.
        if coordinators.len() == 1 {
            self.pause(0, BOOTSTRAP_US)?;
            self.wipe(self.rng.pick(&self.world.others(first)));
            self.reached.push("bootstrap with a wiped disk");
        }
        for _ in 0..self.rng.between(0, 3) {
            self.pause(0, BOOTSTRAP_US)?;
            let is_running = operators
                .iter()
                .any(tokio::sync::oneshot::Receiver::is_empty);
            self.reached
                .extend(is_running.then_some("bootstrap with a crash"));
            self.crash(self.rng.pick(&[first, self.rng.pick(&NODES)]))?;
        }
        self.until("the bootstrap ends", |world| {
            is_whole(world) && operators.iter().all(|operator| !operator.is_empty())
        })?;
        let clusters: Vec<_> = operators
            .iter_mut()
            .map(|operator| operator.try_recv().ok().flatten())
            .collect();
        if clusters
            .iter()
            .any(|cluster| cluster.is_none() || *cluster != clusters[0])
        {
            return Err(format!("second cluster: {clusters:?}"));
        }
        Ok(())
    }

    /// Kills a node, or cuts its power in one of its next disk calls. Then starts it again.
    fn crash(&mut self, id: HostId) -> Result<(), String> {
        if self.rng.chance(300) {
            self.world.kill(id);
        } else {
            let disk = self.world.places[&id].disk.now();
            disk.fail_at(disk.calls() + self.rng.between(0, 20), Fault::PowerOff);
            let by_us = self.world.now_us() + BOOTSTRAP_US;
            while !disk.is_off() && self.world.now_us() < by_us {
                self.world.tick();
            }
            self.world.power_off(id);
        }
        self.pause(0, 5 * BOOTSTRAP_US)?;
        self.world.start(id);
        Ok(())
    }
}
