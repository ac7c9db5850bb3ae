//! Reads the state of a stopped node whose log is missing or damaged.

use std::path::Path;
use std::sync::Arc;

use evermind_lock::lineage::short_id;
use evermind_lock::table::{ApplyBudget, LockTable};
use tokio::sync::watch;

use super::{OldState, RestoreError, apply, cluster_of, copy_checkpoint};
use crate::blocking::ThreadExecutor;
use crate::data_dir::{ClusterId, DataDir};
use crate::disk::DryRunDisk;
use crate::entry::LogIdRecord;
use crate::log::archive;
use crate::state_machine::{
    BackupFile, LogExtent, NoopObserver, SledTables, StateMachine, StateMachineOptions,
};
use crate::{preflight, rescue};

/// The end of a log that no checkpoint or snapshot is ahead of.
const ENDLESS: LogIdRecord = LogIdRecord {
    term: u64::MAX,
    index: u64::MAX,
};

/// Works like [`read`](super::read), but tolerates a missing or damaged log. Applies the entries
/// that still follow the newer of the checkpoint and the snapshot, and returns that state or the
/// [rescued backup](rescue), whichever is newer. Like a backup, the result may lack acknowledged
/// changes. Blocks.
///
/// # Errors
/// If `path` has no cluster data or no intact state, or on an I/O error.
pub async fn read_without_log(
    path: &Path,
    scratch: &Path,
    named: Option<ClusterId>,
) -> Result<OldState, RestoreError> {
    let cluster = cluster_of(path, named)?;
    preflight::check(&DryRunDisk, path)?;
    let (mut machine, _checkpoint) = StateMachine::open(StateMachineOptions {
        disk: Arc::new(DryRunDisk),
        executor: Arc::new(ThreadExecutor),
        tables: Arc::new(SledTables),
        table_dir: copy_checkpoint(path, scratch)?,
        snapshot_dir: DataDir::snapshot_dir(path),
        log: LogExtent {
            last: Some(ENDLESS.into()),
            purged: None,
        },
        synced: watch::channel(None).1,
        observer: Arc::new(NoopObserver),
        apply_budget: ApplyBudget::default(),
    })?;
    let handle = machine.handle();
    let log = DataDir::log_dir(path);
    let entries = archive::salvage(&DryRunDisk, &log, handle.progress().last_applied)?;
    let applied = apply(&mut machine, entries).await;
    applied.map_err(|source| RestoreError::Io { path: log, source })?;
    let stored = handle.progress().last_applied.map(|last| OldState {
        cluster,
        last: last.into(),
        table: handle.read(LockTable::view),
    });
    let states = stored.into_iter().chain(rescued(path, cluster));
    let newest = states.max_by_key(|state| state.last);
    newest.ok_or_else(|| RestoreError::NoCheckpoint { path: path.into() })
}

/// Returns the state in the rescued backup, if that is intact. A backup of another cluster is left
/// over from an earlier use of the directory.
fn rescued(path: &Path, cluster: ClusterId) -> Option<OldState> {
    let backup = BackupFile::open(&rescue::path(path)).ok();
    let backup = backup.filter(|backup| short_id(backup.header().cluster) == short_id(cluster))?;
    Some(OldState {
        cluster,
        last: backup.header().state.last_applied?,
        table: backup.load().ok()?.view(),
    })
}
