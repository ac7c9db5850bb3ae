//! Restores the state machine from disk.

use std::sync::Arc;

use evermind_lock::table::LockTable;

use super::apply::StateMachine;
use super::checkpoint::{self, CheckpointOnDisk, Checkpointer, RestoredTable};
use super::error::StateOpenError;
use super::hash_key::hash_key;
use super::options::StateMachineOptions;
use super::record::Digest;
use super::shared_table::{SharedTable, TableState};
use super::snapshot::{SnapshotOrigin, SnapshotStore, SnapshotsOnDisk};
use super::table::is_full;
use crate::types::{LogId, StoredMembership};

impl StateMachine {
    /// Loads the lock table from the checkpoint or the snapshot, whichever is newer. openraft then
    /// applies the rest of the log. If the snapshot and the log can replace the checkpoint, it is
    /// moved aside if it is damaged, and deleted if the disk is full. Blocks.
    ///
    /// # Errors
    /// On an I/O error, if the checkpoint is in use, if the snapshot is invalid, if this binary
    /// does not support the snapshot or the checkpoint, or if log entries are missing.
    pub fn open(
        options: StateMachineOptions,
    ) -> Result<(StateMachine, Checkpointer), StateOpenError> {
        let snapshots = Arc::new(SnapshotStore::new(
            Arc::clone(&options.disk),
            Arc::clone(&options.executor),
            options.snapshot_dir.clone(),
        ));
        let io = |source| StateOpenError::Io {
            path: options.snapshot_dir.clone(),
            source,
        };

        // 1. Find the newest intact snapshot. A locally built one must not be ahead of the log.
        let found = snapshots.find()?;
        check_built_snapshots(&found, &options)?;
        // 2. Load the checkpoint. It may only cover more than the log if an installed snapshot
        //    does.
        let snapshot = found.newest.as_ref();
        let snapshot_end = snapshot.and_then(|(_, file)| file.meta().last_applied());
        let is_redundant = check_log_continues(snapshot_end, &options).is_ok();
        let CheckpointOnDisk {
            mut store,
            mut table,
            covered,
        } = checkpoint::load(&options, is_redundant)?;
        check_checkpoint(covered, &found, &options)?;
        // 3. Choose the newer of the two, or the snapshot if the checkpoint must make room. The log
        //    must continue it without a gap.
        let end = options.log.last.max(snapshot_end);
        let is_covered = is_redundant && covered.is_none_or(|covered| !is_beyond(covered, end));
        let makes_room = is_covered && is_full(&*options.disk, &options.table_dir);
        if makes_room {
            table = None;
        }
        let (restored, is_checkpoint) = choose(table, &found)?;
        let restored_end = restored
            .as_ref()
            .and_then(|restored| restored.meta.last_applied());
        check_log_continues(restored_end, &options)?;
        // 4. Only now delete anything: a failed start must leave every copy of the state.
        if makes_room {
            store = checkpoint::discard(&options, store)?;
        }
        let installed = installed(&found).max();
        snapshots.adopt(found).map_err(io)?;

        let digest = restored.as_ref().map(|restored| restored.digest);
        let state = match restored {
            Some(restored) => TableState {
                table: restored.table.with_budget(options.apply_budget),
                last_applied: restored.meta.last_applied(),
                membership: restored.meta.membership(),
                generation: 0,
                trailing_ticks: 0,
            },
            None => TableState {
                table: LockTable::with_hash_key(hash_key()).with_budget(options.apply_budget),
                last_applied: None,
                membership: StoredMembership::default(),
                generation: 0,
                trailing_ticks: 0,
            },
        };
        let table = Arc::new(SharedTable::new(state, options.synced, installed));
        let stored = digest.filter(|_| is_checkpoint);
        let observer = Arc::clone(&options.observer);
        let checkpointer = Checkpointer::new(
            Arc::clone(&table),
            Arc::clone(&snapshots),
            observer,
            store,
            stored,
        );
        let machine = StateMachine {
            table,
            snapshots,
            executor: options.executor,
            observer: options.observer,
            apply_budget: options.apply_budget,
            applied: Vec::new(),
            events: Vec::new(),
            lock_events: Vec::new(),
        };
        Ok((machine, checkpointer))
    }
}

/// Returns `true` if entry `id` has a higher term or a higher index than `last`. Terms never
/// decrease within a log, so a log that ends at `last` cannot contain such an entry.
fn is_beyond(id: LogId, last: Option<LogId>) -> bool {
    last.is_none_or(|last| id > last || id.index > last.index)
}

/// Returns the last log id of each snapshot received from a leader, including damaged ones: the
/// file name alone proves that the snapshot was installed.
fn installed(found: &SnapshotsOnDisk) -> impl Iterator<Item = LogId> {
    found
        .names()
        .filter(|(name, _)| name.origin == SnapshotOrigin::Installed)
        .map(|(name, _)| name.last())
}

fn check_built_snapshots(
    found: &SnapshotsOnDisk,
    options: &StateMachineOptions,
) -> Result<(), StateOpenError> {
    let mut built = found
        .names()
        .filter(|(name, _)| name.origin == SnapshotOrigin::Built);
    match built.find(|(name, _)| is_beyond(name.last(), options.log.last)) {
        Some((name, path)) => Err(StateOpenError::LogVanished {
            path: path.into(),
            covered: name.last(),
            log_last: options.log.last,
        }),
        None => Ok(()),
    }
}

fn check_checkpoint(
    covered: Option<LogId>,
    found: &SnapshotsOnDisk,
    options: &StateMachineOptions,
) -> Result<(), StateOpenError> {
    let Some(covered) = covered else {
        return Ok(());
    };
    if is_beyond(covered, options.log.last) && installed(found).all(|upto| upto < covered) {
        return Err(StateOpenError::LogVanished {
            path: options.table_dir.clone(),
            covered,
            log_last: options.log.last,
        });
    }
    Ok(())
}

/// Fails if the log begins later than a state that ends with the entry `state`.
fn check_log_continues(
    state: Option<LogId>,
    options: &StateMachineOptions,
) -> Result<(), StateOpenError> {
    match options.log.purged {
        Some(purged) if state.is_none_or(|state| state.index < purged.index) => {
            Err(StateOpenError::StateVanished {
                dir: options.snapshot_dir.clone(),
                purged,
                state,
            })
        }
        _ => Ok(()),
    }
}

/// Loads the lock table from the checkpoint or the snapshot, whichever is newer. The returned flag
/// is `true` if the checkpoint was used.
fn choose(
    checkpoint: Option<RestoredTable>,
    found: &SnapshotsOnDisk,
) -> Result<(Option<RestoredTable>, bool), StateOpenError> {
    let Some((_, snapshot)) = &found.newest else {
        let is_some = checkpoint.is_some();
        return Ok((checkpoint, is_some));
    };
    if let Some(checkpoint) = checkpoint
        && checkpoint.meta.last_applied >= snapshot.meta().last_applied
    {
        return Ok((Some(checkpoint), true));
    }
    let table = snapshot.load().map_err(|source| {
        let path = snapshot.path().into();
        match source.kind() {
            std::io::ErrorKind::InvalidData => StateOpenError::Snapshot { path, source },
            _ => StateOpenError::Io { path, source },
        }
    })?;
    let restored = RestoredTable {
        table,
        meta: snapshot.meta().clone(),
        digest: Digest::default(),
    };
    Ok((Some(restored), false))
}
