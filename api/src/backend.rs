//! The interface between the HTTP API and the node.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use evermind_advice::SharedStatistics;
use evermind_advice::history::SharedHistory;
use evermind_advice::retry_costs::{CostReport, RetryCosts};
use evermind_lock::command::{Acquire, Action, LicenceId, NodeId, Release};
use evermind_lock::details::DetailedDecision;
use evermind_lock::names::{Key, Resource, TenantId};
use evermind_lock::outcome::Decision;
use evermind_lock::table::LockTable;
use evermind_lock::view::{LockFilter, LockView, LocksPage, PageSize};
use evermind_raft::api::{
    AcceptedAt, BackupStream, ClusterStatus, Consistency, MemberState, NodeError,
};
use evermind_raft::node::{
    Acquisition, EventPosition, LockEventLog, Node, NodeMetrics, ScriptCache,
};
use futures_util::stream::{self, BoxStream, StreamExt as _};

/// The operations that the HTTP API needs from a node. Implemented by [`Node`], and by a fake node
/// in tests.
pub trait Backend: Clone + Send + Sync + 'static {
    /// An acquire in progress.
    type Pending: PendingAcquire;

    /// Proposes an acquire to Raft. `licence` and `tenant` are those of the caller's API key.
    fn acquire(&self, licence: LicenceId, tenant: &TenantId, acquire: Acquire) -> Self::Pending;

    /// Proposes any action other than an acquire to Raft, and waits for the state machine's result.
    /// Fails if there is no leader, the node is overloaded or stopping, the cluster version is too
    /// low, or the outcome is unknown.
    fn decide(&self, action: Action) -> impl Future<Output = Result<Decision, NodeError>> + Send;

    /// Works like [`Backend::decide`], for an extend, a release or a session command that a client
    /// of `licence` sent. If that licence already has many operations in progress, `action` is
    /// queued before it is proposed.
    fn decide_for(
        &self,
        _licence: LicenceId,
        action: Action,
    ) -> impl Future<Output = Result<Decision, NodeError>> + Send {
        self.decide(action)
    }

    /// Works like [`Backend::decide_for`], but calls `on_accepted` if the node accepts the release
    /// before its commit: see [`Node::release`].
    fn release(
        &self,
        licence: LicenceId,
        release: Release,
        on_accepted: impl FnOnce(AcceptedAt) + Send,
    ) -> impl Future<Output = Result<Decision, NodeError>> + Send;

    /// Runs `read` on the lock table. No log entry is applied meanwhile, so `read` must be short.
    /// With [`Consistency::Stale`] the future is ready at its first poll, and never fails. A
    /// linearizable read fails if no leader confirms it within 5 s.
    fn read<T>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&LockTable) -> T + Send,
    ) -> impl Future<Output = Result<T, NodeError>> + Send;

    /// Reads one lock linearizably; `None` if it is free. Also returns the position in the event log
    /// at which it was read. Fails like [`Backend::read`].
    fn lock(
        &self,
        resource: &Resource,
    ) -> impl Future<Output = Result<(Option<LockView>, EventPosition), NodeError>> + Send;

    /// Lists a tenant's locks that match `filter`, and whose keys sort after `after`. Also
    /// returns the position in the event log at which the page was read. Fails like
    /// [`Backend::read`], or if 16 listings of `payer` are already queued. It is `None` for an
    /// operator.
    fn list(
        &self,
        consistency: Consistency,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        filter: LockFilter,
        after: Option<&Key>,
        size: PageSize,
    ) -> impl Future<Output = Result<(LocksPage, EventPosition), NodeError>> + Send;

    /// Returns handles to the node's lock events and statistics, valid for the node's lifetime.
    fn events(&self) -> Events;

    /// Returns the history of locks, up to the last applied entry at least. Fails if the node is
    /// still loading it.
    fn history(&self) -> impl Future<Output = Result<Arc<SharedHistory>, NodeError>> + Send;

    /// Returns the cost of the waits that this node has served.
    fn retry_costs(&self) -> &RetryCosts;

    /// Asks every member for the cost of a tenant's waits: see [`Node::retry_costs_of_members`].
    fn retry_costs_of_members(
        &self,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        prefix: &str,
    ) -> impl Future<Output = Vec<Option<CostReport>>> + Send;

    /// Returns the node's current status, without contacting other nodes.
    fn status(&self) -> NodeStatus;

    /// Reads one of the node's clocks, in ms.
    fn now_ms(&self, clock: Clock) -> u64;

    /// Returns `true` if the node is in this condition.
    fn is(&self, condition: Condition) -> bool;

    /// Waits until the node follows, or is, a leader other than `known`, and returns its id.
    fn next_leader(&self, known: Option<NodeId>) -> impl Future<Output = NodeId> + Send;

    /// Transfers leadership to the node `to`, or to any other voter if `to` is `None`. Fails if
    /// there is no leader, or if the transfer does not complete.
    fn hand_over(&self, to: Option<NodeId>) -> impl Future<Output = Result<(), NodeError>> + Send;

    /// Asks a member for the state in which it sees itself.
    fn probe(&self, node: NodeId) -> impl Future<Output = MemberState> + Send;

    /// Returns the Lua scripts of Redis clients that this node has.
    fn scripts(&self) -> &ScriptCache;

    /// Keeps a script from `SCRIPT LOAD`, and sends it to the other nodes: see
    /// [`Node::share_script`].
    fn share_script(
        &self,
        licence: LicenceId,
        sha1: [u8; 20],
        source: Arc<[u8]>,
    ) -> impl Future<Output = ()> + Send;

    /// Returns a script that this node or another node has: see [`Node::find_script`].
    fn find_script(
        &self,
        licence: LicenceId,
        sha1: [u8; 20],
    ) -> impl Future<Output = Option<Arc<[u8]>>> + Send;

    /// Streams a backup of the lock table. Fails if no leader confirms the read within 5 s.
    fn backup(&self) -> impl Future<Output = Result<BoxStream<'static, Bytes>, NodeError>> + Send;

    /// Streams a backup of this node's own lock table, if the node has lost its files.
    fn rescued_backup(&self) -> Option<BoxStream<'static, Bytes>>;
}

/// An acquire in progress. Dropping it before [`PendingAcquire::delivered`] cancels it: the request
/// leaves the queue, or its lock is released.
pub trait PendingAcquire: Send + 'static {
    /// Waits until the acquire is granted or refused. Must not be called again after that. Fails
    /// for the same reasons as [`Backend::decide`].
    fn decision(&mut self) -> impl Future<Output = Result<DetailedDecision, NodeError>> + Send;

    /// Makes [`PendingAcquire::decision`] return the outcome `Queued` once, when the acquire joins
    /// the lock's queue. The acquire keeps its position until it is decided or dropped.
    fn report_queued(&mut self);

    /// Confirms that the response was written to the client's socket.
    fn delivered(self);
}

/// The clocks that [`Backend::now_ms`] can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    /// Unix time, used for the expiry of licences and API keys.
    Wall,
    /// The replicated clock that times leases, as of the last applied log entry.
    Cluster,
    /// [`Clock::Cluster`] plus the time since the node applied that entry. An estimate, which decides no expiry.
    Current,
}

/// A node's recent lock events, and the statistics computed from them.
#[derive(Clone)]
pub struct Events {
    /// The id of the cluster that produced the events. A cluster restored from backup has a new id.
    pub cluster_id: [u8; 16],
    /// The most recent lock events.
    pub log: Arc<LockEventLog>,
    /// Usage statistics of the busiest locks.
    pub statistics: Arc<SharedStatistics>,
}

/// The conditions that [`Backend::is`] can test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// The node has a leader, has caught up since it started, and its disk is not stalled.
    Ready,
    /// The node votes, or is meant to be a learner.
    InRole,
    /// The node is a busy leader that asks clients to send keep-alives to another node.
    SheddingKeepAlives,
    /// The node is a leader that asks clients to send their requests to it.
    Preferred,
    /// The node's writes spend as long on the network as between regions.
    Distant,
}

/// The status of a node at one point in time.
pub struct NodeStatus {
    /// The node's view of the cluster.
    pub cluster: ClusterStatus,
    /// The node's counters and gauges.
    pub metrics: NodeMetrics,
}

impl Backend for Node {
    type Pending = Acquisition;

    fn acquire(&self, licence: LicenceId, tenant: &TenantId, acquire: Acquire) -> Acquisition {
        Node::acquire(self, licence, tenant, acquire)
    }

    fn decide(&self, action: Action) -> impl Future<Output = Result<Decision, NodeError>> + Send {
        Node::decide(self, action)
    }

    fn decide_for(
        &self,
        licence: LicenceId,
        action: Action,
    ) -> impl Future<Output = Result<Decision, NodeError>> + Send {
        Node::decide_for(self, licence, action)
    }

    fn release(
        &self,
        licence: LicenceId,
        release: Release,
        on_accepted: impl FnOnce(AcceptedAt) + Send,
    ) -> impl Future<Output = Result<Decision, NodeError>> + Send {
        Node::release(self, licence, release, on_accepted)
    }

    #[inline]
    async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&LockTable) -> T + Send,
    ) -> Result<T, NodeError> {
        // Lock requests make stale reads, which should not pay for another future.
        if consistency != Consistency::Stale {
            self.wait_for(consistency).await?;
        }
        Ok(self.read_local(read))
    }

    async fn lock(
        &self,
        resource: &Resource,
    ) -> Result<(Option<LockView>, EventPosition), NodeError> {
        self.wait_for(Consistency::Linearizable).await?;
        Ok(self.read_with_position(|table| table.lock(resource)))
    }

    async fn list(
        &self,
        consistency: Consistency,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        filter: LockFilter,
        after: Option<&Key>,
        size: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        self.wait_for(consistency).await?;
        self.lock_snapshot(payer, tenant, filter, after, size).await
    }

    fn events(&self) -> Events {
        Events {
            cluster_id: self.cluster_id(),
            log: Arc::clone(self.lock_events()),
            statistics: Arc::clone(self.statistics()),
        }
    }

    async fn history(&self) -> Result<Arc<SharedHistory>, NodeError> {
        Node::history(self).await
    }

    fn retry_costs(&self) -> &RetryCosts {
        Node::retry_costs(self)
    }

    async fn retry_costs_of_members(
        &self,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        prefix: &str,
    ) -> Vec<Option<CostReport>> {
        Node::retry_costs_of_members(self, payer, tenant, prefix).await
    }

    fn status(&self) -> NodeStatus {
        NodeStatus {
            cluster: Node::status(self),
            metrics: self.metrics(),
        }
    }

    fn now_ms(&self, clock: Clock) -> u64 {
        match clock {
            Clock::Wall => self.wall_ms(),
            Clock::Cluster => self.cluster_ms(),
            Clock::Current => self.current_cluster_ms(),
        }
    }

    fn is(&self, condition: Condition) -> bool {
        match condition {
            Condition::Ready => self.is_ready(),
            Condition::Preferred => self.is_preferred(),
            Condition::Distant => self.is_distant(),
            Condition::InRole => self.has_role(),
            Condition::SheddingKeepAlives => self.sheds_keep_alives(),
        }
    }

    async fn next_leader(&self, known: Option<NodeId>) -> NodeId {
        Node::next_leader(self, known).await
    }

    async fn hand_over(&self, to: Option<NodeId>) -> Result<(), NodeError> {
        Node::hand_over(self, to).await
    }

    async fn probe(&self, node: NodeId) -> MemberState {
        Node::probe(self, node).await
    }

    fn scripts(&self) -> &ScriptCache {
        Node::scripts(self)
    }

    async fn share_script(&self, licence: LicenceId, sha1: [u8; 20], source: Arc<[u8]>) {
        Node::share_script(self, licence, sha1, source).await;
    }

    async fn find_script(&self, licence: LicenceId, sha1: [u8; 20]) -> Option<Arc<[u8]>> {
        Node::find_script(self, licence, sha1).await
    }

    async fn backup(&self) -> Result<BoxStream<'static, Bytes>, NodeError> {
        Node::backup(self).await.map(chunks)
    }

    fn rescued_backup(&self) -> Option<BoxStream<'static, Bytes>> {
        Node::rescued_backup(self).map(chunks)
    }
}

fn chunks(backup: BackupStream) -> BoxStream<'static, Bytes> {
    let bytes = stream::unfold(backup, async |mut backup| {
        let bytes = backup.next().await?;
        Some((bytes, backup))
    });
    bytes.boxed()
}

impl PendingAcquire for Acquisition {
    async fn decision(&mut self) -> Result<DetailedDecision, NodeError> {
        Acquisition::decision(self).await
    }

    fn report_queued(&mut self) {
        Acquisition::report_queued(self);
    }

    fn delivered(self) {
        Acquisition::delivered(self);
    }
}
