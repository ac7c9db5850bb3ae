//! The messages of an authenticated connection.
//!
//! The first byte of a frame is its [`Kind`]. One encoded value follows, with the codec's version
//! byte. Two kinds have their own layout: appends (see [`super::append`]) and snapshot chunks,
//! which are an offset (`u64`, little endian) and the bytes. The types are our own, so that a new
//! version of openraft does not change the format.

use bytes::{Buf, Bytes};
use evermind_advice::history::Coverage;
use evermind_advice::retry_costs::CostReport;
use evermind_lock::command::{Command, LicenceId, NodeId};
use evermind_lock::names::TenantId;
use evermind_storage::codec::{self, CodecError};
use evermind_storage::entry::{LogIdRecord, StoredMembershipRecord, VoteRecord};
use evermind_storage::types::{SnapshotMeta, TypeConfig, Vote};
use openraft::raft::{
    StreamAppendError, StreamAppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::frame::frame;
use crate::peer::handler::{HandlerError, HealthReport};
use crate::peer::script::Script;

const REASON_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Ping = 1,
    Pong = 2,
    Call = 3,
    Reply = 4,
    Append = 5,
    AppendReply = 6,
    Forward = 7,
    Forwarded = 8,
    SnapshotBegin = 9,
    SnapshotChunk = 10,
    SnapshotEnd = 11,
    SnapshotReply = 12,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum MessageError {
    #[error("a frame of unknown kind {0}")]
    Kind(u8),
    #[error("a frame that is not allowed on this connection: {0:?}")]
    OutOfPlace(Kind),
    #[error("a truncated frame")]
    Short,
    #[error("too many requests in flight")]
    TooMuch,
    #[error("{0}, which this peer must not send")]
    NotItsOwn(&'static str),
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl Kind {
    pub(crate) fn split(mut frame: Bytes) -> Result<(Self, Bytes), MessageError> {
        let kind = match frame.try_get_u8().map_err(|_| MessageError::Short)? {
            1 => Kind::Ping,
            2 => Kind::Pong,
            3 => Kind::Call,
            4 => Kind::Reply,
            5 => Kind::Append,
            6 => Kind::AppendReply,
            7 => Kind::Forward,
            8 => Kind::Forwarded,
            9 => Kind::SnapshotBegin,
            10 => Kind::SnapshotChunk,
            11 => Kind::SnapshotEnd,
            12 => Kind::SnapshotReply,
            other => return Err(MessageError::Kind(other)),
        };
        Ok((kind, frame))
    }

    pub(crate) fn empty(self) -> Vec<u8> {
        frame(|out| out.push(self as u8))
    }

    pub(crate) fn with<T: Serialize>(self, value: &T) -> Vec<u8> {
        frame(|out| {
            out.push(self as u8);
            codec::encode_into(value, out);
        })
    }
}

pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, MessageError> {
    Ok(codec::decode(body)?)
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CallFrame {
    pub id: u64,
    pub call: Call,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Append(Vec<u8>),
    Vote(RequestVote),
    PreVote(RequestVote),
    TransferLeader {
        from: VoteRecord,
        to: NodeId,
        last: Option<LogIdRecord>,
    },
    ReadIndex,
    /// Requests a leadership transfer to the given node, or to any suitable voter.
    TransferLeadership(Option<NodeId>),
    /// Reports that the sender has synced its log to disk up to this committed entry.
    Synced(LogIdRecord),
    /// Reports the sender's priority for leadership, from 0 to 100.
    LeaderPreference(u8),
    History(HistoryCall),
    /// Reports the sender's state, and requests the receiver's.
    Health(HealthReport),
    /// Asks the receiver to keep a licence's script.
    KeepScript(LicenceId, Script),
    /// Requests the licence's script with this SHA-1.
    FindScript(LicenceId, [u8; 20]),
    /// Requests the cost of the waits for a tenant's keys with a prefix. Needs cluster version 6.
    RetryCosts(TenantId, String),
}

/// A request for the receiver's history of locks, which must have reached `log_index`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum HistoryCall {
    /// Exchanges the coverages of both histories.
    Compare { log_index: u64, coverage: Coverage },
    /// Requests the first chunk of an image. The connection keeps the rest.
    Begin { log_index: u64 },
    /// Requests the next chunk.
    Next,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RequestVote {
    pub(crate) vote: VoteRecord,
    last: Option<LogIdRecord>,
    /// `true` if the leader of the previous term has asked the candidate to take over.
    pub(crate) leadership_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for RequestVote {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

/// Omits the leader that authorised a transfer: only the receiver knows its id.
impl From<RequestVote> for VoteRequest<TypeConfig> {
    fn from(request_vote: RequestVote) -> Self {
        VoteRequest::new(request_vote.vote.into(), request_vote.last.map(Into::into))
    }
}

impl From<TransferLeaderRequest<TypeConfig>> for Call {
    fn from(request: TransferLeaderRequest<TypeConfig>) -> Self {
        Call::TransferLeader {
            from: (*request.from_leader()).into(),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReplyFrame {
    pub id: u64,
    pub reply: Reply,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Append(AppendOutcome),
    Vote {
        vote: VoteRecord,
        granted: bool,
        last: Option<LogIdRecord>,
    },
    TransferLeader(TransferOutcome),
    ReadIndex(Result<LogIdRecord, Option<NodeId>>),
    Failed(String),
    TransferLeadership(Result<(), Option<NodeId>>),
    Noted,
    HistoryCoverage(Coverage),
    HistoryChunk {
        bytes: Vec<u8>,
        is_last: bool,
    },
    Health(HealthReport),
    Script(Option<Script>),
    RetryCosts(CostReport),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendOutcome {
    Success,
    /// Never sent: a follower accepts a whole request or none of it. The position is reserved.
    Partial(Option<LogIdRecord>),
    Conflict,
    HigherVote(VoteRecord),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TransferOutcome {
    Done,
    VoteChanged {
        expected: VoteRecord,
        actual: VoteRecord,
    },
    LogNotFlushed {
        expected: Option<LogIdRecord>,
        actual: Option<LogIdRecord>,
    },
}

impl Reply {
    pub(crate) fn failed(error: &HandlerError) -> Self {
        Reply::Failed(reason(&error.0))
    }
}

pub(crate) fn reason(text: &str) -> String {
    text[..text.floor_char_boundary(REASON_BYTES_MAX)].to_owned()
}

impl From<StreamAppendResult<TypeConfig>> for Reply {
    fn from(result: StreamAppendResult<TypeConfig>) -> Self {
        Reply::Append(match result {
            Ok(_) => AppendOutcome::Success,
            Err(StreamAppendError::Conflict(_)) => AppendOutcome::Conflict,
            Err(StreamAppendError::HigherVote(vote)) => AppendOutcome::HigherVote(vote.into()),
        })
    }
}

impl From<VoteResponse<TypeConfig>> for Reply {
    fn from(response: VoteResponse<TypeConfig>) -> Self {
        Reply::Vote {
            vote: response.vote.into(),
            granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
        }
    }
}

impl From<TransferLeaderResponse<TypeConfig>> for TransferOutcome {
    fn from(response: TransferLeaderResponse<TypeConfig>) -> Self {
        match response {
            Ok(()) => TransferOutcome::Done,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                TransferOutcome::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                TransferOutcome::LogNotFlushed {
                    expected: expected.map(Into::into),
                    actual: actual.map(Into::into),
                }
            }
        }
    }
}

impl From<TransferOutcome> for TransferLeaderResponse<TypeConfig> {
    fn from(outcome: TransferOutcome) -> Self {
        Err(match outcome {
            TransferOutcome::Done => return Ok(()),
            TransferOutcome::VoteChanged { expected, actual } => TransferLeaderError::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            TransferOutcome::LogNotFlushed { expected, actual } => {
                TransferLeaderError::LogNotFlushed {
                    expected: expected.map(Into::into),
                    actual: actual.map(Into::into),
                }
            }
        })
    }
}

/// The reply to one append request of a stream. Each request gets one, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppendReply {
    pub stream: u64,
    pub result: AppendResult,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendResult {
    Matching(Option<LogIdRecord>),
    Conflict(LogIdRecord),
    HigherVote(VoteRecord),
    /// The request was not processed, because its append stream had already ended.
    Discarded,
    Failed(String),
}

impl From<Result<StreamAppendResult<TypeConfig>, HandlerError>> for AppendResult {
    fn from(result: Result<StreamAppendResult<TypeConfig>, HandlerError>) -> Self {
        match result {
            Ok(Ok(id)) => AppendResult::Matching(id.map(Into::into)),
            Ok(Err(StreamAppendError::Conflict(id))) => AppendResult::Conflict(id.into()),
            Ok(Err(StreamAppendError::HigherVote(vote))) => AppendResult::HigherVote(vote.into()),
            Err(error) => AppendResult::Failed(reason(&error.0)),
        }
    }
}

#[derive(Serialize)]
pub(crate) struct ForwardRef<'a> {
    pub id: u64,
    /// The last timestamp that the sender received from the leader, in ms since the leader accepted
    /// the connection. The leader uses it to compute an upper bound on the command's transit time.
    pub echoed_ms: u64,
    pub command: &'a Command,
}

#[derive(Deserialize)]
pub(crate) struct Forward {
    pub id: u64,
    pub echoed_ms: u64,
    pub command: Command,
}

/// The leader's reply to the forwarded command `id`. If the leader accepted the command, the reply
/// also acknowledges all earlier commands.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Forwarded {
    pub id: u64,
    /// The leader's timestamp, in ms since it accepted the connection. The timestamps in the
    /// leader's replies to pings use the same clock.
    pub clock_ms: u64,
    pub status: ForwardStatus,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ForwardStatus {
    Accepted,
    NotLeader(Option<NodeId>),
    /// The command was in transit for too long.
    Late,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotBegin {
    pub vote: VoteRecord,
    pub last: Option<LogIdRecord>,
    pub membership: StoredMembershipRecord,
    pub bytes: u64,
}

impl SnapshotBegin {
    pub(crate) fn new(vote: Vote, meta: &SnapshotMeta, bytes: u64) -> Self {
        Self {
            vote: vote.into(),
            last: meta.last_log_id.map(Into::into),
            membership: (&meta.last_membership).into(),
            bytes,
        }
    }

    pub(crate) fn into_parts(self) -> (Vote, SnapshotMeta) {
        let meta = SnapshotMeta {
            last_log_id: self.last.map(Into::into),
            last_membership: self.membership.into(),
        };
        (self.vote.into(), meta)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SnapshotReply {
    /// The number of snapshot bytes written so far.
    Received(u64),
    /// The snapshot is complete, and is being installed.
    Installing,
    /// The receiver's Raft vote. A vote above the sender's means that the snapshot was rejected.
    Done(VoteRecord),
    Failed(String),
}

pub(crate) fn snapshot_chunk(offset: u64, bytes: &[u8]) -> Vec<u8> {
    frame(|out| {
        out.reserve(bytes.len() + 16);
        out.push(Kind::SnapshotChunk as u8);
        out.extend_from_slice(&offset.to_le_bytes());
        out.extend_from_slice(bytes);
    })
}

pub(crate) fn read_snapshot_chunk(mut body: Bytes) -> Result<(u64, Bytes), MessageError> {
    let offset = body.try_get_u64_le().map_err(|_| MessageError::Short)?;
    Ok((offset, body))
}
