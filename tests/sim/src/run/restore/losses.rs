//! The behaviour of the old machines between the loss of a cluster and the end of its recovery.

use std::path::Path;

use evermind_checker::history::Reply;
use evermind_lock::command::Action;
use evermind_lock::member::Role;
use evermind_lock::outcome::Outcome;
use evermind_lock::table::LockTable;
use evermind_storage::data_dir::DataDir;

use super::scene::{SECOND_US, Scene};
use crate::clients::directed::bootstrap::Bootstrap;
use crate::disk::DATA_DIR;
use crate::net::HostId;
use crate::node::{Ended, NODES, name};

/// The nodes that keep their disks in an outage. They are a majority of the old cluster.
pub(super) const OLD: [HostId; 2] = [NODES[1], NODES[2]];

impl Scene {
    /// Wipes all disks. The nodes must wait for an operator.
    pub(super) fn lose_all_disks(&mut self) -> Result<(), String> {
        for id in NODES {
            self.wipe(id);
        }
        self.pause(SECOND_US / 5, 3 * SECOND_US)?;
        self.check_waiting(&NODES)
    }

    /// Wipes two disks. Their nodes must neither join nor bootstrap, and nothing may be granted. The
    /// operator then gives up the third disk.
    pub(super) fn lose_two_disks(&mut self) -> Result<(), String> {
        let survivor = self.rng.pick(&NODES);
        let wiped = self.world.others(survivor);
        for id in &wiped {
            self.wipe(*id);
        }
        let since_us = self.world.now_us();
        self.pause(0, SECOND_US)?;
        let (node, members) = (self.rng.pick(&wiped), self.world.seeds());
        let mut response = self.world.add_client(move |clients| async move {
            let bootstrap = Bootstrap {
                members,
                ..Bootstrap::default()
            };
            bootstrap.send(&clients, node).await
        });
        self.steps(5 * SECOND_US)?;
        match response.try_recv() {
            Ok((409, _)) => {}
            other => return Err(format!("bootstrap not refused: {other:?}")),
        }
        self.check_waiting(&wiped)?;
        if self.world.has_granted_since(since_us) {
            return Err("grant without a majority: two disks are wiped".to_owned());
        }
        self.reached.push("two wiped disks wait");
        self.wipe(survivor);
        Ok(())
    }

    pub(super) fn check_waiting(&self, empty: &[HostId]) -> Result<(), String> {
        match empty
            .iter()
            .find(|id| !self.world.places[id].waits_because(""))
        {
            Some(id) => Err(format!("empty node does not wait: {id}")),
            None => Ok(()),
        }
    }

    /// Starts a majority of the old cluster after the restore. Its nodes must stop and keep their
    /// data. If `is_partitioned`, they cannot reach the restored node at first, and so serve again:
    /// then only clients that name their cluster are safe.
    pub(super) fn bring_back_old_nodes(&mut self, is_partitioned: bool) -> Result<(), String> {
        self.may_exit = OLD.into();
        // The operator may not expect the machines back.
        let is_given_up = self.is_variant;
        if is_given_up {
            self.admit_old_names(Role::Leaving)?;
            self.reached
                .push("superseded although its name was removed");
        }
        if is_partitioned {
            let restored = self.world.node(NODES[0]).ok_or("no restored node")?;
            let first_token = restored.read_local(LockTable::first_token);
            drop(restored);
            self.until("the clients move on", |world| {
                world.clients.cluster.first_token() == first_token
            })?;
            // Requests that were sent before then name the old cluster.
            self.steps(SECOND_US + SECOND_US / 10)?;
            self.cut_off_old_nodes(true);
        }
        for id in OLD {
            self.world.start(id);
        }
        if is_partitioned {
            self.until("the old nodes serve", |world| {
                OLD.iter().all(|id| world.places[id].is_ready())
            })?;
            let since = self.now();
            self.pause(SECOND_US, 3 * SECOND_US)?;
            let is_refused = self.world.clients.recorder.with(|history| {
                let mut recent = history.records.iter().filter(|r| r.invoked > since);
                recent.any(|record| matches!(record.reply, Reply::Refused { status: 421, .. }))
            });
            self.reached
                .extend(is_refused.then_some("client refused by the old cluster"));
            self.cut_off_old_nodes(false);
        }
        self.expect_superseded()?;
        // The refusal is durable: it does not need the restored node.
        self.cut_off_old_nodes(true);
        for id in OLD {
            self.world.start(id);
        }
        self.expect_superseded()?;
        self.cut_off_old_nodes(false);
        self.may_exit.clear();
        if is_given_up {
            self.admit_old_names(Role::Voter)?;
        }
        self.reached.push(if is_partitioned {
            "superseded while serving"
        } else {
            "superseded at the start"
        });
        Ok(())
    }

    fn admit_old_names(&mut self, role: Role) -> Result<(), String> {
        for name in OLD.map(name) {
            let mut decided = self.world.decide(Action::AdmitName { name, role });
            self.steps(SECOND_US / 10)?;
            if decided.try_recv() != Ok(Outcome::Done) {
                return Err(format!("names not changed: {role:?}"));
            }
        }
        Ok(())
    }

    pub(super) fn cut_off_old_nodes(&self, is_cut: bool) {
        for (from, to) in OLD
            .into_iter()
            .flat_map(|id| [(NODES[0], id), (id, NODES[0])])
        {
            self.world.net.change(from, to, |link| link.cut = is_cut);
        }
    }

    fn expect_superseded(&mut self) -> Result<(), String> {
        self.until("the old nodes stop", |world| {
            OLD.iter().all(|id| world.ended(*id).is_some())
        })?;
        for id in OLD {
            let ended = self.world.ended(id);
            self.world.power_off(id);
            let disk = &self.world.places[&id].disk;
            let cluster = DataDir::cluster_of(&disk.now(), Path::new(DATA_DIR));
            let has_data = matches!(cluster, Ok(Some(_))) && !disk.is_marked_removed();
            match ended {
                Some(Ended::NotStarted(why) | Ended::Stopped(why))
                    if why.contains("superseded") && has_data => {}
                _ => {
                    return Err(format!(
                        "old node not superseded: {id}, {ended:?}; has data: {has_data}"
                    ));
                }
            }
        }
        Ok(())
    }
}
