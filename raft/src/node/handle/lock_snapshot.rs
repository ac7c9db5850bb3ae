//! The current locks with their event position, for clients that then watch for changes.

use std::sync::Arc;
use std::time::Duration;

use evermind_advice::SharedStatistics;
use evermind_advice::history::{JobPrefix, SharedHistory};
use evermind_lock::command::LicenceId;
use evermind_lock::names::{Key, TenantId};
use evermind_lock::view::{LocksPage, PageSize};
use evermind_storage::data_dir::ClusterId;
use tokio::time::timeout;

use super::Node;
use crate::api::NodeError;
use crate::node::shared::applied_index;
use crate::node::watch::{EventPosition, LockEventLog};

/// Bounds the wait for a history that is still being loaded or copied, so that the client gets an
/// error and can try another node.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(4);

impl Node {
    /// Returns the cluster id. A restore from backup changes it, which invalidates event positions.
    pub fn cluster_id(&self) -> ClusterId {
        let identity = &self.inner.peers.endpoint().identity;
        identity.cluster.unwrap_or_default()
    }

    /// Returns the log of recent lock events.
    pub fn lock_events(&self) -> &Arc<LockEventLog> {
        &self.inner.state.lock_events
    }

    /// Returns the lock usage statistics.
    pub fn statistics(&self) -> &Arc<SharedStatistics> {
        &self.inner.state.replica.statistics
    }

    /// Keeps the history of the locks under `prefixes` apart, so that no other lock evicts it.
    pub fn monitor_jobs(&self, prefixes: &[JobPrefix]) {
        self.inner.state.history.monitor(prefixes);
    }

    /// Returns the recent grants and waits of locks, up to the last applied entry at least.
    ///
    /// # Errors
    /// [`NodeError::HistoryNotReady`] if the node is still loading or copying them after 4 s.
    pub async fn history(&self) -> Result<Arc<SharedHistory>, NodeError> {
        let history = &self.inner.state.history;
        let readable = timeout(HISTORY_TIMEOUT, history.readable()).await;
        readable.map_err(|_| NodeError::HistoryNotReady)?;
        Ok(Arc::clone(&history.records))
    }

    /// Returns a page of a tenant's locks whose keys start with `prefix` and sort after `after`,
    /// from this node's table. Also returns the event position from which to watch for changes.
    ///
    /// # Errors
    /// [`NodeError::TooManyListings`] if 16 listings of `payer` are already waiting. It is `None`
    /// for an operator.
    pub async fn lock_snapshot(
        &self,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        prefix: &str,
        after: Option<&Key>,
        size: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        let node = self.clone();
        let owner = tenant.clone();
        let prefix = prefix.to_owned();
        let after = after.cloned();
        let list = move || {
            let (view, progress) = node.inner.state.replica.table.view();
            let page = view.locks(&owner, &prefix, after.as_ref(), size);
            (page, EventPosition::after_entry(applied_index(&progress)))
        };
        self.run_listing(payer, list).await
    }
}
