//! The table that a node has stored.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use evermind_lock::command::LicenceId;
use evermind_lock::names::Resource;
use evermind_lock::record::RecordKey;
use evermind_lock::table::{LockTable, RestoreError};
use evermind_storage::blocking::BlockingExecutor;
use evermind_storage::disk::Disk;
use evermind_storage::log::archive;
use evermind_storage::state_machine::{
    LogExtent, NoopObserver, StateMachine, StateMachineOptions, TableEngine,
};
use tokio::sync::watch;

use crate::committed::Committed;
use crate::records::{self, Records};
use crate::spec::LockState;

/// A table at one entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableState {
    /// The index of the last applied entry.
    pub applied: u64,
    /// All records of the table.
    pub records: Records,
    /// Every held lock, as clients may see it.
    pub held: BTreeMap<Resource, LockState>,
    /// The attempts of each licence in its current period.
    pub used: BTreeMap<LicenceId, u64>,
}

/// An error while reading a stopped node's table.
#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] evermind_storage::log::LogOpenError),
    /// The checkpoint and the snapshot cannot be used. Boxed because of its size.
    #[error(transparent)]
    StateMachine(#[from] Box<evermind_storage::state_machine::StateOpenError>),
    /// The records contradict each other.
    #[error("the records do not form a valid table: {0}")]
    Restore(#[from] RestoreError),
    /// The table is newer than the committed log.
    #[error("the table is at entry {applied}, the committed log ends at {last:?}")]
    Ahead {
        /// The index of the last entry that the table has applied.
        applied: u64,
        /// The index of the last committed entry.
        last: Option<u64>,
    },
}

impl TableState {
    /// Captures the state of `table`, which has applied the log up to `applied`.
    pub fn of(table: &LockTable, applied: u64) -> Self {
        let records = records::read(table);
        let locks = records.keys().filter_map(|key| match key {
            RecordKey::Lock(resource) => Some(resource),
            _ => None,
        });
        let held = locks.filter_map(|resource| {
            let view = table.lock(resource)?;
            let grant = view.oldest();
            let lock = LockState {
                token: grant.fencing_token,
                expires_ms: table.now_ms().saturating_add(grant.expires_in_ms),
                waiting: view.waiting,
                fifo: grant.fifo,
            };
            Some((resource.clone(), lock))
        });
        let licences = table.licences(None, usize::MAX, 0);
        Self {
            applied,
            held: held.collect(),
            used: licences.iter().map(|l| (l.id, l.usage.used)).collect(),
            records,
        }
    }

    /// Replays the whole committed log through the server's rules.
    pub fn replay(committed: &Committed) -> Self {
        Self::replay_with(committed, |_, _| {})
    }

    /// Works like [`Self::replay`], and passes the log index and the table to `look` after each command.
    pub(crate) fn replay_with(committed: &Committed, look: impl FnMut(u64, &LockTable)) -> Self {
        let mut table = LockTable::new().with_budget(committed.apply_budget());
        Self::apply_rest(&mut table, None, committed, look);
        Self::of(&table, committed.last_index().unwrap_or_default())
    }

    fn apply_rest(
        table: &mut LockTable,
        applied: Option<u64>,
        committed: &Committed,
        mut look: impl FnMut(u64, &LockTable),
    ) {
        let mut events = Vec::new();
        for entry in committed.iter() {
            if let Some(command) = entry.command
                && applied.is_none_or(|applied| entry.at.log_index > applied)
            {
                table.apply(entry.at, command, &mut events);
                events.clear();
                look(entry.at.log_index, table);
            }
        }
    }
}

/// The data of a stopped node.
pub struct StoredNode<'a> {
    /// The disk with the log and the snapshots.
    pub disk: Arc<dyn Disk>,
    /// The store with the checkpoint.
    pub tables: Arc<dyn TableEngine>,
    /// The executor for blocking work.
    pub executor: Arc<dyn BlockingExecutor>,
    /// The data directory, or a copy of it: opening it may remove files.
    pub dir: &'a Path,
}

impl StoredNode<'_> {
    /// Opens the table as the next start of the node would, and applies the rest of the committed log.
    ///
    /// # Errors
    /// If the node would not start, or its table is newer than the committed log.
    pub fn open(&self, committed: &Committed) -> Result<TableState, StoredError> {
        let segments = archive::segments(&*self.disk, &self.dir.join("wal"))?;
        let reach = archive::read(&*self.disk, &segments, |_| {})?;
        let last = reach.last.map(Into::into);
        let (_synced, watched) = watch::channel(last);
        let (machine, _checkpointer) = StateMachine::open(StateMachineOptions {
            disk: Arc::clone(&self.disk),
            executor: Arc::clone(&self.executor),
            tables: Arc::clone(&self.tables),
            table_dir: self.dir.join("table"),
            snapshot_dir: self.dir.join("snapshot"),
            log: LogExtent {
                last,
                purged: reach.purged.map(Into::into),
            },
            synced: watched,
            observer: Arc::new(NoopObserver),
            apply_budget: committed.apply_budget(),
        })
        .map_err(Box::new)?;
        let handle = machine.handle();
        let applied = handle.progress().last_applied.map(|id| id.index);
        if let Some(applied) = applied
            && committed.last_index().is_none_or(|last| last < applied)
        {
            return Err(StoredError::Ahead {
                applied,
                last: committed.last_index(),
            });
        }
        let table = match applied {
            Some(_) => LockTable::restore(handle.read(LockTable::view).records())?,
            None => LockTable::new(),
        };
        let mut table = table.with_budget(committed.apply_budget());
        TableState::apply_rest(&mut table, applied, committed, |_, _| {});
        Ok(TableState::of(
            &table,
            committed.last_index().unwrap_or_default(),
        ))
    }
}
