//! The configuration of the nodes' processes, and the disks on which they start.

use std::path::Path;
use std::time::Duration;

use evermind_lock::member::Role;
use evermind_raft::node::JoinConfig;
use evermind_raft::peer::Replaces;
use evermind_storage::data_dir::{ClusterId, DataDir, Enrolment};

use super::World;
use super::layout::{REPLACE_DEAD_AFTER, Setup};
use super::place::Place;
use crate::clients::directed::bootstrap::Bootstrap;
use crate::disk::{DATA_DIR, HostDisk};
use crate::net::HostId;
use crate::node::{Flags, Machine, Process, name};
use crate::trace;

impl World {
    /// The peer addresses of the initial members.
    pub fn seeds(&self) -> Vec<String> {
        let initial = 1..=self.layout.voters;
        initial.map(|id| self.zone.address(id)).collect()
    }

    /// Starts the initial members. With [`Setup::Names`], they then wait for an operator.
    pub fn start_initial_members(&mut self) {
        if self.layout.setup == Setup::Version1 {
            self.enrol_without_a_plan();
        }
        for id in 1..=self.layout.voters {
            self.start(id);
        }
    }

    /// Starts the initial members. With [`Setup::Names`], an operator bootstraps them at `node`.
    pub fn form_cluster(&mut self, node: HostId) {
        self.start_initial_members();
        if self.layout.has_names() {
            let bootstrap = Bootstrap {
                members: self.seeds(),
                ..Bootstrap::default()
            };
            self.add_client(move |clients| async move { bootstrap.finish(&clients, node).await });
        }
    }

    /// Writes the data directories as release 0.1.0 does before the first log entry.
    fn enrol_without_a_plan(&self) {
        let (rng, mut cluster) = (self.rng.named("release 0.1.0"), ClusterId::default());
        rng.fill(&mut cluster);
        for id in 1..=self.layout.voters {
            let (disk, path) = (self.places[&id].disk.now(), Path::new(DATA_DIR));
            let (disk_id, start) = (rng.number().into(), rng.number().into());
            let enrolment = match id {
                1 => Enrolment::Bootstrapping(cluster),
                _ => Enrolment::Member(cluster),
            };
            let dir = DataDir::open(&disk, path, disk_id, start, None);
            let enrolled = dir.and_then(|mut dir| dir.enrol(&disk, id, enrolment));
            enrolled.expect("an empty disk without faults");
        }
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
                (self.retired).push((place.node, disk.fork(), place.disk.archive()));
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
        let (seeds, flags) = if self.layout.has_names() {
            (self.seeds(), Flags::default())
        } else {
            (Vec::new(), self.flags(id, place))
        };
        Machine {
            id,
            name: name(id),
            advertised: id,
            zone: self.zone,
            seeds,
            flags,
            replace_dead_after: self.layout.has_spare.then_some(REPLACE_DEAD_AFTER),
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

    fn flags(&self, id: HostId, place: &Place) -> Flags {
        let (node, initial_cluster) = if place.is_restored {
            (place.node, [(place.node, self.zone.address(id))].into())
        } else {
            (id, (1..).zip(self.seeds()).collect())
        };
        Flags {
            node: place.join.is_none().then_some(node),
            initial_cluster,
            bootstraps: id == 1 && !place.is_restored,
            join: place.join.clone(),
        }
    }

    /// Gives a stopped machine a new disk. A node with the deprecated flags also gets a join token:
    /// as the spare node, if the cluster has one. Returns `false` if no other node can create one.
    pub fn replace_disk(&mut self, id: HostId) -> bool {
        let mut join = None;
        if !self.layout.has_names() {
            join = self.join_config(id);
            if join.is_none() {
                return false;
            }
        }
        let number = self.retired.len();
        let rng = self.rng.named(&format!("new disk {number}"));
        let place = self.places.get_mut(&id).expect("a node");
        let old = std::mem::replace(&mut place.disk, HostDisk::new(rng));
        (self.retired).push((place.node, old.now().fork(), old.archive()));
        place.join = join;
        true
    }

    fn join_config(&self, id: HostId) -> Option<JoinConfig> {
        let others = self.others(id);
        let token = others.iter().find_map(|other| {
            let place = &self.places[other];
            let node = place.process.seen().node.clone()?;
            // Valid for longer than the largest wall-clock error.
            let (token, _) =
                node.join_token(1, Duration::from_hours(2 * 365 * 24), Replaces::ByAddress);
            // The reservation may arrive after the joining node.
            place.host.spawn(async move {
                let _ = node.reserve_id(&token).await;
            });
            Some(token)
        })?;
        Some(JoinConfig {
            members: others.into_iter().map(|id| self.zone.address(id)).collect(),
            token: Some(token),
            role: self.joining_role(),
        })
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
