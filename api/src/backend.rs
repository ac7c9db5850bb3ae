//! The operations of a node that the HTTP edge calls.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use evermind_lock::audit::AuditEvent;
use evermind_lock::claim::Details;
use evermind_lock::command::{
    Acquire, Action, AuditId, Description, KeyHash, KeyId, LicenceId, NodeId,
};
use evermind_lock::level::LEVEL_MIN;
use evermind_lock::licence::{ApiKeyView, FoundLicence, LicenceView};
use evermind_lock::names::{IdentityId, Key, Resource};
use evermind_lock::outcome::{Decision, Refusal};
use evermind_lock::view::{LockView, LocksPage, PageSize, Standing, WaitersPage};
use evermind_raft::api::{Caller, ClusterStatus, Consistency, NodeError, ReadError};
use evermind_raft::node::{Acquisition, EventPosition, LockEventLog, Node, NodeMetrics};
use evermind_raft::peer::Replaces;
use evermind_raft::statistics::SharedStatistics;
use futures_util::stream::{self, BoxStream, StreamExt as _};

/// A token with which nodes can join. Not `Debug`, so that it cannot get into a log by accident.
#[derive(Clone, PartialEq, Eq)]
pub struct NewJoinToken {
    /// The token.
    pub token: String,
    /// When it expires, in ms since 1970.
    pub expires_ms: u64,
    /// The id that the node will have; `None` if that is not known yet.
    pub node: Option<NodeId>,
}

/// See [`Backend::audit_events`].
pub type AuditEvents = (u64, Vec<(AuditId, AuditEvent)>);

/// A node, or what tests put in its place. [`Node`] documents its own methods.
#[allow(missing_docs, reason = "see `Node`")]
pub trait Backend: Clone + Send + Sync + 'static {
    type Pending: PendingAcquire;

    fn authenticate(
        &self,
        hash: KeyHash,
    ) -> impl Future<Output = Result<Option<Caller>, NodeError>> + Send;

    fn acquire(&self, identity: &IdentityId, acquire: Acquire, details: Details) -> Self::Pending;

    fn description(&self, resource: &Resource, fencing_token: u64) -> Option<Description>;

    fn fence_from(&self, resource: &Resource, fencing_token: u64) -> Option<u64>;

    fn standing(&self, resource: &Resource, fencing_token: u64) -> Standing;

    fn pinned_limit(&self, resource: &Resource) -> Option<u32>;

    fn lock(
        &self,
        caller: &Caller,
        key: &Key,
        consistency: Consistency,
    ) -> impl Future<Output = Result<Option<LockView>, ReadError>> + Send;

    fn locks(
        &self,
        caller: &Caller,
        prefix: &str,
        after: Option<&Key>,
        limit: usize,
        consistency: Consistency,
    ) -> impl Future<Output = Result<LocksPage, ReadError>> + Send;

    fn waiters(
        &self,
        key: Option<KeyId>,
        resource: &Resource,
        after: u64,
        limit: usize,
        consistency: Consistency,
    ) -> impl Future<Output = Result<WaitersPage, ReadError>> + Send;

    /// See [`Node::cluster_id`].
    fn cluster_id(&self) -> [u8; 16];

    fn lock_events(&self) -> &Arc<LockEventLog>;

    fn statistics(&self) -> &Arc<SharedStatistics>;

    /// Whether this API key may still get responses, as this node knows.
    fn check_key(&self, key: KeyId) -> Result<(), Refusal>;

    fn lock_snapshot(
        &self,
        identity: &IdentityId,
        prefix: &str,
        after: Option<&Key>,
        size: PageSize,
    ) -> impl Future<Output = Result<(LocksPage, EventPosition), NodeError>> + Send;

    /// A lock, for the operator.
    fn lock_of(
        &self,
        resource: &Resource,
    ) -> impl Future<Output = Result<Option<LockView>, NodeError>> + Send;

    fn status(&self) -> ClusterStatus;

    /// See [`Node::sheds_keep_alives`].
    fn sheds_keep_alives(&self) -> bool {
        false
    }

    fn metrics(&self) -> NodeMetrics;

    fn is_ready(&self) -> bool;

    fn wall_ms(&self) -> u64;

    fn cluster_ms(&self) -> u64;

    fn decide(&self, action: Action) -> impl Future<Output = Result<Decision, NodeError>> + Send;

    fn join_token(
        &self,
        uses: u32,
        ttl: Duration,
        replaces: Replaces,
    ) -> impl Future<Output = Result<NewJoinToken, NodeError>> + Send;

    fn hand_over(&self, to: Option<NodeId>) -> impl Future<Output = Result<(), NodeError>> + Send;

    fn responds(&self, node: NodeId) -> impl Future<Output = bool> + Send;

    fn next_level(&self) -> u8;

    /// The bytes of a backup, in order.
    fn backup(&self) -> impl Future<Output = Result<BoxStream<'static, Bytes>, NodeError>> + Send;

    fn licence_key(
        &self,
        hash: KeyHash,
    ) -> impl Future<Output = Result<Option<FoundLicence>, NodeError>> + Send;

    /// Up to `limit` licences that were created after `after`, oldest first.
    fn licences(
        &self,
        after: Option<LicenceId>,
        limit: usize,
    ) -> impl Future<Output = Result<Vec<LicenceView>, NodeError>> + Send;

    /// The number of the oldest event in the audit log, and up to `limit` events after `after`; without it the newest.
    fn audit_events(
        &self,
        after: Option<u64>,
        limit: usize,
    ) -> impl Future<Output = Result<AuditEvents, NodeError>> + Send;

    /// A licence and its API keys; `None` if it does not exist.
    fn licence(
        &self,
        id: LicenceId,
    ) -> impl Future<Output = Result<Option<(LicenceView, Vec<ApiKeyView>)>, NodeError>> + Send;
}

/// An acquire in progress. Dropping it before [`PendingAcquire::delivered`] gives it up: a wait
/// ends, and a grant is released.
pub trait PendingAcquire: Send + 'static {
    /// Waits until the acquire is granted or refused. Must not be called again after that.
    fn decision(&mut self) -> impl Future<Output = Result<Decision, NodeError>> + Send;

    /// The response was written to the client's socket.
    fn delivered(self);
}

impl Backend for Node {
    type Pending = Acquisition;

    async fn authenticate(&self, hash: KeyHash) -> Result<Option<Caller>, NodeError> {
        Node::authenticate(self, hash).await
    }

    fn acquire(&self, identity: &IdentityId, acquire: Acquire, details: Details) -> Acquisition {
        Node::acquire(self, identity, acquire, details)
    }

    fn description(&self, resource: &Resource, fencing_token: u64) -> Option<Description> {
        Node::description(self, resource, fencing_token)
    }

    fn fence_from(&self, resource: &Resource, fencing_token: u64) -> Option<u64> {
        Node::fence_from(self, resource, fencing_token)
    }

    fn standing(&self, resource: &Resource, fencing_token: u64) -> Standing {
        Node::standing(self, resource, fencing_token)
    }

    fn pinned_limit(&self, resource: &Resource) -> Option<u32> {
        Node::pinned_limit(self, resource)
    }

    async fn lock(
        &self,
        caller: &Caller,
        key: &Key,
        consistency: Consistency,
    ) -> Result<Option<LockView>, ReadError> {
        Node::lock(self, caller, key, consistency).await
    }

    async fn locks(
        &self,
        caller: &Caller,
        prefix: &str,
        after: Option<&Key>,
        limit: usize,
        consistency: Consistency,
    ) -> Result<LocksPage, ReadError> {
        Node::locks(self, caller, prefix, after, limit, consistency).await
    }

    async fn waiters(
        &self,
        key: Option<KeyId>,
        resource: &Resource,
        after: u64,
        limit: usize,
        consistency: Consistency,
    ) -> Result<WaitersPage, ReadError> {
        Node::waiters(self, key, resource, after, limit, consistency).await
    }

    fn cluster_id(&self) -> [u8; 16] {
        Node::cluster_id(self)
    }

    fn lock_events(&self) -> &Arc<LockEventLog> {
        Node::lock_events(self)
    }

    fn statistics(&self) -> &Arc<SharedStatistics> {
        Node::statistics(self)
    }

    fn check_key(&self, key: KeyId) -> Result<(), Refusal> {
        Node::check_key(self, key)
    }

    async fn lock_snapshot(
        &self,
        identity: &IdentityId,
        prefix: &str,
        after: Option<&Key>,
        size: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        Node::lock_snapshot(self, identity, prefix, after, size).await
    }

    async fn lock_of(&self, resource: &Resource) -> Result<Option<LockView>, NodeError> {
        self.read(|table, _| table.lock(resource)).await
    }

    fn sheds_keep_alives(&self) -> bool {
        Node::sheds_keep_alives(self)
    }

    fn status(&self) -> ClusterStatus {
        Node::status(self)
    }

    fn metrics(&self) -> NodeMetrics {
        Node::metrics(self)
    }

    fn is_ready(&self) -> bool {
        Node::is_ready(self)
    }

    fn wall_ms(&self) -> u64 {
        Node::wall_ms(self)
    }

    fn cluster_ms(&self) -> u64 {
        Node::cluster_ms(self)
    }

    fn decide(&self, action: Action) -> impl Future<Output = Result<Decision, NodeError>> + Send {
        Node::decide(self, action)
    }

    async fn join_token(
        &self,
        uses: u32,
        ttl: Duration,
        replaces: Replaces,
    ) -> Result<NewJoinToken, NodeError> {
        if replaces != Replaces::ByAddress && self.status().level == LEVEL_MIN {
            return Err(NodeError::NotUpgraded);
        }
        let (token, expires_ms) = Node::join_token(self, uses, ttl, replaces);
        // A certificate has the id of its node. Several nodes get theirs in the order in which they join.
        let node = if uses == 1 {
            self.reserve_id(&token).await?
        } else {
            None
        };
        Ok(NewJoinToken {
            token: token.to_string(),
            expires_ms,
            node,
        })
    }

    async fn hand_over(&self, to: Option<NodeId>) -> Result<(), NodeError> {
        Node::hand_over(self, to).await
    }

    async fn responds(&self, node: NodeId) -> bool {
        Node::responds(self, node).await
    }

    fn next_level(&self) -> u8 {
        Node::next_level(self)
    }

    async fn backup(&self) -> Result<BoxStream<'static, Bytes>, NodeError> {
        let backup = Node::backup(self).await?;
        let bytes = stream::unfold(backup, async |mut backup| {
            let bytes = backup.next().await?;
            Some((bytes, backup))
        });
        Ok(bytes.boxed())
    }

    async fn licence_key(&self, hash: KeyHash) -> Result<Option<FoundLicence>, NodeError> {
        Node::licence_key(self, hash).await
    }

    async fn licences(
        &self,
        after: Option<LicenceId>,
        limit: usize,
    ) -> Result<Vec<LicenceView>, NodeError> {
        self.read(|table, wall_ms| table.licences(after, limit, wall_ms))
            .await
    }

    async fn audit_events(
        &self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<AuditEvents, NodeError> {
        self.read(|table, _| table.audit_events(after, limit)).await
    }

    async fn licence(
        &self,
        id: LicenceId,
    ) -> Result<Option<(LicenceView, Vec<ApiKeyView>)>, NodeError> {
        self.read(|table, wall_ms| {
            let licence = table.licence(id, wall_ms)?;
            Some((licence, table.api_keys_of(id)))
        })
        .await
    }
}

impl PendingAcquire for Acquisition {
    async fn decision(&mut self) -> Result<Decision, NodeError> {
        Acquisition::decision(self).await
    }

    fn delivered(self) {
        Acquisition::delivered(self);
    }
}
