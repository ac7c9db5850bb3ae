//! Backups of the whole lock table.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use evermind_storage::blocking::offload;
use evermind_storage::rescue::{self, FileWatch};
use evermind_storage::state_machine::{BackupOrigin, BackupStream};

use super::Node;
use crate::api::NodeError;

impl Node {
    /// Starts streaming a backup that includes every operation completed before this call. Writes
    /// continue meanwhile (copy-on-write), so a backup can double the lock table's memory use.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if no leader confirmed the linearizable read within 5 s.
    pub async fn backup(&self) -> Result<BackupStream, NodeError> {
        self.inner.read_barrier.wait().await?;
        Ok(self.local_backup())
    }

    /// Starts streaming this node's own lock table, which may be stale. Returns `None` unless the
    /// node has lost files, so that [`Node::rescue`] was called.
    pub fn rescued_backup(&self) -> Option<BackupStream> {
        let is_rescued = self.inner.resources.is_rescued.load(Ordering::Acquire);
        is_rescued.then(|| self.local_backup())
    }

    /// Returns the checks of this node's files. If they find a loss, the caller must
    /// [stop](Self::shutdown) and [rescue](Self::rescue) the node.
    pub fn files(&self) -> &FileWatch {
        &self.inner.resources.files
    }

    /// Saves this node's lock table as a backup at [`rescue::path`]. Needs no leader, and works
    /// after [`Node::shutdown`]. Fails on an I/O error.
    pub async fn rescue(&self) -> io::Result<()> {
        let resources = &self.inner.resources;
        resources.is_rescued.store(true, Ordering::Release);
        let disk = Arc::clone(&resources.disk);
        let dir = resources.dir.path().to_owned();
        let backup = self.local_backup();
        let save = move || rescue::save(&*disk, &dir, backup);
        offload(&*self.inner.executor, "rescue", save).await
    }

    fn local_backup(&self) -> BackupStream {
        let inner = &self.inner;
        let origin = BackupOrigin {
            cluster: inner.peers.endpoint().identity.cluster.unwrap_or_default(),
            wall_ms: self.wall_ms(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let executor = Arc::clone(&inner.executor);
        inner.state.replica.table.backup(origin, executor)
    }
}
