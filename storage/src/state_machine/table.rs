//! The storage engine for checkpoints, behind a small trait so that sled can be replaced.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::codec::Unsupported;
use crate::disk::{self, Disk};

mod chunked;
mod sled;

pub use sled::SledTables;

/// An error from the checkpoint's storage engine.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// Another process has the checkpoint open. The checkpoint itself is intact.
    #[error("the lock table's checkpoint is in use")]
    InUse,
    /// The checkpoint is intact, but this binary cannot read it.
    #[error("the lock table's checkpoint was {0}")]
    Unsupported(Unsupported),
    /// The disk is full or read-only, a file belongs to another user, or no file descriptor is free.
    /// That is no sign of damage.
    #[error("the lock table's checkpoint: {0}")]
    Unavailable(io::Error),
    /// The checkpoint cannot be read or written for another reason.
    #[error("the lock table's checkpoint: {0}")]
    Failed(Box<dyn std::error::Error + Send + Sync>),
}

impl TableError {
    /// Wraps the error of an engine.
    pub fn new(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Failed(error.into())
    }
}

impl From<io::Error> for TableError {
    fn from(error: io::Error) -> Self {
        if disk::is_shortage(&error)
            || matches!(
                error.kind(),
                io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied
            )
        {
            return Self::Unavailable(error);
        }
        Self::new(error)
    }
}

/// The free space that checkpoints leave to the log: two segments.
const RESERVED_BYTES: u64 = 32 << 20;

/// Returns `true` if the disk of `dir` is known to have no room for a checkpoint. Blocks.
pub(super) fn is_full(disk: &dyn Disk, dir: &Path) -> bool {
    disk.free_bytes(dir)
        .is_some_and(|free| free < RESERVED_BYTES)
}

/// Changes that are applied atomically.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// Keys with the value to put, or `None` to delete the key.
    pub changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl WriteBatch {
    /// Adds a write of `value` under `key` to the batch.
    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.changes.push((key, Some(value)));
    }

    /// Adds a deletion of `key` to the batch.
    pub fn delete(&mut self, key: Vec<u8>) {
        self.changes.push((key, None));
    }
}

/// A storage engine for checkpoints.
pub trait TableEngine: Send + Sync + 'static {
    /// Opens or creates the checkpoint database in `dir`. Fails if it is in use or unreadable. May
    /// panic on a damaged directory; the next startup then discards that directory.
    fn open(&self, dir: &Path) -> Result<Box<dyn TableStore>, TableError>;

    /// Renames a damaged checkpoint directory, to keep it for inspection. Returns the new path, or
    /// `None` if the directory did not exist. Fails on an I/O error.
    fn set_aside(&self, dir: &Path) -> io::Result<Option<PathBuf>>;

    /// Deletes the closed checkpoint in `dir`, and those that were set aside. Fails on an I/O error.
    fn delete(&self, dir: &Path) -> io::Result<()>;
}

/// The key-value store of a checkpoint. All methods block, and fail on a storage engine error.
/// Writes need not be durable: damage from a power cut is detected by the checkpoint's digest.
pub trait TableStore: Send {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError>;

    /// Returns all keys and values in key order.
    fn scan(&self) -> Scan<'_>;

    /// Applies a batch atomically. Keep batches small: an engine may hold all replaced values in
    /// memory until the batch completes.
    fn apply(&mut self, batch: WriteBatch) -> Result<(), TableError>;

    /// Stores `value` under `key`, or deletes the key if `value` is `None`.
    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), TableError>;

    /// Deletes all keys. Not atomic.
    fn clear(&mut self) -> Result<(), TableError>;

    /// Passes all changes to the operating system.
    fn flush(&mut self) -> Result<(), TableError>;

    /// Returns `true` if the disk has so little free space that it should be left to the log.
    fn is_disk_full(&self) -> bool {
        false
    }

    /// Returns the time of the last write to the engine's file by any process, if that is known.
    fn modified(&self) -> Option<SystemTime> {
        None
    }
}

/// The iterator of [`TableStore::scan`]. Ends after the first error.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<(Vec<u8>, Vec<u8>), TableError>> + 'a>;
