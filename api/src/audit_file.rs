//! The node-local audit file.

use std::io;

use futures_util::future::BoxFuture;

/// The audit file, which gets one JSON line before and one after each administrative change.
pub trait AuditFile: Send + Sync + 'static {
    /// Appends a line, and returns once it is synced to disk. Fails if the write or sync fails.
    fn append(&self, line: String) -> BoxFuture<'_, io::Result<()>>;
}
