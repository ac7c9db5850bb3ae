//! Loads the checkpoint of the lock table at startup.

use std::io;
use std::path::{Path, PathBuf};

use evermind_lock::record::{Record, RecordKey};
use evermind_lock::table::LockTable;

use super::{CheckpointMeta, META_KEY, UNFINISHED_KEY};
use crate::codec;
use crate::data_dir::{IF_EVERY_STATE_IS_LOST, REPLACE_OR_RESTORE};
use crate::disk::{Disk, parent_dir};
use crate::state_machine::error::StateOpenError;
use crate::state_machine::hash_key::hash_key;
use crate::state_machine::meta::StateMeta;
use crate::state_machine::options::StateMachineOptions;
use crate::state_machine::record::{self, Digest};
use crate::state_machine::table::{Scan, TableEngine, TableError, TableStore};
use crate::types::LogId;

pub(in crate::state_machine) struct RestoredTable {
    pub(in crate::state_machine) table: LockTable,
    pub(in crate::state_machine) meta: StateMeta,
    pub(in crate::state_machine) digest: Digest,
}

/// The opened checkpoint database and the lock table loaded from it.
pub(in crate::state_machine) struct CheckpointOnDisk {
    pub(in crate::state_machine) store: Box<dyn TableStore>,
    /// The lock table loaded from the checkpoint; `None` if the checkpoint is empty or unfinished.
    pub(in crate::state_machine) table: Option<RestoredTable>,
    /// The newest log entry covered by the last completed checkpoint, even if a later checkpoint is
    /// unfinished. This entry must also be covered by the log, or by a snapshot from a leader.
    pub(in crate::state_machine) covered: Option<LogId>,
}

/// Opens and reads the checkpoint. If `is_redundant`, the lock table can be rebuilt from the snapshot
/// and the log, and a damaged checkpoint is moved aside and replaced by an empty one. Otherwise
/// it may be the last copy of the state, and stays where it is.
pub(in crate::state_machine) fn load(
    options: &StateMachineOptions,
    is_redundant: bool,
) -> Result<CheckpointOnDisk, StateOpenError> {
    let dir = &options.table_dir;
    let io = |source| StateOpenError::Io {
        path: dir.clone(),
        source,
    };
    // 1. The engine may panic on a damaged directory. The marker lets the next start detect that.
    //    A kill leaves the marker too, so the last copy gets another try.
    let marker = OpeningMarker::new(&*options.disk, dir);
    if marker.exists().map_err(io)? {
        if is_redundant {
            set_aside(options, &"the process crashed while opening the checkpoint").map_err(io)?;
        } else {
            tracing::warn!(
                "the process ended while opening the checkpoint, and there is no snapshot; hint: if that repeats, the checkpoint is damaged: {IF_EVERY_STATE_IS_LOST}. Otherwise {REPLACE_OR_RESTORE}"
            );
        }
        marker.remove().map_err(io)?;
    }
    marker.create().map_err(io)?;
    // 2. Read all records and check their digest.
    let mut checkpoint = read(&*options.tables, dir);
    // 3. Start again with an empty checkpoint.
    if is_redundant && let Err(error @ TableError::Failed(_)) = &checkpoint {
        set_aside(options, error).map_err(io)?;
        checkpoint = read(&*options.tables, dir);
    }
    marker.remove().map_err(io)?;
    let path = dir.clone();
    checkpoint.map_err(|error| match error {
        TableError::Unsupported(reason) => StateOpenError::Unsupported { path, reason },
        TableError::Unavailable(source) => io(source),
        source @ TableError::Failed(_) if !is_redundant => {
            StateOpenError::LastCopyDamaged { path, source }
        }
        source => StateOpenError::Table { path, source },
    })
}

/// Deletes the checkpoint in `store` to make room, and returns an empty one.
pub(in crate::state_machine) fn discard(
    options: &StateMachineOptions,
    store: Box<dyn TableStore>,
) -> Result<Box<dyn TableStore>, StateOpenError> {
    let dir = &options.table_dir;
    drop(store);
    let deleted = options.tables.delete(dir);
    deleted.map_err(|source| StateOpenError::Io {
        path: dir.clone(),
        source,
    })?;
    tracing::warn!(path = %dir.display(), "the disk is full: deleted the checkpoint, which is rebuilt from the snapshot and the log");
    Ok(load(options, true)?.store)
}

fn set_aside(options: &StateMachineOptions, reason: &dyn std::fmt::Display) -> io::Result<()> {
    let dir = &options.table_dir;
    let aside = options.tables.set_aside(dir)?;
    tracing::warn!(
        path = %dir.display(), aside = ?aside, %reason,
        "the checkpoint of the lock table cannot be used; rebuilding the table from the snapshot and the log"
    );
    Ok(())
}

fn read(tables: &dyn TableEngine, dir: &Path) -> Result<CheckpointOnDisk, TableError> {
    let store = tables.open(dir)?;
    if let Some(meta) = store.get(record::META_RECORD_KEY)? {
        record::check_supported(&meta).map_err(TableError::Unsupported)?;
    }
    let table = match store.get(META_KEY)? {
        Some(meta) => Some(read_records(&*store, &meta)?),
        None => None,
    };
    // An unfinished checkpoint cannot be used, but it still shows which entries the log must have.
    let covered = match (&table, store.get(UNFINISHED_KEY)?) {
        (Some(table), _) => table.meta.last_applied(),
        (None, Some(meta)) => {
            let meta: CheckpointMeta = codec::decode(&meta).map_err(TableError::new)?;
            meta.state.last_applied()
        }
        (None, None) => None,
    };
    Ok(CheckpointOnDisk {
        store,
        table,
        covered,
    })
}

fn read_records(store: &dyn TableStore, meta: &[u8]) -> Result<RestoredTable, TableError> {
    let meta: CheckpointMeta = codec::decode(meta).map_err(TableError::new)?;
    let mut records = CheckpointRecords {
        scan: store.scan(),
        digest: Digest::default(),
        failure: None,
    };
    let table = LockTable::restore_with_hash_key(hash_key(), &mut records);
    if let Some(failure) = records.failure {
        return Err(failure);
    }
    // sled may lose or reorder writes at a power cut. The digest detects this.
    if records.digest.sum() != meta.digest {
        return Err(TableError::new("the digest of the records does not match"));
    }
    Ok(RestoredTable {
        table: table.map_err(TableError::new)?,
        meta: meta.state,
        digest: records.digest,
    })
}

/// Iterates over the records of a checkpoint. Stops at the first error and keeps it in `failure`.
struct CheckpointRecords<'a> {
    scan: Scan<'a>,
    digest: Digest,
    failure: Option<TableError>,
}

impl Iterator for CheckpointRecords<'_> {
    type Item = (RecordKey, Record);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let read = match self.scan.next()? {
                Ok((key, _)) if key == META_KEY || key == UNFINISHED_KEY => continue,
                Ok((key, value)) => {
                    self.digest.add(&key, &value);
                    record::decode(&key, &value).map_err(TableError::new)
                }
                Err(error) => Err(error),
            };
            return read.map_err(|error| self.failure = Some(error)).ok();
        }
    }
}

/// A marker file that exists while the checkpoint is being opened. Finding it at startup means that
/// the previous process crashed while opening the checkpoint.
struct OpeningMarker<'a> {
    disk: &'a dyn Disk,
    path: PathBuf,
}

impl<'a> OpeningMarker<'a> {
    fn new(disk: &'a dyn Disk, table_dir: &Path) -> Self {
        let mut path = table_dir.as_os_str().to_owned();
        path.push(".opening");
        Self {
            disk,
            path: path.into(),
        }
    }

    fn exists(&self) -> io::Result<bool> {
        self.disk.exists(&self.path)
    }

    fn create(&self) -> io::Result<()> {
        self.disk.create(&self.path)?.sync_data()?;
        self.disk.sync_dir(parent_dir(&self.path))
    }

    fn remove(&self) -> io::Result<()> {
        self.disk.remove(&self.path)?;
        self.disk.sync_dir(parent_dir(&self.path))
    }
}
