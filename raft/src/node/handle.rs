//! [`Node`], the public interface of a running node.

pub(super) mod resources;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use evermind_admission::limits::LISTINGS;
use evermind_admission::{FairShare, RoundRobin};
use evermind_advice::SharedStatistics;
use evermind_advice::history::{JobPrefix, SharedHistory};
use evermind_advice::retry_costs::{CostReport, RetryCosts};
use evermind_lock::cluster_version::CLUSTER_VERSION_6;
use evermind_lock::command::{Acquire, Action, LicenceId, NodeId, Release, SessionStep, Stamp};
use evermind_lock::limits::{
    API_KEYS_MAX, CLIENTS_MAX, IDEMPOTENCY_KEYS_MAX, KEY_BYTES_MAX, LOCKS_MAX, SESSIONS_MAX,
};
use evermind_lock::names::{Key, Resource, TenantId};
use evermind_lock::outcome::{Decision, MemberRefusal, Outcome, Refusal};
use evermind_lock::table::{Acceptable, LockTable};
use evermind_lock::view::{LockFilter, LocksPage, PageSize};
use evermind_storage::blocking::{BlockingExecutor, offload};
use evermind_storage::data_dir::ClusterId;
use evermind_storage::disk;
use evermind_storage::histogram::Distribution;
use evermind_storage::rescue::{self, FileWatch};
use evermind_storage::state_machine::{BackupOrigin, BackupStream};
use futures_util::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use self::resources::Resources;
use super::consensus::Raft;
use super::leader::transfer::{TRANSFER_TIMEOUT, transfer};
use super::membership::members;
use super::membership::peer_disks::PeerDisks;
use super::reads::read_barrier::ReadBarrier;
use super::shared::{LeaderHint, ScriptCache, StopReason, applied_index};
use super::state::NodeState;
use super::timing::Timing;
use super::watch::{EventPosition, LockEventLog};
use super::writes::acquisition::Acquisition;
use super::writes::keep_alives::KeepAlives;
use super::writes::write_limits::{WriteLimits, forcing_key};
use crate::api::{
    AcceptedAt, ClusterStatus, Consistency, MemberState, MemberStatus, NodeError, Role, WantedRole,
};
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
        // The first entry of a new cluster sets its first token and its hold-off. If an API key
        // were added before that entry, its grants would ignore both.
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
        // If a member runs an older binary, it could not even read the entry that raises the
        // version. So this refusal does not go through the log.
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
        let reservation = match limit.try_acquire() {
            Some(reservation) => reservation,
            // Boxed, so that the usual path has a small future.
            None => Box::pin(state.writer.wait_for_permit(limit)).await?,
        };
        if let Action::Session(command) = &action
            && command.step == SessionStep::KeepAlive
        {
            let keep_alives = &self.inner.keep_alives;
            return keep_alives
                .keep(licence, command.caller, command.id, reservation.permit)
                .await;
        }
        state.writer.decide_reserved(action, reservation).await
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

    /// Works like [`Self::read_local`], and also returns the event position from which to watch for
    /// changes.
    pub fn read_with_position<T>(&self, read: impl FnOnce(&LockTable) -> T) -> (T, EventPosition) {
        self.inner.state.replica.table.read_at(|table, applied| {
            let log_index = applied.map_or(0, |id| id.index);
            (read(table), EventPosition::after_entry(log_index))
        })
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

    /// Returns `true` if clients should send their requests to this node: it is a ready leader that
    /// is neither transferring its leadership nor busy with keep-alives.
    pub fn is_preferred(&self) -> bool {
        self.leading_term().is_some() && !self.inner.keep_alives.is_busy()
    }

    /// Returns `true` if this node's writes spend as long on the network as between regions.
    pub fn is_distant(&self) -> bool {
        let health = &self.inner.state.leadership.health;
        health.is_distant.load(Ordering::Relaxed)
    }

    /// Replicates a release within the limits of `licence`, and returns the state machine's result.
    ///
    /// If this node is the leader and expects the release to succeed, it calls `on_accepted` at the
    /// first poll. From then on, dropping the future does not cancel the release. While this node
    /// stays the leader, every later command and linearizable read is ordered after it.
    ///
    /// # Errors
    /// See [`decide_for`](Self::decide_for). An accepted release fails with [`NodeError::Unknown`]
    /// if this node is no longer the leader at its end.
    pub async fn release(
        &self,
        licence: LicenceId,
        release: Release,
        on_accepted: impl FnOnce(AcceptedAt),
    ) -> Result<Decision, NodeError> {
        let state = &self.inner.state;
        let leader = state.leadership.leader();
        let acceptable = self.acceptable(&release);
        let action = Action::Release(release);
        let limits = &self.inner.write_limits;
        if let Some((acceptable, at)) = acceptable
            && let Some(reservation) = limits.for_action(licence, &action).try_acquire()
        {
            let submitted = state.writer.accept(action, acceptable, reservation)?;
            state
                .counters
                .accepted_releases
                .fetch_add(1, Ordering::Relaxed);
            on_accepted(at);
            let decision = state.writer.decision(submitted).await;
            // If the leader has changed since the acceptance, the client's later commands may have
            // overtaken the release. A client takes a result as proof that they have not.
            let is_ordered = state.leadership.leader() == leader;
            evermind_lock::mutant!(DeposedLeaderConfirms: let is_ordered = true);
            return if is_ordered {
                decision
            } else {
                Err(NodeError::Unknown)
            };
        }
        self.decide_for(licence, action).await
    }

    fn acceptable(&self, release: &Release) -> Option<(Acceptable, AcceptedAt)> {
        let now = self.current_stamp()?;
        self.inner.state.replica.table.read_at(|table, applied| {
            // A new leader may not have applied everything that its predecessor committed.
            let applied = applied.filter(|id| **id.committed_leader_id() == now.term)?;
            let at = AcceptedAt {
                log_index: applied.index,
                cluster_ms: now.cluster_ms.max(table.now_ms()),
            };
            Some((table.acceptable(release, now)?, at))
        })
    }

    /// Returns the term of this node if it is a ready leader that is not transferring leadership.
    fn leading_term(&self) -> Option<u64> {
        let state = &self.inner.state;
        let LeaderHint::Local { term } = state.leadership.leader() else {
            return None;
        };
        (self.is_ready() && state.directory.transfers.is_closed()).then_some(term)
    }

    /// Reads the leader's clock. `None` unless this node is a leader with a recent quorum.
    fn current_stamp(&self) -> Option<Stamp> {
        let term = self.leading_term()?;
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        // If this node was just suspended or cut off, the leader hint may still name it although
        // another node leads. So a quorum must also have answered recently.
        let silence = metrics.last_quorum_acked.map(|acked| acked.elapsed());
        let silence_max = self.inner.timing.election_timeout / 2;
        let has_quorum = silence.is_some_and(|silence| silence < silence_max)
            || metrics
                .membership_config
                .membership()
                .voter_ids()
                .eq([self.id()]);
        let is_current = has_quorum && metrics.current_term == term;
        drop(metrics);
        is_current.then(|| self.inner.state.replica.clock.stamp(term))?
    }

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

    /// Returns a page of a tenant's locks that match `filter`, and whose keys sort after `after`,
    /// from this node's table. Also returns the event position from which to watch for changes.
    ///
    /// # Errors
    /// [`NodeError::TooManyListings`] if 16 listings of `payer` are already waiting. It is `None`
    /// for an operator.
    pub async fn lock_snapshot(
        &self,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        filter: LockFilter,
        after: Option<&Key>,
        size: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        let node = self.clone();
        let owner = tenant.clone();
        let after = after.cloned();
        let list = move || {
            let (view, progress) = node.inner.state.replica.table.view();
            let page = view.locks(&owner, filter, after.as_ref(), size);
            (page, EventPosition::after_entry(applied_index(&progress)))
        };
        self.run_listing(payer, list).await
    }

    /// Returns the cost of the waits that this node has served.
    pub fn retry_costs(&self) -> &RetryCosts {
        &self.inner.state.retry_costs
    }

    /// Returns each member's cost of the waits for the keys of `tenant` that start with `prefix`,
    /// in the order of the node ids. A report is `None` if its member does not answer in time.
    /// `payer` is `None` for an operator.
    pub async fn retry_costs_of_members(
        &self,
        payer: Option<LicenceId>,
        tenant: &TenantId,
        prefix: &str,
    ) -> Vec<Option<CostReport>> {
        let (members, version) = self.read_local(|table| {
            let members: Vec<_> = table.members().map(|member| member.node).collect();
            (members, table.cluster_version())
        });
        let reports = members.into_iter().map(|node| async move {
            // A longer prefix matches nothing, and would only delay the heartbeats.
            if node == self.id() || prefix.len() > KEY_BYTES_MAX {
                let now = std::time::Instant::now();
                return Some(self.retry_costs().of(tenant, prefix, now));
            }
            // A peer of an older release would close the connection.
            if version < CLUSTER_VERSION_6 {
                return None;
            }
            let peers = &self.inner.peers;
            peers.retry_costs(node, payer, tenant, prefix).await
        });
        join_all(reports).await
    }

    /// Returns the Lua scripts of Redis clients that this node has. Behind a load balancer, a
    /// client loads a script at one node and calls it at another, so the nodes share their scripts.
    pub fn scripts(&self) -> &ScriptCache {
        &self.inner.state.scripts
    }

    /// Keeps a script from `SCRIPT LOAD`, and sends it to the connected peers, unless this node did
    /// so in the last 10 s. Waits for them for at most 250 ms by default.
    pub async fn share_script(&self, licence: LicenceId, sha1: [u8; 20], source: Arc<[u8]>) {
        let scripts = self.scripts();
        scripts.keep(licence, sha1, Arc::clone(&source), true);
        if scripts.begin_sharing(licence, sha1) {
            self.inner.peers.share_script(licence, &source).await;
        }
    }

    /// Returns the source of a script that this node or a connected peer has, and keeps it. Waits
    /// for the peers for at most 250 ms by default.
    pub async fn find_script(&self, licence: LicenceId, sha1: [u8; 20]) -> Option<Arc<[u8]>> {
        let scripts = self.scripts();
        let local = || scripts.get(licence, sha1);
        if let Some(source) = local() {
            return Some(source);
        }
        // The connections of a pool miss the same script together, and one answer serves them all.
        let is_missing = || local().is_none();
        let Some(script) = self
            .inner
            .peers
            .find_script(licence, sha1, is_missing)
            .await
        else {
            return local();
        };
        let source: Arc<[u8]> = script.source.into();
        scripts.keep(licence, sha1, Arc::clone(&source), script.is_loaded);
        Some(source)
    }

    /// Starts streaming a backup that includes every operation completed before this call. Writes
    /// continue meanwhile (copy-on-write), so a backup can double the lock table's memory use.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if no leader confirmed the linearizable read within 5 s.
    pub async fn backup(&self) -> Result<BackupStream, NodeError> {
        self.inner.read_barrier.wait().await?;
        Ok(self.local_backup(self.wall_ms()))
    }

    /// Starts streaming this node's own lock table, which may be stale. Returns `None` unless the
    /// node has lost files, so that [`Node::rescue`] was called.
    pub fn rescued_backup(&self) -> Option<BackupStream> {
        let is_rescued = self.inner.resources.is_rescued.load(Ordering::Acquire);
        is_rescued.then(|| self.stale_backup())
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
        let backup = self.stale_backup();
        let save = move || rescue::save(&*disk, &dir, backup);
        offload(&*self.inner.executor, "rescue", save).await
    }

    /// The cluster may have gone on without this node, so the backup has the date of its last entry.
    fn stale_backup(&self) -> BackupStream {
        self.local_backup(self.read_local(LockTable::wall_ms))
    }

    fn local_backup(&self, wall_ms: u64) -> BackupStream {
        let inner = &self.inner;
        let origin = BackupOrigin {
            cluster: inner.peers.endpoint().identity.cluster.unwrap_or_default(),
            wall_ms,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let executor = Arc::clone(&inner.executor);
        inner.state.replica.table.backup(origin, executor)
    }

    /// Returns the id of this node.
    pub fn id(&self) -> NodeId {
        self.inner.state.replica.id
    }

    /// Returns the id of the current leader, if this node is in contact with one. Cheaper than
    /// [`Node::status`].
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.state.leadership.leader().known_leader(self.id())
    }

    /// Waits until this node is in contact with a leader other than `known`, and returns its id.
    pub async fn next_leader(&self, known: Option<NodeId>) -> NodeId {
        let mut hints = self.inner.state.leadership.leader.subscribe();
        loop {
            match hints.borrow_and_update().leader(self.id()) {
                Some(leader) if Some(leader) != known => return leader,
                _ => {}
            }
            hints.changed().await.expect("`self` owns the sender");
        }
    }

    /// Waits until this node is the leader of a Raft term above `term`, and returns that term.
    pub async fn leads_after(&self, term: u64) -> u64 {
        let mut leader = self.inner.state.leadership.leader.subscribe();
        loop {
            match *leader.borrow_and_update() {
                LeaderHint::Local { term: own } if own > term => return own,
                _ => {}
            }
            leader.changed().await.expect("`self` owns the sender");
        }
    }

    /// Returns `true` if this node votes, or is meant to be a learner. Until then, a node that has
    /// joined adds nothing to the number of failures that the cluster tolerates.
    pub fn has_role(&self) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let membership = Arc::clone(&metrics.borrow_watched().membership_config);
        let wanted = self.read_local(|table| table.member(self.id()).map(|own| own.role));
        let mut voters = membership.membership().voter_ids();
        wanted == Some(WantedRole::Learner) || voters.any(|voter| voter == self.id())
    }

    /// Returns the current Raft term of this node.
    pub fn term(&self) -> u64 {
        self.inner.raft.metrics().borrow_watched().current_term
    }

    /// Returns the index of the last applied log entry.
    pub fn applied_index(&self) -> u64 {
        self.inner.state.replica.applied_index()
    }

    /// Asks a member for the state in which it sees itself. Takes up to two election timeouts.
    pub async fn probe(&self, node: NodeId) -> MemberState {
        let state = &self.inner.state;
        let own = state.leadership.report(&state.replica);
        if node == self.id() {
            return own.state;
        }
        let theirs = self.inner.peers.exchange_health(node, own).await;
        theirs.map_or(MemberState::Unreachable, |theirs| theirs.state)
    }

    /// Returns the cluster status as seen by this node. Makes no network request.
    pub fn status(&self) -> ClusterStatus {
        let state = &self.inner.state;
        let metrics = self.inner.raft.metrics();
        // A short borrow: consensus has to wait for it to update the metrics.
        let (server_state, term, membership, followers) = {
            let now = metrics.borrow_watched();
            let membership = Arc::clone(&now.membership_config);
            let followers = members::followers(&now, &state.leadership);
            (now.state, now.current_term, membership, followers)
        };
        let voters: Vec<_> = membership.membership().voter_ids().collect();
        let disk_stalled = state.leadership.is_disk_stalled();
        let own_state = state.leadership.own_state();
        let role = match server_state {
            // This node has stepped down, but openraft reports that only after a disk write.
            ServerState::Leader if disk_stalled && voters.len() > 1 => Role::Follower,
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Follower | ServerState::Shutdown => Role::Follower,
        };
        let own = &self.inner.peers.endpoint().identity.info;
        let (members, global_prefix, cluster_version, hold_off_ms) = self.read_local(|table| {
            let nodes = membership.membership().nodes().map(|(id, _)| *id);
            // A joining or leaving member may be missing from openraft's membership.
            let nodes: BTreeSet<_> = nodes.chain(table.members().map(|m| m.node)).collect();
            let members = nodes.into_iter().map(|id| {
                let recorded = table.member(id);
                let info = if id == self.id() {
                    Some(own)
                } else {
                    recorded.map(|member| &member.info)
                };
                let info = info.cloned().unwrap_or_default();
                let follower = followers.get(&id);
                let stability = state.leadership.health.stability.lock();
                let healthy_for = stability.healthy_for(term, id);
                MemberStatus {
                    id,
                    name: table.member_name(id).cloned(),
                    http: info.http,
                    peer: state.directory.address(id).unwrap_or(info.peer),
                    voter: voters.contains(&id),
                    wanted: recorded.map(|member| member.role),
                    replaces: recorded.and_then(|member| member.replaces),
                    cluster_version: info.cluster_version,
                    region: info.region,
                    version: info.version,
                    lag: follower.map(|follower| follower.lag),
                    lag_time: follower.map(|follower| follower.lag_time),
                    state: follower
                        .map(members::FollowerStatus::state)
                        .or((id == self.id()).then_some(own_state)),
                    silence: follower.and_then(|follower| follower.silence),
                    stable_in: healthy_for
                        .map(|time| self.inner.timing.promotion.saturating_sub(time)),
                    is_flapping: stability.is_flapping(id, Instant::now()),
                }
            });
            let global_prefix = table.global_prefix().unwrap_or_default();
            let members = members.collect();
            let hold_off_ms = table.hold_off_ms();
            (
                members,
                global_prefix.to_owned(),
                table.cluster_version(),
                hold_off_ms,
            )
        });
        let pending = self.read_local(|table| {
            let pending = table.pending_names();
            pending.map(|(name, role)| (name.clone(), role)).collect()
        });
        let voter_sets = membership.membership().get_joint_config().iter();
        ClusterStatus {
            id: self.id(),
            role,
            // openraft reports a dead leader until another is elected.
            leader: self.leader(),
            term,
            members,
            pending,
            voter_sets: voter_sets
                .map(|set| set.iter().copied().collect())
                .collect(),
            applied_index: self.applied_index(),
            ancestors: self.read_local(|table| {
                table
                    .lineage()
                    .ancestors
                    .iter()
                    .map(|ancestor| ancestor.id)
                    .collect()
            }),
            global_prefix,
            cluster_version,
            joint: membership.membership().get_joint_config().len() > 1,
            election_timeout: self.inner.timing.election_timeout,
            hold_off: Duration::from_millis(hold_off_ms),
            date_ms: self.read_local(LockTable::wall_ms),
            disk_stalled: disk_stalled || state.leadership.condition().is_disk_impaired,
        }
    }

    /// Keeps this node from starting any further election, because it is about to stop. Otherwise a
    /// leader whose successor is slow to take over is elected again.
    pub fn stop_campaigning(&self) {
        let leadership = &self.inner.state.leadership;
        leadership.is_stopping.store(true, Ordering::Relaxed);
        leadership.alarm.notify_one();
    }

    /// If this node is the leader, transfers leadership to the voter with the longest log (voters
    /// with leader priority 0 come last). Waits up to 3 s for the election; a failure is logged.
    pub async fn transfer_leadership(&self) {
        if let Err(why) = transfer(
            &self.inner.raft,
            &self.inner.state.leadership,
            &self.inner.state.directory,
            None,
        )
        .await
        {
            tracing::warn!(%why, "leadership was not transferred");
        }
    }

    /// Makes the current leader transfer leadership to `to`, or to the voter with the longest log.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if this node has no usable leader; [`NodeError::NotTransferred`] if
    /// `to` is not a voter, there is no other voter, or the target is not elected within 3 s.
    pub async fn hand_over(&self, to: Option<NodeId>) -> Result<(), NodeError> {
        let state = &self.inner.state;
        let has_other_voter = || {
            let members = self.status().members;
            members.iter().any(|m| m.voter && m.id != self.id())
        };
        let transferred = match state.leadership.leader() {
            LeaderHint::Local { .. } if to.is_none() && !has_other_voter() => {
                Err("there is no other voter".to_owned())
            }
            LeaderHint::Local { .. } => {
                transfer(&self.inner.raft, &state.leadership, &state.directory, to).await
            }
            LeaderHint::Remote { leader, .. } => {
                let within = 2 * TRANSFER_TIMEOUT;
                self.inner.peers.hand_over(leader, to, within).await
            }
            LeaderHint::None | LeaderHint::NotServing { .. } => return Err(NodeError::no_leader()),
        };
        transferred.map_err(NodeError::NotTransferred)
    }

    /// Returns this node's metrics. Makes no network request.
    pub fn metrics(&self) -> NodeMetrics {
        let state = &self.inner.state;
        let counted = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let counters = &state.counters;
        let health = &state.leadership.health;
        let endpoint = self.inner.peers.endpoint();
        let is_leader = self.leader() == Some(self.id());
        let peers = endpoint.addresses.nodes().into_iter().filter(|_| is_leader);
        let round_trips = peers
            .filter_map(|node| Some((node, endpoint.links.round_trip(node)?)))
            .collect();
        self.read_local(|table| NodeMetrics {
            grants: counted(&counters.grants),
            releases: counted(&counters.releases),
            accepted_releases: counted(&counters.accepted_releases),
            expiries: counted(&counters.expiries),
            forced_releases: counted(&counters.forced_releases),
            failovers: counted(&state.leadership.failovers),
            syncs: disk::sync_times().read(),
            recent_sync: disk::recent_sync_time(),
            scheduling_delay: health.scheduling_delay(),
            round_trips,
            heartbeat: self.inner.timing.heartbeat_interval(),
            writes_stalled: state.leadership.condition().are_writes_stalled,
            leases: table.live_leases(),
            waiters: table.waiting(),
            limits: limits(table),
        })
    }

    /// Returns the sizes of this node's per-member collections, for leak tests.
    pub fn remembered(&self) -> Remembered {
        let inner = &self.inner;
        let (members, node_records) =
            self.read_local(|table| (table.members().count(), table.node_records()));
        Remembered {
            members,
            node_records,
            contacts: inner.state.directory.contacts(),
            addresses: inner.peers.endpoint().addresses.nodes().len(),
            connections: inner.peers.connected(),
            disks: inner.peer_disks.peers(),
        }
    }
}

/// Bounds the wait for a history that is still being loaded or copied, so that the client gets an
/// error and can try another node.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(4);

/// A node's counters and gauges. Lock grants, releases and expiries are counted only while the node
/// is the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeMetrics {
    /// Number of locks granted.
    pub grants: u64,
    /// Number of locks released by their holders.
    pub releases: u64,
    /// Number of releases that this node accepted before their commit.
    pub accepted_releases: u64,
    /// Number of locks whose leases expired.
    pub expiries: u64,
    /// Number of locks that were force-released.
    pub forced_releases: u64,
    /// Number of leader changes that this node has seen, other than leadership transfers.
    pub failovers: u64,
    /// Latency histogram of this process's `fdatasync` calls.
    pub syncs: Distribution,
    /// The median latency of the last five `fdatasync` calls.
    pub recent_sync: Duration,
    /// The median time by which this process's timers were late in the last 13 s.
    pub scheduling_delay: Duration,
    /// For each peer, the 95th percentile of the round-trip times of the last 128 heartbeats. Empty
    /// unless this node is the leader.
    pub round_trips: BTreeMap<NodeId, Duration>,
    /// The time between two heartbeats.
    pub heartbeat: Duration,
    /// True if this node's writes do not commit within 5 s with a leader.
    pub writes_stalled: bool,
    /// Current number of leases in the lock table.
    pub leases: usize,
    /// Current number of requests waiting for a lock.
    pub waiters: usize,
    /// Name, current usage and maximum for locks, sessions, clients, idempotency keys and API keys.
    pub limits: [(&'static str, usize, usize); 5],
}

fn limits(table: &LockTable) -> [(&'static str, usize, usize); 5] {
    [
        ("locks", table.live_leases(), LOCKS_MAX),
        ("sessions", table.sessions(), SESSIONS_MAX),
        ("clients", table.clients(), CLIENTS_MAX),
        (
            "idempotency_keys",
            table.idempotency_keys(),
            IDEMPOTENCY_KEYS_MAX,
        ),
        ("api_keys", table.api_keys(), API_KEYS_MAX),
    ]
}

/// The sizes of the collections in which a node keeps one record per cluster member. Tests use them
/// to check that a removed member leaves no state behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Remembered {
    /// Number of nodes in the replicated member list.
    pub members: usize,
    /// Number of nodes with deduplication records.
    pub node_records: usize,
    /// Number of peers that have completed a handshake.
    pub contacts: usize,
    /// Number of peers in the address book.
    pub addresses: usize,
    /// Number of peers with outbound connections.
    pub connections: usize,
    /// Number of peers whose data directory id and start count are stored.
    pub disks: usize,
}
