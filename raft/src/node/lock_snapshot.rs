//! The locks as they are, for clients that then follow their changes.

use std::sync::Arc;

use evermind_lock::command::KeyId;
use evermind_lock::names::{IdentityId, Key};
use evermind_lock::outcome::Refusal;
use evermind_lock::view::{LocksPage, PageSize};
use evermind_storage::data_dir::ClusterId;

use super::state::applied_index;
use super::{EventPosition, LockEventLog, Node};
use crate::api::{Consistency, NodeError};
use crate::statistics::SharedStatistics;

impl Node {
    /// The cluster to which event positions belong. A cluster that was restored from a backup has another id.
    pub fn cluster_id(&self) -> ClusterId {
        let identity = &self.inner.peers.endpoint().identity;
        identity.cluster.unwrap_or_default()
    }

    /// What happened to locks lately.
    pub fn lock_events(&self) -> &Arc<LockEventLog> {
        &self.inner.state.lock_events
    }

    /// What clients do with locks.
    pub fn statistics(&self) -> &Arc<SharedStatistics> {
        &self.inner.state.statistics
    }

    /// Whether operations with this API key are accepted, as of the newest entry that this node has applied.
    ///
    /// # Errors
    /// The refusal that they would get.
    pub fn check_key(&self, key: KeyId) -> Result<(), Refusal> {
        self.inner.state.table.read(|table| table.check_key(key))
    }

    /// Returns a page of the locks of an identity whose keys start with `prefix` and come after `after`, as
    /// of a linearizable read, and the place where their later changes begin.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if the read could not be confirmed within 5 s, [`NodeError::TooManyListings`] if 16 listings
    /// of this identity are waiting.
    pub async fn lock_snapshot(
        &self,
        identity: &IdentityId,
        prefix: &str,
        after: Option<&Key>,
        size: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        self.wait_for(Consistency::Linearizable).await?;
        let (node, owner, prefix) = (self.clone(), identity.clone(), prefix.to_owned());
        let after = after.cloned();
        let list = move || {
            let (view, progress) = node.inner.state.table.freeze();
            let page = view.locks(&owner, &prefix, after.as_ref(), size);
            (page, EventPosition::behind(applied_index(&progress)))
        };
        self.run_listing(identity, list).await
    }
}
