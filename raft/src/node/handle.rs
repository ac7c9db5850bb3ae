//! [`Node`], the public interface of a running node.

mod acceptance;
mod backup;
mod lock_snapshot;
pub(super) mod metrics;
pub(super) mod remembered;
pub(super) mod resources;
mod scripts;
mod status;
mod transfer;

use std::sync::Arc;
use std::time::Duration;

use evermind_admission::limits::LISTINGS;
use evermind_admission::{FairShare, RoundRobin};
use evermind_lock::command::{Acquire, Action, LicenceId, SessionStep};
use evermind_lock::names::{Resource, TenantId};
use evermind_lock::outcome::{Decision, MemberRefusal, Outcome, Refusal};
use evermind_lock::table::LockTable;
use evermind_storage::blocking::BlockingExecutor;
use tokio::sync::oneshot;
use tokio::time::timeout;

use self::resources::Resources;
use super::consensus::Raft;
use super::membership::peer_disks::PeerDisks;
use super::reads::read_barrier::ReadBarrier;
use super::shared::{LeaderHint, StopReason};
use super::state::NodeState;
use super::timing::Timing;
use super::writes::acquisition::Acquisition;
use super::writes::keep_alives::KeepAlives;
use super::writes::write_limits::{WriteLimits, forcing_key};
use crate::api::{Consistency, MemberState, NodeError};
use crate::peer::PeerClient;

/// Bounds the wait of a stopping node for its `DetachNode`, which cannot commit without a quorum.
const DETACH_TIMEOUT: Duration = Duration::from_secs(1);

/// Time that an action waits for the first entries of a new cluster.
const INITIALIZATION_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to a running Raft node. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) state: Arc<NodeState>,
    pub(super) raft: Raft,
    pub(super) peers: PeerClient,
    pub(super) peer_disks: Arc<PeerDisks>,
    pub(super) read_barrier: ReadBarrier,
    pub(super) keep_alives: KeepAlives,
    pub(super) write_limits: WriteLimits,
    pub(super) timing: Timing,
    pub(super) executor: Arc<dyn BlockingExecutor>,
    pub(super) queued_listings: FairShare,
    pub(super) listings: RoundRobin,
    pub(super) resources: Resources,
}

impl Node {
    /// Submits a request to acquire a lock in the namespace of `tenant`, within the limits of `licence`.
    /// Dropping the returned [`Acquisition`] cancels the request, unless
    /// [`Acquisition::delivered`] was called.
    pub fn acquire(&self, licence: LicenceId, tenant: &TenantId, acquire: Acquire) -> Acquisition {
        let resource = Resource {
            tenant: tenant.clone(),
            key: acquire.claim.first_key().clone(),
        };
        let key_count = acquire.claim.options.keys.count();
        let limit = self.inner.write_limits.for_acquire(licence, key_count);
        Acquisition::start(&self.inner.state.writer, acquire, resource, limit)
    }

    /// Replicates any action except an acquire, and returns the state machine's result. Once
    /// proposed, the action takes effect even if the client disconnects.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] after 5 s without a leader; [`NodeError::Unknown`] after 10 s
    /// without a result; [`NodeError::NotUpgraded`], [`NodeError::TooManyOperations`] or
    /// [`NodeError::Stopping`] if the action cannot be submitted.
    pub async fn decide(&self, action: Action) -> Result<Decision, NodeError> {
        let state = &self.inner.state;
        // An API key from before the plan of the bootstrap would allow grants that ignore the plan.
        let is_initialized = || state.replica.is_initialized();
        if !is_initialized() {
            let mut applied = state.replica.applied.subscribe();
            let initialized = timeout(
                INITIALIZATION_TIMEOUT,
                applied.wait_for(|_| is_initialized()),
            );
            if initialized.await.is_err() {
                return Err(NodeError::no_leader());
            }
        }
        // Refuse this outside the log, because an older member could not even read the entry.
        if let Action::RaiseClusterVersion(cluster_version) = action
            && let Some((node, cluster_version)) =
                state.directory.older_than(cluster_version).or_else(|| {
                    state.replica.read(|table| {
                        let old = table
                            .members()
                            .find(|member| member.info.cluster_version < cluster_version);
                        old.map(|member| (member.node, member.info.cluster_version))
                    })
                })
        {
            let refusal = Refusal::Member(MemberRefusal::TooOld {
                node,
                cluster_version,
            });
            return Ok(Decision {
                log_index: state.replica.applied_index(),
                outcome: Outcome::Refused(refusal),
            });
        }
        if let Some(key) = forcing_key(&action)
            && let Some(caller) = self.read_local(|table| table.api_key_by_id(key))
        {
            return Box::pin(self.decide_for(caller.licence, action)).await;
        }
        state.writer.decide(action).await
    }

    /// Replicates a client's action other than an acquire, and returns the state machine's result.
    /// If `licence` is at its limit of operations in progress on this node, the action is queued
    /// until there is capacity.
    ///
    /// # Errors
    /// See [`decide`](Self::decide). Also fails with [`NodeError::TooManyOperations`] if the action
    /// stays queued for 5 s.
    pub async fn decide_for(
        &self,
        licence: LicenceId,
        action: Action,
    ) -> Result<Decision, NodeError> {
        let state = &self.inner.state;
        let limit = self.inner.write_limits.for_action(licence, &action);
        let admitted = match limit.try_enter() {
            Some(admitted) => admitted,
            // Boxed, so that the usual path has a small future.
            None => Box::pin(state.writer.admit(limit)).await?,
        };
        if let Action::Session(command) = &action
            && command.step == SessionStep::KeepAlive
        {
            let keep_alives = &self.inner.keep_alives;
            return keep_alives
                .keep(licence, command.caller, command.id, admitted.permit)
                .await;
        }
        state.writer.decide_admitted(action, admitted).await
    }

    /// Returns `true` if clients should send their session keep-alives to another node: this node
    /// is the leader of a healthy multi-node cluster, and receives about 300 or more per second.
    pub fn sheds_keep_alives(&self) -> bool {
        self.inner.keep_alives.is_busy() && self.leader() == Some(self.id()) && {
            let status = self.status();
            status.members.len() > 1 && status.is_healthy() == Some(true)
        }
    }

    /// Returns the wall-clock time for licence and token expiry, in ms since 1970. This is the
    /// machine's time, capped if it is more than an hour ahead of the replicated wall-clock time.
    pub fn wall_ms(&self) -> u64 {
        self.inner.state.replica.clock.wall_ms()
    }

    /// Runs `read` on this node's lock table, which may lag behind the leader's. No log entry is
    /// applied meanwhile, so `read` must be short. For a linearizable read, first call
    /// [`wait_for`](Self::wait_for).
    pub fn read_local<T>(&self, read: impl FnOnce(&LockTable) -> T) -> T {
        self.inner.state.replica.read(read)
    }

    /// Runs a list request on a background thread. List requests run one at a time, in round-robin
    /// order of their licences. The `payer` of an operator is `None`.
    async fn run_listing<T: Send + 'static>(
        &self,
        payer: Option<LicenceId>,
        list: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, NodeError> {
        let Ok(queued) = self.inner.queued_listings.take(payer) else {
            return Err(NodeError::TooManyListings);
        };
        let permit = self.inner.listings.acquire(payer).await;
        drop(queued);
        let (done, page) = oneshot::channel();
        let executor = Arc::clone(&self.inner.executor);
        let list = move || {
            // The pause keeps back-to-back listings from occupying a CPU core.
            let mut pause = executor.throttle(LISTINGS.time_divisor);
            let _ = done.send(list());
            pause();
            drop(permit);
        };
        self.inner.executor.spawn("listing", Box::new(list));
        // The sender is dropped only when the process exits.
        page.await.map_err(|_| NodeError::Stopping)
    }

    /// Waits until this node's lock table can serve a read with the given `consistency`.
    pub async fn wait_for(&self, consistency: Consistency) -> Result<(), NodeError> {
        match consistency {
            Consistency::Linearizable => self.inner.read_barrier.wait().await,
            Consistency::Stale => Ok(()),
        }
    }

    /// Returns `true` if this node can serve clients: it has a leader, has applied everything that
    /// was committed when it started, and neither its disk nor its writes are stalled.
    pub fn is_ready(&self) -> bool {
        let state = &self.inner.state;
        !state.shutdown.has_begun() && state.leadership.own_state() == MemberState::Healthy
    }

    /// Returns the cluster time (the replicated lease clock) of the last applied entry, in ms.
    pub fn cluster_ms(&self) -> u64 {
        self.inner.state.replica.clock.applied_ms()
    }

    /// Returns [`Node::cluster_ms`] plus the time since the node applied that entry, in ms. The
    /// result can decrease after a failover, so it must not decide anything.
    pub fn current_cluster_ms(&self) -> u64 {
        self.inner.state.replica.clock.current_ms()
    }

    /// Waits for a fatal error, such as a disk failure or rejection by the peers. The caller should
    /// then exit with an error, or start the node again if [`StopReason::restarts`].
    pub async fn stopped(&self) -> StopReason {
        let inner = &self.inner;
        let reason = inner.state.shutdown.requested().await;
        inner.resources.mark(&*inner.executor, reason).await
    }

    /// Stops the node. Acknowledged writes are already durable; pending operations fail. First
    /// spends up to 1 s marking this node's queued acquires as disconnected: they keep their queue
    /// position for 3 s, so that their clients can reconnect to another node.
    pub async fn shutdown(&self) {
        let inner = &self.inner;
        self.detach_waiting().await;
        inner.state.shutdown.begin();
        inner.state.writer.lock().stop();
        if let Err(error) = inner.raft.shutdown().await {
            tracing::warn!(%error, "consensus did not shut down cleanly");
        }
        inner.resources.close().await;
        // A node that has lost its files still reports its status, and no task updates that any more.
        inner.state.leadership.leader.send_replace(LeaderHint::None);
        inner.state.history.close().await;
    }

    async fn detach_waiting(&self) {
        let state = &self.inner.state;
        let action = Action::DetachNode {
            node: state.replica.id,
            incarnation: state.replica.incarnation,
        };
        // Ordered after everything that this node has sent, including its last client disconnects.
        let _ = timeout(DETACH_TIMEOUT, state.writer.decide(action)).await;
    }
}
