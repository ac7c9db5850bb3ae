//! The interface through which this node handles requests from its peers.

use std::io;

use bytes::Bytes;
use evermind_advice::history::Coverage;
use evermind_advice::retry_costs::CostReport;
use evermind_lock::command::{Command, LicenceId, NodeId};
use evermind_lock::names::TenantId;
use evermind_storage::entry::LogIdRecord;
use evermind_storage::types::{LogId, SnapshotMeta, TypeConfig, Vote};
use openraft::base::{BoxFuture, BoxStream};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::auth::identity::Contact;
use super::enrolment::messages::{EnrolReply, EnrolRequest};
use super::script::Script;
use crate::api::MemberState;

/// A stream of append requests from the leader, in order.
pub type AppendRequests = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;
/// A stream with one reply per append request, in order. It ends after the first failure.
pub type AppendReplies = BoxStream<'static, Result<StreamAppendResult<TypeConfig>, HandlerError>>;

/// The error returned when this node cannot handle a peer's request, because the node is stopping
/// or its disk failed. The peer then treats this node as unreachable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct HandlerError(pub String);

/// The error of a node that is not the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this node is not the leader")]
pub struct NotLeader {
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
}

/// The leader's reply to a forwarded command. The sender learns the outcome by applying the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForwardReply {
    /// The command was queued on the leader, in sending order.
    Accepted,
    /// The command was rejected, because this node is not the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
}

/// Handles the requests of peers. Dropping a returned future or stream cancels the request.
pub trait PeerHandler: Send + Sync + 'static {
    /// Handles a stream of appends. A peer has one stream at a time.
    fn append(&self, from: NodeId, requests: AppendRequests) -> AppendReplies;

    /// Handles an append request that arrives outside an append stream: a heartbeat.
    fn append_one(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> BoxFuture<'_, Result<StreamAppendResult<TypeConfig>, HandlerError>>;

    /// Handles a request for a vote. `is_transfer` is `true` if the leader of the previous term has
    /// asked the candidate to take over.
    fn vote(
        &self,
        request: VoteRequest<TypeConfig>,
        is_transfer: bool,
    ) -> BoxFuture<'_, Result<VoteResponse<TypeConfig>, HandlerError>>;

    /// Handles a pre-vote request, which checks whether a vote would be granted.
    fn pre_vote(
        &self,
        request: VoteRequest<TypeConfig>,
    ) -> BoxFuture<'_, Result<VoteResponse<TypeConfig>, HandlerError>>;

    /// Handles a transfer of leadership.
    fn transfer_leader(
        &self,
        request: TransferLeaderRequest<TypeConfig>,
    ) -> BoxFuture<'_, Result<TransferLeaderResponse<TypeConfig>, HandlerError>>;

    /// Starts receiving a snapshot of `bytes` bytes from the leader `from`. Fails on an I/O error.
    fn begin_snapshot(
        &self,
        from: NodeId,
        bytes: u64,
    ) -> BoxFuture<'_, io::Result<Box<dyn SnapshotSink>>>;

    /// Queues a forwarded command on the leader. Calls are sequential, so the future must resolve
    /// when the command is queued, not when it is applied.
    fn forward(&self, from: NodeId, command: Command) -> BoxFuture<'_, ForwardReply>;

    /// Called when a peer forwarded a command that it is not authorised to send.
    fn forged(&self, _from: NodeId, _why: &'static str) {}

    /// Returns the log entry that a linearizable read must wait for. Fails on a non-leader.
    fn read_index(&self, from: NodeId) -> BoxFuture<'_, Result<LogId, NotLeader>>;

    /// Transfers leadership to `to`, or to any suitable voter if `None`. Returns once another node
    /// is elected. Fails if this node is not the leader.
    fn hand_over(&self, _to: Option<NodeId>) -> BoxFuture<'_, Result<(), NotLeader>> {
        Box::pin(std::future::ready(Err(NotLeader { leader: None })))
    }

    /// Called when `from` reports that a committed entry is durable on its disk.
    fn synced(&self, _from: NodeId, _entry: LogIdRecord) {}

    /// Called when `from` reports its leader priority, from 0 to 100.
    fn leader_preference(&self, _from: NodeId, _preference: u8) {}

    /// Takes the state that `from` reports about itself, and returns this node's.
    fn exchange_health(
        &self,
        _from: NodeId,
        _theirs: HealthReport,
    ) -> Result<HealthReport, HandlerError> {
        Err(HandlerError("no health report".into()))
    }

    /// Takes the coverage of a peer's history of locks, and returns this node's. Fails unless this
    /// node's history reaches `log_index` soon.
    fn compare_history(
        &self,
        _log_index: u64,
        _theirs: Coverage,
    ) -> BoxFuture<'_, Result<Coverage, HandlerError>> {
        Box::pin(std::future::ready(Err(HandlerError("no history".into()))))
    }

    /// Encodes this node's history of locks. Fails like [`PeerHandler::compare_history`].
    fn history_image(&self, _log_index: u64) -> BoxFuture<'_, Result<Vec<u8>, HandlerError>> {
        Box::pin(std::future::ready(Err(HandlerError("no history".into()))))
    }

    /// Called when a peer shares a licence's script, whose size and SHA-1 are verified.
    fn keep_script(&self, _licence: LicenceId, _sha1: [u8; 20], _script: Script) {}

    /// Returns the licence's script with this SHA-1, if this node has it.
    fn find_script(&self, _licence: LicenceId, _sha1: [u8; 20]) -> Option<Script> {
        None
    }

    /// Returns the cost of the waits that this node has served for a tenant's keys with a prefix.
    fn retry_costs(&self, _tenant: &TenantId, _prefix: &str) -> CostReport {
        CostReport::default()
    }

    /// Handles a bootstrap or join request.
    fn enrol(&self, _from: &Contact, _request: EnrolRequest) -> BoxFuture<'_, EnrolReply> {
        Box::pin(std::future::ready(EnrolReply::NotNow(String::new())))
    }
}

/// The state that a node reports about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HealthReport {
    /// The node's start count, and a number that rises with each report. Reports travel on two
    /// connections, so they can arrive out of order.
    pub sequence: (u64, u64),
    /// The node's state.
    pub state: MemberState,
    /// True if the node serves and votes, but its disk keeps it from sending its log or its
    /// snapshot to a peer, or from recording a peer's restart.
    pub is_disk_impaired: bool,
    /// True if the node would decline a leadership transfer.
    pub declines_leadership: bool,
    /// Set while the node cannot connect to its leader, and could vote for another.
    pub lost_leader: Option<LostLeader>,
    /// From the leader: the time that a write of the receiver spends on the network. It is missing
    /// until it has been measured, and while the leader's own overload may be what makes it long.
    pub commit_round_trip: Option<std::time::Duration>,
}

/// A follower's report that it cannot connect to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LostLeader {
    /// The leader's term.
    pub term: u64,
    /// The term and the index of the last entry in the follower's log.
    pub last_entry: (u64, u64),
}

/// The receiver of a snapshot. Dropping it before `finish` discards the snapshot.
pub trait SnapshotSink: Send + 'static {
    /// Writes the next snapshot chunk, of at most 1 MiB. Fails on an I/O error.
    fn write(&mut self, chunk: Bytes) -> BoxFuture<'_, io::Result<()>>;

    /// Installs the received snapshot. Fails if it is incomplete or cannot be installed.
    fn finish(
        self: Box<Self>,
        vote: Vote,
        meta: SnapshotMeta,
    ) -> BoxFuture<'static, Result<SnapshotResponse<TypeConfig>, HandlerError>>;
}
