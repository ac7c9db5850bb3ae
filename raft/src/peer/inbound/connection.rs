//! One authenticated connection of a peer.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use evermind_lock::command::NodeId;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::raft::TransferLeaderRequest;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep, timeout};

use super::{append, snapshot};
use crate::peer::auth::identity::Contact;
use crate::peer::auth::origin::{check_command, check_vote};
use crate::peer::codec::append::read_append;
use crate::peer::codec::frame::{FrameError, FrameReader, Received};
use crate::peer::codec::frame_writer::{Closed, FrameWriter};
use crate::peer::codec::messages::{
    Call, CallFrame, Forward, ForwardStatus, Forwarded, HistoryCall, Kind, MessageError, Reply,
    ReplyFrame, decode,
};
use crate::peer::endpoint::config::PeerConfig;
use crate::peer::endpoint::liveness::LivenessRecorder;
use crate::peer::enrolment::{AnswerError, answer};
use crate::peer::handler::{ForwardReply, HandlerError, PeerHandler};
use crate::peer::limits::{
    CALLS_IN_FLIGHT_MAX, FORWARDS_IN_FLIGHT_MAX, FORWARDS_PER_REPLY_MAX, HISTORY_CHUNK_BYTES_MAX,
};
use crate::peer::purpose::Purpose;
use crate::peer::transport::PeerStream;

const REPLIES_MAX: usize = 1_024;

/// Maximum time that the leader delays acknowledging a forwarded command, to batch replies. Must be
/// far below the time after which the sender considers the connection stalled.
const FORWARD_REPLY_AFTER: Duration = Duration::from_millis(20);

pub(super) struct InboundConnection {
    pub(super) config: PeerConfig,
    pub(super) accepted: Instant,
    pub(super) contact: Contact,
    pub(super) reader: FrameReader<ReadHalf<PeerStream>>,
    pub(super) writer: WriteHalf<PeerStream>,
    pub(super) liveness: LivenessRecorder,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum InboundError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Message(#[from] MessageError),
    #[error("cannot write: {0}")]
    Write(io::Error),
    #[error("nothing received for {0:?}")]
    Idle(Duration),
}

impl From<AnswerError> for InboundError {
    fn from(error: AnswerError) -> Self {
        match error {
            AnswerError::Frame(error) => error.into(),
            AnswerError::Message(error) => error.into(),
        }
    }
}

impl InboundConnection {
    /// Serves the peer until the connection closes. Dropping the future cancels the peer's
    /// requests.
    pub(super) async fn run(
        self,
        purpose: Purpose,
        handler: &Arc<dyn PeerHandler>,
    ) -> Result<(), InboundError> {
        let Self {
            config,
            accepted,
            contact,
            mut reader,
            mut writer,
            liveness,
        } = self;
        let from = contact.node;
        if purpose == Purpose::Enrol {
            let answered = answer(&mut reader, &mut writer, async |request| {
                handler.enrol(&contact, request).await
            });
            return Ok(answered.await?);
        }
        let (replies, write) = FrameWriter::new(writer, REPLIES_MAX, config.write);
        let clock = ConnectionClock(accepted);
        let read = Receiver {
            frames: reader,
            liveness,
            idle: match purpose {
                Purpose::Forward => config.forward_idle,
                _ => config.idle,
            },
            pong_interval: config.stall / 4,
            clock,
            replies: replies.clone(),
        };
        match purpose {
            Purpose::Control => {
                let (calls, queue) = mpsc::channel(CALLS_IN_FLIGHT_MAX);
                let read = read.run(move |kind, body| match kind {
                    Kind::Call => enqueue(&calls, read_call(from, &body)?),
                    other => Err(MessageError::OutOfPlace(other)),
                });
                drive(read, control(from, &**handler, queue, replies), write).await
            }
            Purpose::Forward => {
                let (forwards, queue) = mpsc::channel(FORWARDS_IN_FLIGHT_MAX);
                let read = read.run(move |kind, body| match kind {
                    Kind::Forward => enqueue(&forwards, decode::<Forward>(&body)?),
                    other => Err(MessageError::OutOfPlace(other)),
                });
                let forward = forward(
                    &contact,
                    clock,
                    config.forward_idle,
                    &**handler,
                    queue,
                    replies,
                );
                drive(read, forward, write).await
            }
            Purpose::Append => {
                let (requests, queue) = append::queue(from);
                let read = read.run(move |kind, body| match kind {
                    Kind::Append => requests.enqueue(&body),
                    other => Err(MessageError::OutOfPlace(other)),
                });
                drive(read, append::run(from, &**handler, queue, replies), write).await
            }
            Purpose::Snapshot => {
                let (pieces, queue) = snapshot::queue();
                let read =
                    read.run(move |kind, body| enqueue(&pieces, snapshot::read(kind, body)?));
                let receive = snapshot::run(from, &**handler, queue, replies, config.snapshot_idle);
                drive(read, receive, write).await
            }
            Purpose::Enrol => unreachable!("enrolment connections are handled before this match"),
        }
    }
}

/// Runs a connection's reader, request handler and writer until the reader or the writer ends.
async fn drive(
    read: impl Future<Output = Result<(), InboundError>>,
    handle: impl Future<Output = ()>,
    write: impl Future<Output = io::Result<()>>,
) -> Result<(), InboundError> {
    // The handler may end first, but its last replies still have to be written.
    let handle = async {
        handle.await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        // Read, handle and answer everything that arrived together, before the next poll.
        biased;
        ended = read => ended,
        () = handle => Ok(()),
        result = write => result.map_err(InboundError::Write),
    }
}

/// Decodes an RPC. Rejects a vote request or leadership transfer made on behalf of another node.
fn read_call(from: NodeId, body: &[u8]) -> Result<CallFrame, MessageError> {
    let frame: CallFrame = decode(body)?;
    let vote = match &frame.call {
        Call::Vote(request_vote) | Call::PreVote(request_vote) => Some(request_vote.vote),
        Call::TransferLeader { from, .. } => Some(*from),
        // An append is decoded and checked when it is handled.
        Call::Append(_)
        | Call::ReadIndex
        | Call::TransferLeadership(_)
        | Call::Synced(_)
        | Call::History(_)
        | Call::Health(_)
        | Call::KeepScript(..)
        | Call::FindScript(..)
        | Call::RetryCosts(..)
        | Call::LeaderPreference(_) => None,
    };
    if let Some(vote) = vote {
        check_vote(from, &vote.into()).map_err(MessageError::NotItsOwn)?;
    }
    Ok(frame)
}

/// Queues a request. Fails if the queue is full, which means that the peer exceeded its limit.
fn enqueue<T>(queue: &mpsc::Sender<T>, item: T) -> Result<(), MessageError> {
    queue.try_send(item).map_err(|_| MessageError::TooMuch)
}

#[derive(Clone, Copy)]
struct ConnectionClock(Instant);

impl ConnectionClock {
    fn now_ms(self) -> u64 {
        u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn pong(self) -> Vec<u8> {
        Kind::Pong.with(&self.now_ms())
    }
}

struct Receiver {
    frames: FrameReader<ReadHalf<PeerStream>>,
    liveness: LivenessRecorder,
    idle: Duration,
    /// Interval at which this node sends pong frames without being pinged. They act as keep-alives
    /// while data arrives from the peer.
    pong_interval: Duration,
    clock: ConnectionClock,
    replies: FrameWriter,
}

impl Receiver {
    /// Reads frames and passes them to `on_frame`. Answers pings even while the handler is busy.
    async fn run(
        mut self,
        on_frame: impl Fn(Kind, Bytes) -> Result<(), MessageError>,
    ) -> Result<(), InboundError> {
        let mut pong_at = Instant::now();
        loop {
            let received = timeout(self.idle, self.frames.receive())
                .await
                .map_err(|_| InboundError::Idle(self.idle))??;
            let frame = match received {
                Received::Frame(frame) => Some(frame),
                Received::Partial => None,
                Received::End => return Ok(()),
            };
            if !self.frames.has_frame() {
                let now = Instant::now();
                self.liveness.record(now);
                // A ping may be queued after a lot of data. So send unsolicited pongs while data
                // arrives, unless a reply was sent recently.
                let silence = now - pong_at;
                if silence >= self.pong_interval {
                    pong_at = now;
                    let has_replied = self.replies.take_sent() && silence < 2 * self.pong_interval;
                    if !has_replied {
                        let _ = self.replies.try_send(self.clock.pong());
                    }
                }
            }
            let Some(frame) = frame else { continue };
            match Kind::split(frame)? {
                (Kind::Ping, _) => {
                    // If the queue is full, its frames serve as keep-alives.
                    let _ = self.replies.try_send(self.clock.pong());
                }
                (kind, body) => on_frame(kind, body)?,
            }
        }
    }
}

/// Handles the RPCs on a control connection concurrently, and sends each reply as soon as it is
/// ready.
async fn control(
    from: NodeId,
    handler: &dyn PeerHandler,
    mut calls: mpsc::Receiver<CallFrame>,
    replies: FrameWriter,
) {
    let upload = &HistoryUpload::default();
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(reply) = open.next() => {
                if replies.send(Kind::Reply.with(&reply)).await.is_err() {
                    return;
                }
            }
            call = calls.recv(), if open.len() < CALLS_IN_FLIGHT_MAX => {
                let Some(CallFrame { id, call }) = call else { return };
                open.push(async move {
                    let reply = handle_call(from, handler, upload, call).await;
                    ReplyFrame { id, reply }
                });
            }
        }
    }
}

async fn handle_call(
    from: NodeId,
    handler: &dyn PeerHandler,
    upload: &HistoryUpload,
    call: Call,
) -> Reply {
    let reply = match call {
        Call::Append(body) => match read_append(&body) {
            Ok((_, request)) => match check_vote(from, &request.vote) {
                Ok(()) => handler.append_one(request).await.map(Reply::from),
                Err(why) => return Reply::Failed(MessageError::NotItsOwn(why).to_string()),
            },
            Err(error) => return Reply::Failed(error.to_string()),
        },
        Call::Vote(request_vote) => {
            let is_transfer = request_vote.leadership_transfer;
            let response = handler.vote(request_vote.into(), is_transfer).await;
            response.map(Reply::from)
        }
        Call::PreVote(request_vote) => handler.pre_vote(request_vote.into()).await.map(Reply::from),
        Call::TransferLeader { from, to, last } => {
            let request = TransferLeaderRequest::new(from.into(), to, last.map(Into::into));
            let result = handler.transfer_leader(request).await;
            result.map(|result| Reply::TransferLeader(result.into()))
        }
        Call::ReadIndex => {
            let index = handler.read_index(from).await;
            Ok(Reply::ReadIndex(
                index.map(Into::into).map_err(|not| not.leader),
            ))
        }
        Call::TransferLeadership(to) => Ok(Reply::TransferLeadership(
            handler.hand_over(to).await.map_err(|not| not.leader),
        )),
        Call::History(call) => upload.handle(handler, call).await,
        Call::Health(report) => handler.exchange_health(from, report).map(Reply::Health),
        Call::KeepScript(licence, script) => {
            let Some(sha1) = script.sha1() else {
                return Reply::Failed("the script is larger than allowed".to_owned());
            };
            handler.keep_script(licence, sha1, script);
            Ok(Reply::Noted)
        }
        Call::FindScript(licence, sha1) => Ok(Reply::Script(handler.find_script(licence, sha1))),
        Call::RetryCosts(tenant, prefix) => {
            Ok(Reply::RetryCosts(handler.retry_costs(&tenant, &prefix)))
        }
        Call::Synced(entry) => {
            handler.synced(from, entry);
            Ok(Reply::Noted)
        }
        Call::LeaderPreference(preference) => {
            handler.leader_preference(from, preference);
            Ok(Reply::Noted)
        }
    };
    reply.unwrap_or_else(|error| Reply::failed(&error))
}

/// Passes forwarded commands to the leader's queue, in the order in which they were sent.
///
/// Rejects a command that was in transit for longer than `underway_max`, as it could apply twice:
/// a retry through another node may have been applied, and its deduplication record deleted.
async fn forward(
    from: &Contact,
    clock: ConnectionClock,
    underway_max: Duration,
    handler: &dyn PeerHandler,
    mut forwards: mpsc::Receiver<Forward>,
    replies: FrameWriter,
) {
    let mut batch = Vec::new();
    // The newest accepted command without a reply. Replies are cumulative and not urgent: the
    // sender learns the outcome from its own log.
    let mut accepted = None;
    let mut reply_due = pin!(sleep(Duration::ZERO));
    loop {
        tokio::select! {
            biased;
            () = &mut reply_due, if accepted.is_some() => {
                if let Some(id) = accepted.take()
                    && (reply(&replies, clock, id, ForwardStatus::Accepted).await).is_err()
                {
                    return;
                }
            }
            count = forwards.recv_many(&mut batch, FORWARDS_PER_REPLY_MAX) => {
                if count == 0 {
                    return;
                }
            }
        }
        for Forward {
            id,
            echoed_ms,
            command,
        } in batch.drain(..)
        {
            let underway_ms = clock.now_ms().saturating_sub(echoed_ms);
            let status = match check_command(from, &command) {
                Ok(()) if Duration::from_millis(underway_ms) > underway_max => ForwardStatus::Late,
                Ok(()) => match handler.forward(from.node, command).await {
                    ForwardReply::Accepted => {
                        if accepted.replace(id).is_none() {
                            reply_due
                                .as_mut()
                                .reset(Instant::now() + FORWARD_REPLY_AFTER);
                        }
                        continue;
                    }
                    ForwardReply::NotLeader { leader } => ForwardStatus::NotLeader(leader),
                },
                // The connection is kept. An attacker may have inserted this command, and the
                // peer's own commands must still get through.
                Err(why) => {
                    handler.forged(from.node, why);
                    ForwardStatus::NotLeader(None)
                }
            };
            if reply(&replies, clock, id, status).await.is_err() {
                return;
            }
        }
    }
}

async fn reply(
    replies: &FrameWriter,
    clock: ConnectionClock,
    id: u64,
    status: ForwardStatus,
) -> Result<(), Closed> {
    let clock_ms = clock.now_ms();
    let forwarded = Forwarded {
        id,
        clock_ms,
        status,
    };
    replies.send(Kind::Forwarded.with(&forwarded)).await
}

/// The unsent part of an image. A connection encodes and keeps one image at a time.
#[derive(Default)]
struct HistoryUpload(Mutex<Bytes>);

impl HistoryUpload {
    async fn handle(
        &self,
        handler: &dyn PeerHandler,
        call: HistoryCall,
    ) -> Result<Reply, HandlerError> {
        let Ok(mut unsent) = self.0.try_lock() else {
            return Err(HandlerError("an earlier request is in progress".into()));
        };
        let rest = std::mem::take(&mut *unsent);
        let mut image = match call {
            HistoryCall::Compare {
                log_index,
                coverage,
            } => {
                let own = handler.compare_history(log_index, coverage).await?;
                return Ok(Reply::HistoryCoverage(own));
            }
            HistoryCall::Begin { log_index } => handler.history_image(log_index).await?.into(),
            HistoryCall::Next => rest,
        };
        let is_last = image.len() <= HISTORY_CHUNK_BYTES_MAX;
        if !is_last {
            *unsent = image.split_off(HISTORY_CHUNK_BYTES_MAX);
        }
        let bytes = image.to_vec();
        Ok(Reply::HistoryChunk { bytes, is_last })
    }
}
