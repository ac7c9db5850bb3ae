//! The node-local audit file.

use std::io;

use futures_util::future::BoxFuture;

/// A file that receives one line of JSON before and one after each administrative change.
pub trait AuditFile: Send + Sync + 'static {
    /// Appends a line, and returns once it is synced to disk.
    fn append(&self, line: String) -> BoxFuture<'_, io::Result<()>>;
}
