//! The lock table in memory, shared with its readers.

use std::sync::Arc;
use std::time::SystemTime;

use evermind_lock::changes::Changes;
use evermind_lock::table::{LockTable, TableView};
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use tokio::sync::watch;

use super::meta::StateMeta;
use super::observer::Progress;
use super::reentrancy_guard::ReentrancyGuard;
use crate::types::{LogId, StoredMembership};

pub(super) struct TableState {
    pub(super) table: LockTable,
    pub(super) last_applied: Option<LogId>,
    pub(super) membership: StoredMembership,
    /// The number of times a snapshot has replaced the lock table. After each replacement, the next
    /// checkpoint rewrites all records.
    pub(super) generation: u64,
    /// The number of entries, up to `last_applied`, that only carried the time.
    pub(super) trailing_ticks: u64,
}

impl TableState {
    pub(super) fn progress(&self) -> Progress {
        Progress {
            last_applied: self.last_applied,
            now_ms: self.table.now_ms(),
            wall_ms: self.table.wall_ms(),
            next_deadline_ms: self.table.next_deadline_ms(),
            member_changes: self.table.member_changes(),
        }
    }

    fn meta(&self) -> StateMeta {
        StateMeta {
            last_applied: self.last_applied.map(Into::into),
            membership: (&self.membership).into(),
            cluster_ms: self.table.now_ms(),
        }
    }
}

pub(super) struct StateView {
    pub(super) meta: StateMeta,
    pub(super) records: TableView,
}

/// An immutable view of the lock table, and the keys changed since the previous call of
/// [`SharedTable::changed`].
pub(super) struct Changed {
    pub(super) state: StateView,
    pub(super) changes: Changes,
    pub(super) generation: u64,
}

/// State shared by the state machine, its readers, the checkpointer and the snapshot builders.
pub(super) struct SharedTable {
    state: RwLock<TableState>,
    synced: watch::Receiver<Option<LogId>>,
    /// The last entry covered by a snapshot received from a leader. All entries up to it are
    /// durable, even if they were never in this node's log.
    installed: Mutex<Option<LogId>>,
    /// The last entry that the checkpoint covers, and the time at which its file was written. `None`
    /// while a start could not use the checkpoint.
    pub(super) checkpointed: Mutex<Option<(LogId, Option<SystemTime>)>>,
}

impl SharedTable {
    pub(super) fn new(
        state: TableState,
        synced: watch::Receiver<Option<LogId>>,
        installed: Option<LogId>,
    ) -> Self {
        Self {
            state: RwLock::new(state),
            synced,
            installed: Mutex::new(installed),
            checkpointed: Mutex::new(None),
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&TableState) -> T) -> T {
        let _guard = cfg!(debug_assertions).then(|| ReentrancyGuard::enter(&self.state));
        read(&self.state.read())
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, TableState> {
        self.state.write()
    }

    pub(super) fn progress(&self) -> Progress {
        self.read(TableState::progress)
    }

    /// Returns an immutable view of the lock table, in constant time.
    pub(super) fn view(&self) -> StateView {
        self.read(|state| StateView {
            meta: state.meta(),
            records: state.table.view(),
        })
    }

    /// Returns how many times the lock table has been replaced, and the last applied log entry.
    pub(super) fn position(&self) -> (u64, Option<LogId>) {
        self.read(|state| (state.generation, state.last_applied))
    }

    /// Returns an immutable view of the lock table, and the keys changed since the last call.
    pub(super) fn changed(&self) -> Changed {
        // Under one lock: the changes must lead to exactly this state.
        let mut state = self.write();
        Changed {
            state: StateView {
                meta: state.meta(),
                records: state.table.view(),
            },
            changes: state.table.take_changes(),
            generation: state.generation,
        }
    }

    pub(super) fn replace(&self, table: LockTable, meta: &StateMeta) -> Progress {
        let mut state = self.write();
        let old = std::mem::replace(&mut state.table, table);
        state.last_applied = meta.last_applied();
        state.membership = meta.membership();
        state.generation += 1;
        state.trailing_ticks = 0;
        let progress = state.progress();
        drop(state);
        // Drop the old table after the lock is released: freeing a large one takes long.
        drop(old);
        progress
    }

    pub(super) fn set_installed(&self, upto: Option<LogId>) {
        let mut installed = self.installed.lock();
        *installed = (*installed).max(upto);
    }

    pub(super) fn is_durable(&self, upto: Option<LogId>) -> bool {
        upto <= *self.installed.lock() || upto <= *self.synced.borrow()
    }

    /// Waits until all entries up to `upto` are durable. Returns `false` if the log stops first.
    pub(super) async fn durable(&self, upto: Option<LogId>) -> bool {
        if self.is_durable(upto) {
            return true;
        }
        let mut synced = self.synced.clone();
        synced.wait_for(|synced| upto <= *synced).await.is_ok()
    }
}

/// A handle for reading the lock table and its apply progress. Cheap to clone.
#[derive(Clone)]
pub struct StateMachineHandle(pub(super) Arc<SharedTable>);

impl StateMachineHandle {
    /// Calls `read` with the lock table. No log entry is applied meanwhile, so `read` must not
    /// block. It must not use this handle or a clone of it: a debug build panics if it does.
    pub fn read<T>(&self, read: impl FnOnce(&LockTable) -> T) -> T {
        self.0.read(|state| read(&state.table))
    }

    /// Works like [`Self::read`], and also passes the id of the last entry that the table includes.
    pub fn read_at<T>(&self, read: impl FnOnce(&LockTable, Option<LogId>) -> T) -> T {
        self.0.read(|state| read(&state.table, state.last_applied))
    }

    /// Returns an immutable view of the table, and its apply progress.
    pub fn view(&self) -> (TableView, Progress) {
        self.0.read(|state| (state.table.view(), state.progress()))
    }

    /// Returns how far the table has applied the log.
    pub fn progress(&self) -> Progress {
        self.0.progress()
    }

    /// Returns the last entry that the checkpoint covers, and the time at which its file was written.
    /// Returns `None` if a start could not use the checkpoint.
    pub(crate) fn checkpointed(&self) -> Option<(LogId, Option<SystemTime>)> {
        *self.0.checkpointed.lock()
    }

    /// Returns the index of the last applied entry that did more than carry the time.
    pub fn last_change(&self) -> u64 {
        self.0.read(|state| {
            state
                .last_applied
                .map_or(0, |id| id.index.saturating_sub(state.trailing_ticks))
        })
    }

    /// Returns the cluster's members as of the newest applied entry.
    pub fn membership(&self) -> StoredMembership {
        self.0.read(|state| state.membership.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handle() -> StateMachineHandle {
        let state = TableState {
            table: LockTable::new(),
            last_applied: None,
            membership: StoredMembership::default(),
            generation: 0,
            trailing_ticks: 0,
        };
        let (_, synced) = watch::channel(None);
        StateMachineHandle(Arc::new(SharedTable::new(state, synced, None)))
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "a nested read")]
    fn a_nested_read_panics_without_a_writer() {
        let table = handle();
        table.read(|_| table.clone().progress());
    }

    #[test]
    fn a_read_can_follow_another_and_contain_one_of_another_table() {
        let one = handle();
        let other = handle();
        assert_eq!(one.read(|_| other.last_change()), 0);
        assert_eq!(other.read(|_| one.last_change()), 0);
    }
}
