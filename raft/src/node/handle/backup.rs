//! Backups of the whole lock table.

use std::sync::Arc;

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
        let inner = &self.inner;
        inner.read_barrier.wait().await?;
        let origin = BackupOrigin {
            cluster: inner.peers.endpoint().identity.cluster.unwrap_or_default(),
            wall_ms: self.wall_ms(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let executor = Arc::clone(&inner.executor);
        Ok(inner.state.replica.table.backup(origin, executor))
    }
}
