//! The configuration of the nodes' processes, and the disks on which they start.

use std::path::Path;

use evermind_lock::member::Role;

use super::World;
use super::layout::REPLACE_DEAD_AFTER;
use super::place::Place;
use crate::clients::directed::bootstrap::Bootstrap;
use crate::disk::{DATA_DIR, HostDisk};
use crate::net::HostId;
use crate::node::{Machine, Process, name};
use crate::trace;

impl World {
    /// The peer addresses of the initial members.
    pub fn seeds(&self) -> Vec<String> {
        let initial = 1..=self.layout.voters;
        initial.map(|id| self.zone.address(id)).collect()
    }

    /// Starts the initial members, which then wait for an operator.
    pub fn start_initial_members(&mut self) {
        for id in 1..=self.layout.voters {
            self.start(id);
        }
    }

    /// Starts the initial members, and an operator bootstraps them at `node`.
    pub fn form_cluster(&mut self, node: HostId) {
        self.start_initial_members();

        let bootstrap = Bootstrap {
            members: self.seeds(),
            ..Bootstrap::default()
        };
        self.add_client(move |clients| async move { bootstrap.finish(&clients, node).await });
    }

    /// Starts a node's process.
    ///
    /// # Panics
    /// If one is running.
    pub fn start(&mut self, id: HostId) {
        self.net.power_on(id);
        let place = self.places.get_mut(&id).expect("a node");
        if place.disk.is_marked_removed() {
            // The checker needs the log that this start sets aside. The `node` file moves first.
            let disk = place.disk.now();
            if disk.files().contains(&Path::new(DATA_DIR).join("node")) {
                self.retired
                    .push((place.node, disk.fork(), place.disk.archive()));
            }
            place.disk.forget_node();
        }
        place.starts += 1;
        place.started_us = self.now_us;
        place.process = Process::default();
        let machine = self.machine(id, &self.places[&id]);
        trace!(self.trace, "node {id} starts");
        let place = self.places.get_mut(&id).expect("a node");
        place.host.start(machine.run(place.process.clone()));
    }

    pub(super) fn machine(&self, id: HostId, place: &Place) -> Machine {
        Machine {
            id,
            name: name(id),
            advertised: id,
            zone: self.zone,
            seeds: self.seeds(),
            replace_dead_after: self.layout.has_spare.then_some(REPLACE_DEAD_AFTER),
            has_redis: self.has_redis,
            net: self.net.clone(),
            disk: place.disk.clone(),
            clock: place.host.clock().clone(),
            rng: self.rng.named(&format!("node {id} start {}", place.starts)),
            log_kept: self.log_kept,
            apply_budget: self.apply_budget,
            timing: place.timing,
            leader_preference: place.leader_preference,
        }
    }

    /// Gives a stopped machine a new disk.
    pub fn replace_disk(&mut self, id: HostId) {
        let number = self.retired.len();
        let rng = self.rng.named(&format!("new disk {number}"));
        let place = self.places.get_mut(&id).expect("a node");
        let old = std::mem::replace(&mut place.disk, HostDisk::new(rng));
        self.retired
            .push((place.node, old.now().fork(), old.archive()));
    }

    /// The role of a machine that joins: the spare node, if the cluster has one.
    pub fn joining_role(&self) -> Role {
        if self.layout.has_spare {
            Role::Learner
        } else {
            Role::Voter
        }
    }
}
