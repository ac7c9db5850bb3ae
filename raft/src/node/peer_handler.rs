//! Serves the requests of peers: consensus, snapshots, forwarded commands and read indexes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use evermind_advice::history::Coverage;
use evermind_advice::retry_costs::CostReport;
use evermind_lock::command::{Command, LicenceId, NodeId};
use evermind_lock::names::TenantId;
use evermind_storage::data_dir::LocalMember;
use evermind_storage::entry::LogIdRecord;
use evermind_storage::log::VoteWrite;
use evermind_storage::state_machine::{
    SNAPSHOT_BYTES_MAX, SnapshotFile, SnapshotReceiver, SnapshotStore,
};
use evermind_storage::types::{LogId, SnapshotMeta, TypeConfig, Vote};
use futures_util::StreamExt;
use openraft::async_runtime::WatchReceiver;
use openraft::base::BoxFuture;
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::consensus::Raft;
use super::leader::transfer::transfer;
use super::membership::joining;
use super::membership::peer_disks::PeerDisks;
use super::membership::seeds::{describe, succession_of};
use super::reads::read_index::read_log_id;
use super::shared::{Append, LeaderHint, StopReason};
use super::state::NodeState;
use super::tasks::health::report_to;
use super::writes::writer::Forwarded;
use crate::peer::auth::origin::is_plausible;
use crate::peer::{
    AppendReplies, AppendRequests, Contact, EnrolReply, EnrolRequest, ForwardReply, HandlerError,
    HealthReport, NotLeader, PeerEndpoint, PeerHandler, Script, SnapshotSink, SnapshotSource,
};

pub(crate) struct Handler {
    pub(crate) state: Arc<NodeState>,
    pub(crate) raft: Raft,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) endpoint: Arc<PeerEndpoint>,
    pub(crate) peer_disks: Arc<PeerDisks>,
    pub(crate) own: Arc<LocalMember>,
    pub(crate) vote_writes: watch::Receiver<VoteWrite>,
}

/// Maximum wait for this node's history to reach the entry that a peer asks for.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(1);

impl Handler {
    /// Returns the coverage of this node's history, once it has reached `log_index`.
    async fn history_at(&self, log_index: u64) -> Result<Coverage, HandlerError> {
        let reached = timeout(HISTORY_TIMEOUT, async {
            let mut applied = self.state.replica.applied.subscribe();
            let _ = applied.wait_for(|applied| *applied >= log_index).await;
            self.state.history.caught_up().await
        });
        let (_, coverage) = reached.await.map_err(|_| unable("the history is behind"))?;
        Ok(coverage)
    }

    /// Ends the lease of a leader that has resigned, as a transfer to another node does. openraft keeps
    /// it on a target that cannot take over, where it would defeat the first campaign of every voter.
    async fn end_lease(&self, leader: Vote) -> Result<(), HandlerError> {
        let request = TransferLeaderRequest::new(leader, leader.leader_id.voted_for, None);
        let handled = self.raft.handle_transfer_leader(request).await;
        handled.map(drop).map_err(unable)
    }

    fn not_leader(&self) -> NotLeader {
        let hint = self.state.leadership.leader();
        let leader = hint.other_leader(self.state.replica.id);
        NotLeader { leader }
    }

    fn check_term(&self, vote: &Vote) -> Result<(), HandlerError> {
        check_term(&self.raft, vote)
    }
}

/// Rejects a term far above the current one, so that one message cannot overflow the term counter.
fn check_term(raft: &Raft, vote: &Vote) -> Result<(), HandlerError> {
    let known = raft.server_metrics().borrow_watched().vote.leader_id.term;
    if is_plausible(vote.leader_id.term, known) {
        Ok(())
    } else {
        Err(unable("implausible term"))
    }
}

fn unable(error: impl std::fmt::Display) -> HandlerError {
    HandlerError(error.to_string())
}

fn record_append(state: &NodeState, leader: NodeId, request: &AppendEntriesRequest<TypeConfig>) {
    let append = Append {
        leader,
        term: request.vote.leader_id.term,
        committed: request.leader_commit.map_or(0, |id| id.index),
    };
    state
        .leadership
        .liveness
        .record(append, state.replica.applied_index(), Instant::now());
}

impl PeerHandler for Handler {
    fn append(&self, from: NodeId, requests: AppendRequests) -> AppendReplies {
        let known = self.raft.server_metrics();
        let state = Arc::clone(&self.state);
        let plausible = move |request: &AppendEntriesRequest<TypeConfig>| {
            let known = known.borrow_watched().vote.leader_id.term;
            let plausible = is_plausible(request.vote.leader_id.term, known);
            if plausible {
                record_append(&state, from, request);
            }
            std::future::ready(plausible)
        };
        Box::pin(
            self.raft
                .stream_append(requests.take_while(plausible))
                .map(|reply| Ok(reply.map_err(unable)?.map_err(Into::into))),
        )
    }

    fn append_one(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> BoxFuture<'_, Result<StreamAppendResult<TypeConfig>, HandlerError>> {
        Box::pin(async {
            self.check_term(&request.vote)?;
            let from = request.vote.leader_id.voted_for;
            record_append(&self.state, from, &request);
            // The previous entry of a heartbeat is the newest one that this node acknowledged.
            let acknowledged = request.prev_log_id.filter(|_| request.entries.is_empty());
            let answer = self.raft.append_entries(request).await.map_err(unable)?;
            if let (Err(AppendError::Conflict { .. }), Some(acknowledged)) = (&answer, acknowledged)
            {
                tracing::error!(
                    leader = from,
                    acknowledged = acknowledged.index,
                    "this node has lost log entries that it acknowledged"
                );
                self.state
                    .shutdown
                    .request(StopReason::OlderCopy { peer: from });
            }
            Ok(answer.map_err(Into::into))
        })
    }

    fn vote(
        &self,
        mut request: VoteRequest<TypeConfig>,
        is_transfer: bool,
    ) -> BoxFuture<'_, Result<VoteResponse<TypeConfig>, HandlerError>> {
        Box::pin(async move {
            self.check_term(&request.vote)?;
            // If the request of a transfer arrives late, a newer leader may have been elected. The
            // request must not override the lease of that leader.
            let own = self.raft.server_metrics().borrow_watched().vote;
            let term = own.leader_id.term;
            let is_successor = is_transfer && term + 1 == request.vote.leader_id.term;
            if is_successor {
                request.leadership_transfer_from = Some(own);
            }
            let leadership = &self.state.leadership;
            leadership.note_election(request.vote.leader_id.term, &self.state.replica);
            let response = self.raft.vote(request).await.map_err(unable)?;
            if is_successor && !response.vote_granted {
                leadership.liveness.record_rejected_successor(term);
            }
            Ok(response)
        })
    }

    fn pre_vote(
        &self,
        request: VoteRequest<TypeConfig>,
    ) -> BoxFuture<'_, Result<VoteResponse<TypeConfig>, HandlerError>> {
        Box::pin(async {
            self.check_term(&request.vote)?;
            let refused = self.state.leadership.condition().refused_candidate;
            if refused == Some(request.vote.leader_id.voted_for) {
                return Err(unable("the candidate accepts no connections"));
            }
            // If this node is still syncing its vote for one candidate, a pre-vote for another
            // would start a new term, and void the vote before the first candidate has received it.
            if *self.vote_writes.borrow() == VoteWrite::Pending {
                return Err(unable("a vote is being written"));
            }
            let response = self.raft.pre_vote(request).await.map_err(unable);
            evermind_lock::mutant!(PreVoteGranted: let response = response.map(|response| VoteResponse { vote_granted: true, ..response }));
            response
        })
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest<TypeConfig>,
    ) -> BoxFuture<'_, Result<TransferLeaderResponse<TypeConfig>, HandlerError>> {
        Box::pin(async {
            self.check_term(request.from_leader())?;
            let term = request.from_leader().leader_id.term;
            let leadership = &self.state.leadership;
            leadership.liveness.record_resignation(term, Instant::now());
            leadership.alarm.notify_one();
            let is_target = *request.to_node_id() == self.state.replica.id;
            if is_target {
                self.end_lease(*request.from_leader()).await?;
            }
            if is_target && leadership.condition().declines_leadership {
                tracing::warn!(
                    "declined the leadership, because this node recently committed nothing as the leader"
                );
                return Err(unable("this node has recently stepped down"));
            }
            let handled = self.raft.handle_transfer_leader(request).await;
            handled.map_err(unable)
        })
    }

    fn begin_snapshot(
        &self,
        _from: NodeId,
        bytes: u64,
    ) -> BoxFuture<'_, io::Result<Box<dyn SnapshotSink>>> {
        Box::pin(async move {
            if bytes > SNAPSHOT_BYTES_MAX {
                return Err(io::Error::other("the snapshot is larger than allowed"));
            }
            // If the disk hangs, each attempt to receive a snapshot would block one more thread.
            if self.state.leadership.is_disk_stalled() {
                return Err(io::Error::other("the disk is stalled"));
            }
            let receiver = self.snapshots.receive().await?;
            let raft = self.raft.clone();
            Ok(Box::new(Incoming { receiver, raft }) as Box<dyn SnapshotSink>)
        })
    }

    fn forward(&self, _from: NodeId, command: Command) -> BoxFuture<'_, ForwardReply> {
        Box::pin(async move {
            let leader = self.state.leadership.leader();
            evermind_lock::mutant!(ForwardedDropped, one in 10: if matches!(leader, LeaderHint::Local { .. }) { return ForwardReply::Accepted; });
            if let LeaderHint::Local { term } = leader
                && self.state.writer.forward(Forwarded { term, command }).await
            {
                return ForwardReply::Accepted;
            }
            ForwardReply::NotLeader {
                leader: leader.other_leader(self.state.replica.id),
            }
        })
    }

    fn forged(&self, from: NodeId, why: &'static str) {
        if self.state.directory.log_throttle.allow(from, "forged") {
            tracing::warn!(
                node = from,
                why,
                "rejected a forwarded command that this peer must not send; hint: check who can write to the \
                 network between the nodes"
            );
        }
    }

    fn read_index(&self, from: NodeId) -> BoxFuture<'_, Result<LogId, NotLeader>> {
        Box::pin(async move {
            let state = &self.state;
            let entry = read_log_id(&self.raft, &self.endpoint, &state.replica, &state.writer);
            let entry = entry.await.ok_or_else(|| self.not_leader())?;
            self.state
                .commit_notices
                .notify_now(entry.index, |node| node == from);
            Ok(entry)
        })
    }

    fn hand_over(&self, to: Option<NodeId>) -> BoxFuture<'_, Result<(), NotLeader>> {
        Box::pin(async move {
            let transferred = transfer(
                &self.raft,
                &self.state.leadership,
                &self.state.directory,
                to,
            )
            .await;
            transferred.map_err(|why| {
                tracing::warn!(%why, "leadership was not transferred");
                self.not_leader()
            })
        })
    }

    fn synced(&self, from: NodeId, entry: LogIdRecord) {
        let replica = &self.state.replica;
        let applied = replica.applied_index();
        let idle = replica.table.last_change()..=applied;
        self.peer_disks.synced(from, entry, &idle);
    }

    fn exchange_health(
        &self,
        from: NodeId,
        theirs: HealthReport,
    ) -> Result<HealthReport, HandlerError> {
        let leadership = &self.state.leadership;
        leadership.record(from, theirs);
        let replica = &self.state.replica;
        Ok(report_to(
            from,
            leadership,
            replica,
            &self.raft,
            &self.endpoint,
        ))
    }

    fn leader_preference(&self, from: NodeId, preference: u8) {
        self.state.directory.prefer(from, preference);
    }

    fn compare_history(
        &self,
        log_index: u64,
        theirs: Coverage,
    ) -> BoxFuture<'_, Result<Coverage, HandlerError>> {
        self.state.history.compare_coverage(theirs);
        Box::pin(self.history_at(log_index))
    }

    fn history_image(&self, log_index: u64) -> BoxFuture<'_, Result<Vec<u8>, HandlerError>> {
        Box::pin(async move {
            self.history_at(log_index).await?;
            Ok(self.state.history.image().await)
        })
    }

    fn keep_script(&self, licence: LicenceId, sha1: [u8; 20], script: Script) {
        let scripts = &self.state.scripts;
        scripts.keep(licence, sha1, script.source.into(), script.is_loaded);
    }

    fn find_script(&self, licence: LicenceId, sha1: [u8; 20]) -> Option<Script> {
        self.state.scripts.export(licence, sha1)
    }

    fn retry_costs(&self, tenant: &TenantId, prefix: &str) -> CostReport {
        let now = std::time::Instant::now();
        self.state.retry_costs.of(tenant, prefix, now)
    }

    fn enrol(&self, from: &Contact, request: EnrolRequest) -> BoxFuture<'_, EnrolReply> {
        let from = from.clone();
        Box::pin(async move {
            let replica = &self.state.replica;
            let own = &self.own;
            match request {
                EnrolRequest::Survey => EnrolReply::Survey(
                    describe(replica, own),
                    succession_of(replica, &self.state.leadership),
                ),
                // The coordinator has not received this node's confirmation.
                EnrolRequest::Commit(plan) if plan.cluster == own.cluster => EnrolReply::Accepted,
                EnrolRequest::Propose { cluster, node }
                    if cluster == own.cluster && node == replica.id =>
                {
                    EnrolReply::Accepted
                }
                EnrolRequest::Propose { .. } | EnrolRequest::Commit(_) => EnrolReply::has_cluster(),
                EnrolRequest::JoinByName { cluster, name } => {
                    let metrics = self.raft.server_metrics();
                    let membership = Arc::clone(&metrics.borrow_watched().membership_config);
                    let voters: Vec<_> = membership.membership().voter_ids().collect();
                    let writer = &self.state.writer;
                    let endpoint = &self.endpoint;
                    joining::join(replica, writer, endpoint, &from, (cluster, name), &voters).await
                }
            }
        })
    }
}

impl SnapshotSource for SnapshotFile {
    fn byte_len(&self) -> u64 {
        self.len()
    }

    fn read(&self, offset: u64, max: usize) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(SnapshotFile::read(self, offset, max))
    }
}

/// A snapshot that is being received from the leader.
struct Incoming {
    receiver: SnapshotReceiver,
    raft: Raft,
}

impl SnapshotSink for Incoming {
    fn write(&mut self, chunk: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.receiver.push(chunk))
    }

    fn finish(
        self: Box<Self>,
        vote: Vote,
        meta: SnapshotMeta,
    ) -> BoxFuture<'static, Result<SnapshotResponse<TypeConfig>, HandlerError>> {
        Box::pin(async move {
            check_term(&self.raft, &vote)?;
            // Verifies the checksums and syncs the file before it is used.
            let received = self.receiver.finish().await;
            let file = received.map_err(|error| HandlerError(error.with_hint()))?;
            // The file's own metadata is covered by its checksums. The sender's must agree with it.
            if file.snapshot_meta() != meta {
                return Err(HandlerError(
                    "the snapshot does not match its announced metadata".to_owned(),
                ));
            }
            let snapshot = openraft::Snapshot {
                meta,
                snapshot: file,
            };
            let installed = self.raft.install_full_snapshot(vote, snapshot).await;
            installed.map_err(unable)
        })
    }
}
