//! A bootstrap from a backup. The coordinator alone restores it, and the others join by name.

use std::sync::Arc;

use evermind_lock::audit::{AuditEntry, AuditEvent};
use evermind_lock::names::AuditText;
use evermind_lock::table::Restoration;
use evermind_storage::blocking::offload;
use evermind_storage::data_dir::{BootstrapPlan, DataDir};
use evermind_storage::restore::{NewCluster, OldState, default_hold_off_ms, write_into};
use evermind_storage::state_machine::BackupFile;

use super::checks::first_token;
use super::error::BootstrapError;
use crate::node::lifecycle::config::{Environment, StartError};

/// A backup that is loaded and ready to be written.
pub(super) struct Restore {
    old: OldState,
    new: NewCluster,
    at_ms: u64,
}

impl Restore {
    /// Loads `backup` as the state of the cluster in `plan`.
    pub(super) async fn load(
        environment: &Environment,
        backup: BackupFile,
        plan: &BootstrapPlan,
        hold_off_ms: Option<u64>,
    ) -> Result<Self, BootstrapError> {
        let header = backup.header().clone();
        let last = header.state.last_applied;
        let last = last.ok_or_else(|| BootstrapError::Backup("it is empty".to_owned()))?;
        let load = move || backup.load().map(|table| table.freeze());
        let table = offload(&*environment.executor, "load-backup", load).await;
        let table = table.map_err(|error| BootstrapError::Backup(error.to_string()))?;
        let at_ms = environment.clocks.wall_ms();
        let age_ms = at_ms.checked_sub(header.wall_ms).ok_or_else(|| {
            BootstrapError::Clock("this node's clock shows a time before the backup".to_owned())
        })?;
        let restoration = Restoration {
            token_floor: first_token(table.next_fencing_token(), age_ms, at_ms)?,
            hold_off_ms: hold_off_ms.unwrap_or_else(|| default_hold_off_ms(&table)),
        };
        let names = plan.members.iter().filter_map(|member| member.name.clone());
        Ok(Self {
            old: OldState {
                cluster: header.cluster,
                last,
                table: table.with_admitted_names(names),
            },
            new: NewCluster {
                id: plan.cluster,
                disk: 0,
                restoration,
            },
            at_ms,
        })
    }

    /// Makes `dir` the directory of the restored cluster's only member. Blocks.
    pub(super) async fn write(
        self,
        environment: &Environment,
        dir: &mut DataDir,
    ) -> Result<(), StartError> {
        let Restoration {
            token_floor,
            hold_off_ms,
        } = self.new.restoration;
        let text = |text: &str| AuditText::new(text).expect("the text is short and printable");
        let event = AuditEvent {
            at_ms: self.at_ms,
            entry: AuditEntry {
                by: text("bootstrap"),
                address: text(""),
                request: text(""),
                action: text("restore-backup"),
                details: text(&format!("floor={token_floor} hold-off={hold_off_ms}ms")),
            },
            outcome: Some(text("done")),
        };
        let (disk, executor) = (&environment.disk, &environment.executor);
        let (disk, executor) = (Arc::clone(disk), Arc::clone(executor));
        write_into(disk, executor, dir, self.old, self.new, event).await?;
        tracing::info!(
            token_floor,
            hold_off_ms,
            "restored the cluster from a backup"
        );
        Ok(())
    }
}
