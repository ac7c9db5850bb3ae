//! The storage engine for checkpoints, behind a small trait so that sled can be replaced.

use std::io;
use std::path::{Path, PathBuf};

mod sled;

pub use sled::SledTables;

/// An error from the checkpoint's storage engine.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// Another process has the table open. The table itself is intact.
    #[error("the lock table's checkpoint is in use")]
    InUse,
    /// The table cannot be read or written.
    #[error("the lock table's checkpoint: {0}")]
    Failed(Box<dyn std::error::Error + Send + Sync>),
}

impl TableError {
    /// Wraps the error of an engine.
    pub fn new(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Failed(error.into())
    }
}

/// Changes that are applied atomically.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// Keys with the value to put, or `None` to delete the key.
    pub changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl WriteBatch {
    /// Adds a value to put.
    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.changes.push((key, Some(value)));
    }

    /// Adds a key to delete.
    pub fn delete(&mut self, key: Vec<u8>) {
        self.changes.push((key, None));
    }
}

/// A storage engine for checkpoints.
pub trait TableEngine: Send + Sync + 'static {
    /// Opens the table in a directory, or creates an empty one. May panic on a damaged directory:
    /// the caller leaves a marker file first, and the next start sets the directory aside unopened.
    fn open(&self, dir: &Path) -> Result<Box<dyn TableStore>, TableError>;

    /// Moves a directory aside and returns its new path, or `None` if it did not exist. The last
    /// few are kept for inspection.
    fn set_aside(&self, dir: &Path) -> io::Result<Option<PathBuf>>;
}

/// A map from bytes to bytes. All methods block. Durability is not required: after a power cut the
/// contents may be older, or damaged, which a digest detects.
pub trait TableStore: Send {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError>;

    /// Returns all keys and values in key order.
    fn scan(&self) -> Scan<'_>;

    /// Applies a batch atomically. It should be small: an engine may keep all replaced values in
    /// memory until the end.
    fn apply(&mut self, batch: WriteBatch) -> Result<(), TableError>;

    /// Puts one value, or deletes the key if it is `None`.
    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), TableError>;

    /// Deletes all keys. Not atomic.
    fn clear(&mut self) -> Result<(), TableError>;

    /// Passes all changes to the operating system.
    fn flush(&mut self) -> Result<(), TableError>;
}

/// The iterator of [`TableStore::scan`]. Ends after the first error.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<(Vec<u8>, Vec<u8>), TableError>> + 'a>;
