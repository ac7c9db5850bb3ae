//! The equivalent of `evermind backup restore`.

use std::path::Path;
use std::sync::Arc;

use evermind_lock::audit::{AuditEntry, AuditEvent};
use evermind_lock::lineage::{Ancestor, Lineage, short_id};
use evermind_lock::names::AuditText;
use evermind_lock::table::Restoration;
use evermind_raft::node::Clocks as _;
use evermind_storage::restore::{self, NewCluster, OldState};
use evermind_storage::state_machine::BackupFile;
use evermind_storage::testing::InlineExecutor;

use crate::disk::{DATA_DIR, HostDisk};
use crate::node::NODES;
use crate::rng::Rng;
use crate::trace;
use crate::world::World;

/// The flags of the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flag {
    None,
    Supersede,
    Drill,
}

/// Does on the first machine what `evermind backup restore` does without `--config`: it asks no seed.
pub(super) fn restore(
    world: &mut World,
    rng: &Rng,
    backup: &BackupFile,
    hold_off_ms: u64,
    flag: Flag,
) -> anyhow::Result<()> {
    let header = backup.header();
    let last = header.state.last_applied;
    let old = OldState {
        cluster: header.cluster,
        last: last.ok_or_else(|| anyhow::anyhow!("the backup is empty"))?,
        table: backup.load()?.view(),
    };
    let named = Ancestor {
        id: short_id(old.cluster),
        first_token: 0,
        is_named: true,
    };
    let old = match flag {
        Flag::None => old.into_successor(&[]),
        Flag::Supersede => old.into_successor(&[named]),
        Flag::Drill => OldState {
            table: old.table.with_lineage(Lineage::DRILL),
            ..old
        },
    };
    let place = world.places.get_mut(&NODES[0]).expect("a node");
    let (now_ms, next) = (place.host.clock().wall_ms(), old.table.next_fencing_token());
    let age_ms = now_ms - header.wall_ms;
    let restoration = Restoration {
        token_floor: restore::default_token_floor(next, age_ms, now_ms, rng.number()),
        hold_off_ms,
    };
    trace!(world.trace, "restore: {restoration:?}");
    let mut new = NewCluster {
        id: Default::default(),
        disk: rng.number().into(),
        restoration,
    };
    rng.fill(&mut new.id);
    let text = AuditText::new("restore-backup")?;
    let event = AuditEvent {
        at_ms: now_ms,
        entry: AuditEntry {
            by: text.clone(),
            address: text.clone(),
            request: text.clone(),
            action: text.clone(),
            details: text,
        },
        outcome: None,
    };
    place.disk = HostDisk::new(rng.named("restored disk"));
    let (disk, executor) = (Arc::new(place.disk.now()), Arc::new(InlineExecutor));
    let written = restore::write_to(disk, executor, Path::new(DATA_DIR), old, new, event);
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    place.node = runtime.block_on(written)?;
    // A restore that has returned must survive a power cut.
    place.disk.power_cut();
    Ok(())
}
