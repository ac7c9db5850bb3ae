//! An operator's mistakes on one machine of a healthy cluster. None may disturb the other two.

use bytes::Bytes;
use evermind_storage::state_machine::BackupFile;

use super::command::{self, Flag};
use super::losses::OLD;
use super::scene::{SECOND_US, Scene};
use crate::clients::directed::bootstrap::Bootstrap;
use crate::node::NODES;

impl Scene {
    /// Restores `backup` beside the running cluster, runs a drill, and bootstraps behind a partition.
    pub(super) fn make_slips(&mut self, backup: &Bytes) -> Result<(), String> {
        let backup = BackupFile::from_bytes(backup.to_vec()).map_err(|why| why.to_string())?;
        let id = NODES[0];

        self.cut_off_old_nodes(true);
        self.restore_here(&backup, Flag::None)?;
        self.until("the restored node waits for its seeds", |world| {
            world.places[&id].waits_because("does not respond")
        })?;
        self.cut_off_old_nodes(false);
        self.until("the restored node finds the leader", |world| {
            world.places[&id].waits_because("has a leader")
        })?;
        self.expect_majority("restore beside a leader waits")?;

        self.restore_here(&backup, Flag::Drill)?;
        self.until("the drill serves", |world| world.places[&id].is_ready())?;
        self.expect_majority("drill beside a leader")?;

        self.cut_off_old_nodes(true);
        self.wipe(id);
        self.steps(2 * SECOND_US)?;
        let members = self.world.seeds()[..1].to_vec();
        self.world.add_client(move |clients| async move {
            let bootstrap = Bootstrap {
                members,
                ..Bootstrap::default()
            };
            bootstrap.send(&clients, id).await
        });
        self.expect_majority("bootstrap with silent seeds refused")?;
        self.cut_off_old_nodes(false);
        self.check_waiting(&[id])
    }

    fn restore_here(&mut self, backup: &BackupFile, flag: Flag) -> Result<(), String> {
        self.world.power_off(NODES[0]);
        command::restore(&mut self.world, &self.rng, backup, 0, flag)
            .map_err(|why| why.to_string())?;
        self.world.start(NODES[0]);
        Ok(())
    }

    /// Checks that the other nodes still serve after their next survey of the seeds.
    fn expect_majority(&mut self, situation: &'static str) -> Result<(), String> {
        self.steps(3 * SECOND_US)?;
        self.reached.push(situation);
        self.until("the majority serves", |world| {
            OLD.iter().all(|id| world.places[id].is_ready())
        })
    }
}
