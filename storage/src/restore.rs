//! Makes a new cluster from the state of another one: offline, in the data directory of its only node.
//!
//! The other nodes join it. Were each restored on its own, they would disagree on the cluster's id and on the
//! next fencing token.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use evermind_lock::audit::AuditEvent;
use evermind_lock::command::{Action, AuditId, NodeId};
use evermind_lock::limits::AUDIT_EVENTS_MAX;
use evermind_lock::record::{Record, RecordKey};
use evermind_lock::table::{ApplyBudget, Frozen, LockTable, Restoration};
use futures_util::stream;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftStateMachine};

use crate::blocking::ThreadExecutor;
use crate::data_dir::{ClusterId, DataDir, DataDirError};
use crate::disk::{Disk, DryRunDisk, RealDisk};
use crate::entry::{LogIdRecord, MembershipRecord, StoredMembershipRecord};
use crate::log::{LogOpenError, LogOptions, LogStore};
use crate::state_machine::{
    LogExtent, NoopObserver, SledTables, StateMachine, StateMachineOptions, StateMeta,
    StateOpenError, write_restored,
};
use crate::types::Vote;

/// Why a cluster cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogOpenError),
    /// The state on disk cannot be opened.
    #[error(transparent)]
    State(#[from] StateOpenError),
    /// The directory was never the data directory of a member.
    #[error("{path} has no data of a cluster")]
    NoData {
        /// The directory.
        path: PathBuf,
    },
    /// The file system refused an operation, or the log cannot be read back.
    #[error("{path}")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
}

/// The state of a cluster that another one is made from.
#[derive(Debug)]
pub struct OldState {
    /// The cluster that it comes from.
    pub cluster: ClusterId,
    /// The newest entry that it covers.
    pub last: LogIdRecord,
    /// The table.
    pub table: Frozen,
}

/// What is new in a restored cluster. The random numbers must never have been used before.
#[derive(Debug, Clone, Copy)]
pub struct NewCluster {
    /// Its random number.
    pub id: ClusterId,
    /// The random number of the data directory.
    pub disk: u128,
    /// The token floor and the hold-off.
    pub restoration: Restoration,
}

/// Reads the newest state from the data directory of a stopped node, with every entry of its log: also those
/// of which nobody can know whether they were committed. The caller holds its [`DirLock`](crate::data_dir::DirLock).
///
/// Changes nothing in the directory. sled cannot open a checkpoint without writing to it, so it gets
/// a copy in the empty directory `scratch`.
///
/// # Errors
/// If the directory cannot be opened as a node would open it.
pub async fn read(path: &Path, scratch: &Path) -> Result<OldState, RestoreError> {
    let disk: Arc<dyn Disk> = Arc::new(DryRunDisk);
    let no_data = || RestoreError::NoData { path: path.into() };
    // Not `DataDir::open`: that creates what is missing.
    let cluster = DataDir::cluster_of(&*disk, path)?.ok_or_else(no_data)?;
    let dir = DataDir::open(&*disk, path, None, 0, 0, None)?;
    let executor = Arc::new(ThreadExecutor);
    let options = LogOptions::default();
    let mut log = LogStore::open(&dir.log(), Arc::clone(&disk), executor.clone(), options)?;
    let recovered = log.recovered();
    let (mut machine, _checkpoint) = StateMachine::open(StateMachineOptions {
        disk,
        executor,
        tables: Arc::new(SledTables),
        table_dir: copy_checkpoint(&dir.table(), scratch),
        snapshot_dir: dir.snapshot(),
        log: LogExtent {
            last: recovered.last,
            purged: recovered.purged,
        },
        synced: log.watch_synced(),
        observer: Arc::new(NoopObserver),
        apply_budget: ApplyBudget::default(),
    })?;
    let io = |source| RestoreError::Io {
        path: dir.log(),
        source,
    };
    let mut reader = log.get_log_reader().await;
    loop {
        let (applied, _) = machine.applied_state().await.map_err(io)?;
        let next = applied.map_or(0, |id| id.index + 1);
        let end = recovered.last.map_or(0, |id| id.index + 1);
        if next >= end {
            break;
        }
        // Bounded by bytes, so the log is read in steps.
        let entries = reader.limited_get_log_entries(next, end);
        let entries = entries.await.map_err(io)?;
        let entries = entries.into_iter().map(|entry| Ok((entry, None)));
        machine.apply(stream::iter(entries)).await.map_err(io)?;
    }
    log.shutdown().await;
    let handle = machine.handle();
    let last = handle.progress().last_applied.ok_or_else(no_data)?;
    Ok(OldState {
        cluster,
        last: last.into(),
        table: handle.read(LockTable::freeze),
    })
}

/// Returns the directory of the copy. It does not exist if the checkpoint cannot be copied, or if
/// opening it has crashed the node: the snapshot and the log have the same state.
fn copy_checkpoint(table: &Path, scratch: &Path) -> PathBuf {
    fn copy(from: &Path, to: &Path) -> io::Result<()> {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let (from, to) = (entry.path(), to.join(entry.file_name()));
            if entry.file_type()?.is_dir() {
                copy(&from, &to)?;
            } else {
                // Not `fs::copy`: that keeps a read-only mode.
                io::copy(&mut fs::File::open(from)?, &mut fs::File::create(to)?)?;
            }
        }
        Ok(())
    }
    let to = scratch.join("table");
    if !table.with_extension("opening").exists() && copy(table, &to).is_err() {
        let _ = fs::remove_dir_all(&to);
    }
    to
}

/// Returns the records of the new cluster. The audit log ends with `event`, if the level has one.
fn records(
    old: Frozen,
    restoration: Restoration,
    event: AuditEvent,
) -> impl Iterator<Item = (RecordKey, Record)> {
    let ids = old.records().filter_map(|(key, _)| match key {
        RecordKey::Audit(AuditId(id)) => Some(id),
        _ => None,
    });
    let id = ids.max().unwrap_or(0).saturating_add(1);
    let dropped = RecordKey::Audit(AuditId(id.saturating_sub(AUDIT_EVENTS_MAX as u64)));
    let has_log = old.level() >= Action::BeginAudit(event.entry.clone()).level();
    let added = has_log.then_some((RecordKey::Audit(AuditId(id)), Record::Audit(event)));
    let records = old.into_restored(restoration);
    records.filter(move |(key, _)| *key != dropped).chain(added)
}

/// Writes the data directory of the only node of a new cluster, with `event` in its audit log.
/// Returns the id of the node.
///
/// # Errors
/// If the directory is not empty, or the file system refuses a write. Then the directory is unfinished, and
/// both a node and another restore refuse it.
pub async fn write(
    path: &Path,
    old: OldState,
    new: NewCluster,
    event: AuditEvent,
) -> Result<NodeId, RestoreError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let node = old.table.restored_node();
    let io = |source| RestoreError::Io {
        path: path.into(),
        source,
    };
    // 1. From here on the directory is refused, until the last step.
    DataDir::begin_restore(&*disk, path)?;

    // 2. The state, as a snapshot.
    let meta = StateMeta {
        last_applied: Some(old.last),
        membership: StoredMembershipRecord {
            log_id: Some(old.last),
            membership: MembershipRecord {
                configs: vec![[node].into()],
                nodes: [node].into(),
            },
        },
        cluster_ms: old.table.now_ms(),
    };
    let records = records(old.table, new.restoration, event);
    let snapshots = DataDir::snapshot_dir(path);
    write_restored(Arc::clone(&disk), &snapshots, meta, records).map_err(io)?;

    // 3. A vote in a higher term than any entry has. Otherwise the node would be elected in a term of the past.
    let executor = Arc::new(ThreadExecutor);
    let options = LogOptions::default();
    let mut log = LogStore::open(
        &DataDir::log_dir(path),
        Arc::clone(&disk),
        executor,
        options,
    )?;
    let vote = Vote::new(old.last.term + 1, node);
    log.save_vote(&vote).await.map_err(io)?;
    log.shutdown().await;

    // 4. The directory becomes a member's.
    DataDir::finish_restore(&*disk, path, node, new.id, new.disk)?;
    Ok(node)
}
