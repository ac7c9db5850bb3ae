//! The task that runs the `engine`: it observes the node, and carries out the decisions.
//!
//! It never waits for the disk, a peer or openraft's core, because it must notice when they hang.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::disk::Disk;
use evermind_storage::log::{LogStore, VoteWrite};
use evermind_storage::types::{LogId, TypeConfig};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Fuse};
use openraft::async_runtime::{Instant as _, WatchReceiver as _};
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use openraft::{RaftMetrics, ServerState};
use tokio::time::{Instant, sleep};

use super::engine::{
    Action, Decision, Engine, Following, Leading, Observation, Peer, Role, StepDownReason, Writes,
};
use super::transfer::{silence, transfer};
use crate::node::consensus::Raft;
use crate::node::membership::peer_disks::PeerDisks;
use crate::node::shared::{
    self, Condition, LeaderHint, Leadership, PeerDirectory, Replica, Shutdown, StopReason,
};
use crate::node::timing::Timing;
use crate::node::writes::writer::Writer;
use crate::peer::PeerClient;

/// Runs until Raft stops, and then requests the shutdown of the node.
pub(crate) async fn run(observer: Observer, shutdown: Arc<Shutdown>) {
    let Observer {
        raft,
        leadership,
        timing,
        ..
    } = &observer;
    let endpoint = observer.peers.endpoint();
    let mut metrics = raft.metrics();
    // These change only with the leader or the membership. The others change with every entry.
    let mut server_metrics = raft.server_metrics();
    let mut vote_writes = observer.log.watch_vote_writes();
    let mut connect_failures = endpoint.connect_failures.subscribe();
    let mut engine = Engine::new(*timing);
    let mut warnings = Warnings::default();
    let mut previous = Decision::default();
    let mut request = Fuse::terminated();
    let mut elected = None;
    let mut counted_term = None;
    let mut stepped_down_in = None;
    let mut jitter = endpoint.nonce()[0];
    let mut stepped_at = Instant::now();
    loop {
        // 1. Observe and decide.
        let current = metrics.borrow_and_update().clone();
        if current.running_state.is_err() {
            break;
        }
        let vote_write = *vote_writes.borrow_and_update();
        let now = observer.observe(&current, vote_write, jitter, &mut elected);
        let elapsed = std::mem::replace(&mut stepped_at, Instant::now()).elapsed();
        let decision = engine.step(&now, elapsed);

        // 2. Carry out the decision.
        warnings.log(&observer, &now, &previous, &decision, elapsed);
        if decision.may_resume != previous.may_resume {
            raft.runtime_config().elect(decision.may_resume);
        }
        if decision.condition != previous.condition {
            leadership.condition.send_replace(decision.condition);
        }
        if decision.leader != previous.leader {
            // A term has one leader. Losing contact with it and regaining it is no failover.
            if let Some(term) = decision.leader.term()
                && let Some(last_term) = counted_term.replace(term)
                && last_term != term
            {
                let resignation = leadership.liveness.resigned_for(last_term, stepped_at);
                // A planned transfer is no failover, but a step-down is. The followers see a
                // transfer in both cases, so only the former leader counts a step-down.
                if resignation.is_none() || stepped_down_in == Some(last_term) {
                    leadership.failovers.fetch_add(1, Ordering::Relaxed);
                }
            }
            leadership.leader.send_replace(decision.leader);
        }
        if let Some(action) = decision.action {
            if matches!(action, Action::StepDown(_)) {
                stepped_down_in = Some(now.term);
            }
            let takeover = TransferLeaderRequest::new(current.vote, current.id, None);
            request = send(&observer, action, takeover).fuse();
            jitter = endpoint.nonce()[0];
        }
        previous = decision;

        // 3. Wait for the next tick, or for an event that must not wait for it.
        let is_behind = {
            // openraft updates the server metrics before the full metrics. If this step saw the old
            // full metrics, the next step must run as soon as they change.
            let server = server_metrics.borrow_and_update();
            (server.state, server.current_leader) != (current.state, current.current_leader)
                || server.vote != current.vote
                || server.membership_config != current.membership_config
        };
        let changed = tokio::select! {
            biased;
            () = &mut request => Ok(()),
            changed = metrics.changed(), if is_behind => changed,
            changed = server_metrics.changed() => changed,
            Ok(()) = vote_writes.changed() => Ok(()),
            Ok(()) = connect_failures.changed() => Ok(()),
            () = leadership.alarm.notified() => Ok(()),
            () = sleep(decision.interval) => Ok(()),
        };
        if changed.is_err() {
            break;
        }
    }
    leadership.leader.send_replace(LeaderHint::None);
    if !shutdown.has_begun() {
        // openraft sets the final metrics before it drops their sender.
        let failure = metrics.borrow_watched().running_state.clone().err();
        shutdown.request(StopReason::Consensus(failure.unwrap_or(Fatal::Stopped)));
    }
}

/// Returns the request for an action. A failure needs no handling: the next step sees its effects.
fn send(
    observer: &Observer,
    action: Action,
    takeover: TransferLeaderRequest<evermind_storage::types::TypeConfig>,
) -> BoxFuture<'_, ()> {
    let raft = &observer.raft;
    Box::pin(async move {
        match action {
            Action::Campaign => drop(raft.trigger().elect(true).await),
            // openraft ignores it if the vote has changed since.
            Action::TakeOver => drop(raft.handle_transfer_leader(takeover).await),
            Action::StepDown(_) => {
                drop(transfer(raft, &observer.leadership, &observer.directory, None).await);
            }
        }
    })
}

type Metrics = RaftMetrics<TypeConfig>;

/// The parts of a node that the decisions about leadership depend on.
pub(crate) struct Observer {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) directory: Arc<PeerDirectory>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) raft: Raft,
    pub(crate) peers: PeerClient,
    pub(crate) log: LogStore,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) peer_disks: Arc<PeerDisks>,
    pub(crate) timing: Timing,
}

impl Observer {
    /// Returns the node's situation. `elected` keeps the term and the time of this node's election.
    fn observe(
        &self,
        metrics: &Metrics,
        vote_write: VoteWrite,
        jitter: u8,
        elected: &mut Option<(u64, Instant)>,
    ) -> Observation {
        self.record_term(metrics, elected);
        let membership = metrics.membership_config.membership();
        let others = membership.voter_ids().filter(|node| *node != metrics.id);
        let role = match (*elected, metrics.current_leader) {
            (Some((_, since)), _) => Role::Leader(self.leading(metrics, since)),
            (None, Some(leader)) if leader != metrics.id => {
                Role::Follower(self.following(leader, metrics.current_term))
            }
            (None, _) => Role::Leaderless,
        };
        let position = |id: LogId| (**id.committed_leader_id(), id.index);
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let applied = self.replica.table.progress().last_applied;
        Observation {
            id: metrics.id,
            leader_preference: self.peers.endpoint().leader_preference,
            term: metrics.current_term,
            role,
            voter_sets: membership.get_joint_config().clone(),
            peers: (others.map(|node| (node, self.peer(metrics, node)))).collect(),
            last_entry: last.map_or_default(position),
            applied_term: applied.map_or(0, |id| position(id).0),
            vote_write,
            pending_syncs: [self.log.pending_write(), self.peer_disks.pending_write()],
            pending_read: self.disk.pending_read(),
            is_snapshot_damaged: self.directory.is_snapshot_damaged.load(Ordering::Relaxed),
            has_unrecorded_peer: self.peer_disks.has_unrecorded_start(),
            writes: self.writes(metrics),
            is_stopping: self.leadership.is_stopping.load(Ordering::Relaxed),
            jitter,
        }
    }

    /// Keeps the records of a term that this node leads.
    fn record_term(&self, metrics: &Metrics, elected: &mut Option<(u64, Instant)>) {
        let term = metrics.current_term;
        let now = Instant::now();
        if metrics.state != ServerState::Leader {
            *elected = None;
        } else if elected.is_none_or(|(known, _)| known != term) {
            *elected = Some((term, now));
            self.leadership.note_election(term, &self.replica);
            self.leadership.liveness.lead(term);
        }
        // The term's clock must run before anything is proposed.
        self.replica.clock.set_term(elected.map(|(term, _)| term));
        if elected.is_some() {
            let mut ages = self.leadership.health.entry_ages.lock();
            ages.record(term, metrics.last_log_index.unwrap_or(0), now);
        }
    }

    /// Collects what the engine needs to know while this node is the leader.
    fn leading(&self, metrics: &Metrics, since: Instant) -> Leading {
        let mut voters = metrics.membership_config.membership().voter_ids();
        let acknowledged = metrics.last_quorum_acked.map(|at| at.elapsed());
        let quorum_silence = if voters.all(|node| node == metrics.id) {
            Duration::ZERO
        } else {
            since.elapsed().min(acknowledged.unwrap_or(Duration::MAX))
        };
        let committed = metrics.local_committed.map_or(0, |id| id.index);
        let ages = &self.leadership.health.entry_ages;
        Leading {
            quorum_silence,
            pending_for: ages.lock().lag(committed, Instant::now()),
            progress: self.progress(metrics, committed),
        }
    }

    /// Returns [`Leading::progress`]. It changes while a voter that lacks the entry is catching up.
    fn progress(&self, metrics: &Metrics, committed: u64) -> Option<(u64, u64)> {
        if metrics.last_log_index <= Some(committed) {
            return None;
        }
        let replication = metrics.replication.as_ref()?;
        let voters = metrics.membership_config.membership().voter_ids();
        let voters = voters.map(|node| {
            let stored = replication.get(&node).copied().flatten();
            let stored = stored.map_or(0, |id| id.index).min(committed + 1);
            stored + self.peers.endpoint().links.snapshot_progress(node)
        });
        Some((committed, voters.sum()))
    }

    /// Collects what the engine needs to know while this node follows `leader`.
    fn following(&self, leader: NodeId, term: u64) -> Following {
        let liveness = &self.leadership.liveness;
        let now = Instant::now();
        let last_contact = self.peers.last_contact(leader);
        Following {
            leader,
            silence: liveness.silence(leader, term, now),
            resigned_for: liveness.resigned_for(term, now),
            has_rejected_successor: liveness.has_rejected_successor(term),
            last_contact: last_contact.map_or(Duration::MAX, |at| at.elapsed()),
            lag: liveness.lag(leader, self.replica.applied_index(), now),
            link: self.peers.link_state(leader),
        }
    }

    fn peer(&self, metrics: &Metrics, node: NodeId) -> Peer {
        Peer {
            leader_preference: self.directory.preferences.borrow().of(node),
            link: self.peers.link_state(node),
            silence: silence(metrics, node),
            report: (self.leadership.health).recent_report(node, self.timing.election_timeout),
        }
    }

    fn writes(&self, metrics: &Metrics) -> Writes {
        let operations = self.writer.lock();
        // If the link drops large packets, a short write can be applied while longer ones before it
        // are stuck. So progress counts only up to the oldest open request.
        let stuck = operations.oldest_request_sequence();
        let newest_pending_operation = operations.newest_sequence();
        drop(operations);
        let applied = &self.leadership.health.last_own_write;
        let applied = applied.load(Ordering::Relaxed);
        Writes {
            applied_operation: stuck.map_or(applied, |stuck| applied.min(stuck - 1)),
            newest_pending_operation,
            applied_index: self.replica.applied_index(),
            last_index: metrics.last_log_index.unwrap_or(0),
        }
    }
}

/// The time that a leader gets to connect to a node that has just started.
const UNREACHED_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Warnings {
    /// The time for which this node could reach the leader, but has received no appends from it.
    unreached_for: Duration,
    /// The term of the last vote whose write was checked.
    vote_term: u64,
}

impl Warnings {
    fn log(
        &mut self,
        observer: &Observer,
        now: &Observation,
        before: &Decision,
        decision: &Decision,
        elapsed: Duration,
    ) {
        if decision.leader != before.leader {
            tracing::info!(leader = ?decision.leader, "leader changed");
        }
        log_stalls(before.condition, decision.condition);
        log_action(decision.action);
        if let VoteWrite::Synced { term, duration } = now.vote_write
            && std::mem::replace(&mut self.vote_term, term) != term
            && duration > observer.timing.heartbeat_interval()
        {
            tracing::warn!(
                term,
                ?duration,
                "the disk was slow to store a vote, which delays the election; hint: check the disk of this node"
            );
        }
        if let Role::Follower(following) = &now.role {
            let is_lost = decision.condition.lost_leader.is_some();
            self.log_follower(observer, following, is_lost, elapsed);
        } else {
            self.unreached_for = Duration::ZERO;
        }
    }

    /// Warns if this follower rejects requests although its leader runs.
    fn log_follower(
        &mut self,
        observer: &Observer,
        following: &Following,
        is_lost: bool,
        elapsed: Duration,
    ) {
        const UNREACHED: &str = "unreached";
        const BEHIND: &str = "behind";
        let throttle = &observer.directory.log_throttle;
        let leader = following.leader;
        // Only a heartbeat that follows the loss shows that the leader has not crashed.
        let is_running = following.silence < elapsed && elapsed >= observer.timing.tick_interval();
        if is_lost && is_running && throttle.allow(leader, "accepts no connections") {
            tracing::warn!(
                leader,
                "the leader's heartbeats arrive, but this node cannot connect to it, and so rejects requests; \
                 hint: check the firewall in front of the leader's peer port"
            );
        }
        let timeout = observer.timing.contact_timeout();
        self.unreached_for = if following.last_contact < timeout && following.silence >= timeout {
            self.unreached_for + elapsed
        } else {
            Duration::ZERO
        };
        if self.unreached_for >= UNREACHED_TIMEOUT {
            if throttle.allow(leader, UNREACHED) {
                tracing::warn!(
                    leader,
                    "the leader cannot reach this node, so this node rejects requests; hint: check that the \
                     leader can connect to the address that node {} advertises (--advertise-peer, --peer-listen)",
                    observer.replica.id
                );
            }
        } else if throttle.resolve(leader, UNREACHED) {
            tracing::info!(leader, "the leader can reach this node again");
        }
        if following.lag >= shared::APPLY_LAG_MAX {
            if throttle.allow(leader, BEHIND) {
                tracing::warn!(
                    leader,
                    applied = observer.replica.applied_index(),
                    "this node is lagging, and rejects requests until it has applied the committed entries"
                );
            }
        } else if following.lag.is_zero() && throttle.resolve(leader, BEHIND) {
            tracing::info!(leader, "this node has caught up and serves requests again");
        }
    }
}

fn log_stalls(before: Condition, now: Condition) {
    match (before.is_disk_stalled, now.is_disk_stalled) {
        (false, true) => tracing::error!(
            "the disk is stalled: a write to the data directory has not completed for 3 s, so this node \
             rejects requests and cannot be the leader; hint: check the volume, and whether its file system is full or frozen"
        ),
        (true, false) => tracing::info!("the disk is no longer stalled"),
        _ => {}
    }
    match (before.is_disk_impaired, now.is_disk_impaired) {
        (false, true) => tracing::error!(
            "this node serves, but cannot help a peer to catch up or to connect, so it does not count \
             as stable; hint: check whether the volume is full, or hangs on reads"
        ),
        (true, false) => tracing::info!("this node can help its peers again"),
        _ => {}
    }
    match (before.are_writes_stalled, now.are_writes_stalled) {
        (false, true) => tracing::error!(
            "writes do not commit within {:?} although there is a leader, so this node is not ready; \
             hint: run `evermind doctor`, and check the bandwidth and the MTU of the links between the nodes",
            crate::api::MEMBER_LAG_MAX
        ),
        (true, false) => tracing::info!("this node's writes are no longer stalled"),
        _ => {}
    }
}

fn log_action(action: Option<Action>) {
    match action {
        Some(Action::TakeOver) => {
            tracing::info!("a majority cannot connect to the leader, so this node takes over");
        }
        Some(Action::StepDown(StepDownReason::NoQuorum)) => tracing::warn!(
            "no majority answers the heartbeats, so this leader steps down; \
             hint: check the other nodes, and the network between them"
        ),
        Some(Action::StepDown(StepDownReason::NoProgress)) => tracing::error!(
            "heartbeats are answered but writes do not commit in time, so this leader steps down; \
             hint: check the bandwidth and the MTU of this node's link, and the disks of the other nodes"
        ),
        // A stalled disk has its own message.
        Some(Action::Campaign | Action::StepDown(StepDownReason::DiskStalled)) | None => {}
    }
}
