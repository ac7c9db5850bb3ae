//! Writes the changed records of the lock table to its checkpoint.

use std::sync::Arc;

use evermind_lock::record::RecordKey;
use evermind_lock::table::TableView;

use super::{CheckpointMeta, META_KEY, UNFINISHED_KEY};
use crate::codec;
use crate::state_machine::meta::StateMeta;
use crate::state_machine::observer::Observer;
use crate::state_machine::record::{Digest, RawRecord, encode_key, encode_record};
use crate::state_machine::shared_table::{Changed, SharedTable, StateView};
use crate::state_machine::snapshot::SnapshotStore;
use crate::state_machine::table::{TableError, TableStore, WriteBatch};
use crate::types::LogId;

/// Maximum number of changes in one atomic batch. The limit bounds sled's memory use. A checkpoint
/// with more changes is marked as unfinished, and then written one change at a time.
const BATCH_CHANGES_MAX: usize = 1024;

/// The result of [`Checkpointer::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckpointStep {
    /// Nothing was applied since the last checkpoint.
    Unchanged,
    /// The checkpoint is postponed, because the log has not yet synced all applied entries, or
    /// because the snapshot is lost.
    Waiting,
    /// The checkpoint is postponed, because the disk is almost full.
    DiskFull,
    /// An earlier step has failed, so there are no further checkpoints.
    Disabled,
    /// A checkpoint was written.
    Written {
        /// The number of records put or deleted.
        records: usize,
        /// True if the whole table was written, not only the changes.
        whole: bool,
    },
}

/// The contents of the next checkpoint, captured from the lock table at one log index.
struct Pending {
    meta: StateMeta,
    generation: u64,
    contents: Contents,
}

enum Contents {
    /// The changed records, encoded; `None` for a deleted key. Encoded eagerly, because holding a
    /// copy-on-write view of the lock table makes writes to the table more expensive.
    Changes(Vec<(Vec<u8>, Option<Vec<u8>>)>),
    /// All records. Used when the stored checkpoint does not match the lock table.
    Whole(Box<TableView>),
}

/// Writes incremental checkpoints of the lock table.
///
/// Each checkpoint writes the last applied log index and the records that changed since the
/// previous checkpoint. A record added and removed between two checkpoints is never written. A
/// checkpoint covers only synced log entries, so it is never ahead of the log after a power cut.
pub struct Checkpointer {
    shared: Arc<SharedTable>,
    snapshots: Arc<SnapshotStore>,
    observer: Arc<dyn Observer>,
    store: Box<dyn TableStore>,
    digest: Digest,
    written: Option<LogId>,
    generation: u64,
    /// True if the stored records are out of sync, so the next checkpoint must write all records.
    rewrite: bool,
    /// True if the stored checkpoint is marked as unfinished with [`UNFINISHED_KEY`].
    unfinished: bool,
    waiting: Option<Pending>,
    /// True if a step has failed. sled repeats an I/O error for as long as it is open.
    is_poisoned: bool,
}

impl Checkpointer {
    /// Creates a checkpointer that writes to `store`. `stored` is the digest of the records in
    /// `store`, or `None` if those records do not match the lock table and must all be rewritten.
    pub(in crate::state_machine) fn new(
        shared: Arc<SharedTable>,
        snapshots: Arc<SnapshotStore>,
        observer: Arc<dyn Observer>,
        store: Box<dyn TableStore>,
        stored: Option<Digest>,
    ) -> Self {
        let (generation, written) = shared.position();
        *shared.checkpointed.lock() = stored.and(written).map(|last| (last, store.modified()));
        Self {
            shared,
            snapshots,
            observer,
            store,
            digest: stored.unwrap_or_default(),
            written,
            generation,
            rewrite: stored.is_none(),
            unfinished: false,
            waiting: None,
            is_poisoned: false,
        }
    }

    /// Writes a checkpoint if the lock table has changed. Blocks, but locks the table only briefly.
    /// Fails on a storage engine error, after which no further checkpoint is written.
    pub fn step(&mut self) -> Result<CheckpointStep, TableError> {
        let postponed = if self.is_poisoned {
            CheckpointStep::Disabled
        } else if self.store.is_disk_full() {
            CheckpointStep::DiskFull
        } else if self.snapshots.lost().is_some() {
            // The checkpoint is now the only copy, and a kill during a write could destroy it.
            CheckpointStep::Waiting
        } else {
            return self.write().inspect_err(|error| {
                self.is_poisoned = true;
                if !matches!(error, TableError::Unavailable(_)) {
                    *self.shared.checkpointed.lock() = None;
                }
            });
        };
        // The changes would pile up in memory, so the next checkpoint writes all records.
        self.rewrite = true;
        self.waiting = None;
        drop(self.shared.changed());
        Ok(postponed)
    }

    fn write(&mut self) -> Result<CheckpointStep, TableError> {
        // 1. Take the changes, unless the previous step's changes are still waiting for the log.
        let (generation, applied) = self.shared.position();
        let waiting = self.waiting.take();
        let pending = match waiting.filter(|pending| pending.generation == generation) {
            Some(pending) => pending,
            None if applied == self.written && generation == self.generation && !self.rewrite => {
                return Ok(CheckpointStep::Unchanged);
            }
            None => self.take_pending(),
        };
        // 2. Wait until the log has synced all covered entries.
        if !self.shared.is_durable(pending.meta.last_applied()) {
            self.waiting = Some(pending);
            return Ok(CheckpointStep::Waiting);
        }
        self.observer.persist();
        // 3. Write the records, then the header.
        let (records, whole) = match pending.contents {
            Contents::Changes(changes) => (self.write_changes(changes, &pending.meta)?, false),
            Contents::Whole(records) => (self.write_whole(*records, &pending.meta)?, true),
        };
        self.rewrite = false;
        self.written = pending.meta.last_applied();
        *self.shared.checkpointed.lock() = self.written.map(|last| (last, self.store.modified()));
        self.generation = pending.generation;
        Ok(CheckpointStep::Written { records, whole })
    }

    fn take_pending(&self) -> Pending {
        let Changed {
            state,
            changes,
            generation,
        } = self.shared.changed();
        let StateView { meta, records } = state;
        let contents = if self.rewrite || generation != self.generation {
            Contents::Whole(Box::new(records))
        } else {
            let encode = |key: RecordKey| {
                let record = records.record(&key);
                (encode_key(&key), record.as_ref().map(encode_record))
            };
            Contents::Changes(changes.keys().map(encode).collect())
        };
        Pending {
            meta,
            generation,
            contents,
        }
    }

    fn write_changes(
        &mut self,
        changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        meta: &StateMeta,
    ) -> Result<usize, TableError> {
        let is_atomic = changes.len() <= BATCH_CHANGES_MAX;
        if !is_atomic {
            self.mark_unfinished()?;
        }
        let mut batch = WriteBatch::default();
        let mut digest = self.digest;
        let mut records = 0;
        for (key, new) in changes {
            // The digest needs the old value. A record that was changed back costs no write.
            let old = self.store.get(&key)?;
            if old == new {
                continue;
            }
            if let Some(old) = old {
                digest.subtract(&key, &old);
            }
            if let Some(new) = &new {
                digest.add(&key, new);
            }
            records += 1;
            if is_atomic {
                batch.changes.push((key, new));
            } else {
                self.store.set(key, new)?;
            }
        }
        self.finish(batch, meta, digest)?;
        Ok(records)
    }

    fn write_whole(&mut self, table: TableView, meta: &StateMeta) -> Result<usize, TableError> {
        let covered = self.mark_unfinished()?;
        // `clear` also deletes the marker, so rewrite it. A crash in between only skips a log
        // check.
        self.store.clear()?;
        self.store.set(UNFINISHED_KEY.into(), covered)?;
        let mut digest = Digest::default();
        let mut records = 0;
        for (key, record) in table.into_records() {
            let RawRecord { key, value } = RawRecord::new(&key, &record);
            digest.add(&key, &value);
            self.store.set(key, Some(value))?;
            records += 1;
        }
        self.finish(WriteBatch::default(), meta, digest)?;
        Ok(records)
    }

    /// Marks the checkpoint as unfinished. If the process exits while the mark is set, the next
    /// startup ignores the checkpoint and rebuilds the table from the snapshot and the log.
    fn mark_unfinished(&mut self) -> Result<Option<Vec<u8>>, TableError> {
        let covered = match self.store.get(META_KEY)? {
            Some(covered) => Some(covered),
            None => self.store.get(UNFINISHED_KEY)?,
        };
        self.unfinished = true;
        *self.shared.checkpointed.lock() = None;
        self.store.set(UNFINISHED_KEY.into(), covered.clone())?;
        self.store.set(META_KEY.into(), None)?;
        self.store.flush()?;
        Ok(covered)
    }

    fn finish(
        &mut self,
        mut batch: WriteBatch,
        state: &StateMeta,
        digest: Digest,
    ) -> Result<(), TableError> {
        let meta = CheckpointMeta {
            state: state.clone(),
            digest: digest.sum(),
        };
        // The same batch removes the marker and writes the header: the checkpoint becomes valid
        // atomically.
        if std::mem::take(&mut self.unfinished) {
            batch.delete(UNFINISHED_KEY.into());
        }
        batch.put(META_KEY.into(), codec::encode(&meta));
        self.store.apply(batch)?;
        self.store.flush()?;
        self.digest = digest;
        Ok(())
    }
}
