//! Receives a snapshot.

use std::time::Duration;

use bytes::Bytes;
use evermind_lock::command::NodeId;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval_at};

use crate::log_throttle::LogThrottle;
use crate::peer::auth::origin::check_vote;
use crate::peer::codec::frame_writer::FrameWriter;
use crate::peer::codec::messages::{
    Kind, MessageError, SnapshotBegin, SnapshotReply, decode, read_snapshot_chunk, reason,
};
use crate::peer::handler::{HandlerError, PeerHandler};
use crate::peer::limits::{SNAPSHOT_CHUNK_BYTES_MAX, SNAPSHOT_CHUNKS_IN_FLIGHT_MAX};

/// Interval of progress messages to the sender during installation. They keep the sender from
/// timing out.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(in crate::peer) enum Piece {
    Begin(SnapshotBegin),
    Chunk(u64, Bytes),
    End,
}

/// Creates the queue of a peer's snapshot messages, sized for the maximum number in flight.
pub(super) fn queue() -> (mpsc::Sender<Piece>, mpsc::Receiver<Piece>) {
    mpsc::channel(SNAPSHOT_CHUNKS_IN_FLIGHT_MAX + 2)
}

pub(in crate::peer) fn read(kind: Kind, body: Bytes) -> Result<Piece, MessageError> {
    match kind {
        Kind::SnapshotBegin => Ok(Piece::Begin(decode(&body)?)),
        Kind::SnapshotEnd => Ok(Piece::End),
        Kind::SnapshotChunk => {
            let (offset, bytes) = read_snapshot_chunk(body)?;
            if bytes.len() > SNAPSHOT_CHUNK_BYTES_MAX {
                return Err(MessageError::TooMuch);
            }
            Ok(Piece::Chunk(offset, bytes))
        }
        other => Err(MessageError::OutOfPlace(other)),
    }
}

pub(super) async fn run(
    from: NodeId,
    handler: &dyn PeerHandler,
    pieces: mpsc::Receiver<Piece>,
    replies: FrameWriter,
    idle: Duration,
) {
    let reply = match receive(from, handler, pieces, &replies, idle).await {
        Ok(reply) => reply,
        Err(error) => {
            // While the disk is full, the leader tries ten times a second.
            static FAILED: LogThrottle = LogThrottle::new();
            if let Some(times) = FAILED.due(()) {
                tracing::warn!(node = from, %error, times, "failed to receive a snapshot");
            }
            SnapshotReply::Failed(reason(&error.0))
        }
    };
    let _ = replies.send(Kind::SnapshotReply.with(&reply)).await;
}

async fn receive(
    from: NodeId,
    handler: &dyn PeerHandler,
    mut pieces: mpsc::Receiver<Piece>,
    replies: &FrameWriter,
    idle: Duration,
) -> Result<SnapshotReply, HandlerError> {
    // 1. The metadata. A peer may send a snapshot only under its own vote.
    let Piece::Begin(begin) = next(&mut pieces, idle).await? else {
        return Err(HandlerError(
            "the snapshot does not start with its metadata".into(),
        ));
    };
    let bytes = begin.bytes;
    let (vote, meta) = begin.into_parts();
    check_vote(from, &vote)
        .map_err(|why| HandlerError(MessageError::NotItsOwn(why).to_string()))?;
    let io = |error: std::io::Error| HandlerError(error.to_string());
    let mut sink = handler.begin_snapshot(from, bytes).await.map_err(io)?;
    // 2. The chunks, in order. Each is acknowledged, so that the sender has few in flight.
    let mut received = 0;
    loop {
        match next(&mut pieces, idle).await? {
            Piece::Chunk(offset, chunk) if offset == received => {
                received += chunk.len() as u64;
                if received > bytes {
                    return Err(HandlerError(format!(
                        "received more than the announced {bytes} bytes"
                    )));
                }
                sink.write(chunk).await.map_err(io)?;
                let reply = SnapshotReply::Received(received);
                if replies
                    .send(Kind::SnapshotReply.with(&reply))
                    .await
                    .is_err()
                {
                    return Err(HandlerError("the connection was lost".into()));
                }
            }
            Piece::End if received == bytes => break,
            Piece::End => {
                return Err(HandlerError(format!(
                    "only {received} of {bytes} bytes arrived"
                )));
            }
            Piece::Chunk(offset, _) => {
                return Err(HandlerError(format!(
                    "expected offset {received}, got {offset}"
                )));
            }
            Piece::Begin(_) => {
                return Err(HandlerError("the snapshot metadata was sent twice".into()));
            }
        }
    }
    // 3. Install the snapshot. Progress messages keep the sender from timing out meanwhile.
    let mut install = sink.finish(vote, meta);
    let mut installing = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
    loop {
        tokio::select! {
            biased;
            installed = &mut install => {
                return installed.map(|response| SnapshotReply::Done(response.vote.into()));
            }
            _ = installing.tick() => {
                let _ = replies.try_send(Kind::SnapshotReply.with(&SnapshotReply::Installing));
            }
        }
    }
}

async fn next(pieces: &mut mpsc::Receiver<Piece>, idle: Duration) -> Result<Piece, HandlerError> {
    tokio::time::timeout(idle, pieces.recv())
        .await
        .map_err(|_| HandlerError(format!("no progress for {idle:?}")))?
        .ok_or_else(|| HandlerError("the connection was lost".into()))
}
