//! Serves append streams, one after the other. Each request gets a reply, in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use evermind_lock::command::NodeId;
use evermind_storage::types::TypeConfig;
use futures_util::StreamExt;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::mpsc;

use crate::peer::auth::origin::check_vote;
use crate::peer::codec::append::read_append;
use crate::peer::codec::frame_writer::{Closed, FrameWriter};
use crate::peer::codec::messages::{AppendReply, AppendResult, Kind, MessageError};
use crate::peer::handler::PeerHandler;
use crate::peer::limits::{APPEND_BYTES_IN_FLIGHT_MAX, APPENDS_IN_FLIGHT_MAX};

struct Request {
    stream: u64,
    append: AppendEntriesRequest<TypeConfig>,
    bytes: usize,
}

pub(super) struct RequestQueue {
    from: NodeId,
    queue: mpsc::Sender<Request>,
    queued_bytes: Arc<AtomicUsize>,
}

pub(super) struct Requests {
    queue: mpsc::Receiver<Request>,
    queued_bytes: Arc<AtomicUsize>,
}

/// Creates the queue of a peer's append requests, sized for the maximum number in flight.
pub(super) fn queue(from: NodeId) -> (RequestQueue, Requests) {
    let (sender, queue) = mpsc::channel(APPENDS_IN_FLIGHT_MAX);
    let queued_bytes = Arc::new(AtomicUsize::new(0));
    let requests = RequestQueue {
        from,
        queue: sender,
        queued_bytes: queued_bytes.clone(),
    };
    let queue = Requests {
        queue,
        queued_bytes,
    };
    (requests, queue)
}

impl RequestQueue {
    pub(super) fn enqueue(&self, body: &[u8]) -> Result<(), MessageError> {
        let bytes = body.len();
        // The limit on bytes in flight may be exceeded by one frame.
        let queued_bytes = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        if queued_bytes > APPEND_BYTES_IN_FLIGHT_MAX {
            return Err(MessageError::TooMuch);
        }
        let (stream, append) = read_append(body)?;
        check_vote(self.from, &append.vote).map_err(MessageError::NotItsOwn)?;
        let request = Request {
            stream,
            append,
            bytes,
        };
        self.queue
            .try_send(request)
            .map_err(|_| MessageError::TooMuch)
    }
}

impl Requests {
    async fn next(&mut self) -> Option<Request> {
        let request = self.queue.recv().await?;
        self.queued_bytes
            .fetch_sub(request.bytes, Ordering::Relaxed);
        Some(request)
    }
}

pub(super) async fn run(
    from: NodeId,
    handler: &dyn PeerHandler,
    mut requests: Requests,
    replies: FrameWriter,
) {
    let mut first = requests.next().await;
    while let Some(request) = first {
        match serve_stream(from, handler, request, &mut requests, &replies).await {
            Ok(next) => first = next,
            Err(Closed) => return,
        }
    }
}

/// Serves one append stream. If a new stream supersedes it, returns that stream's first request.
async fn serve_stream(
    from: NodeId,
    handler: &dyn PeerHandler,
    first: Request,
    requests: &mut Requests,
    replies: &FrameWriter,
) -> Result<Option<Request>, Closed> {
    let stream = first.stream;
    let (sender, input) = mpsc::channel(APPENDS_IN_FLIGHT_MAX);
    let input = futures_util::stream::unfold(input, |mut input| async move {
        Some((input.recv().await?, input))
    });
    let mut results = handler.append(from, Box::pin(input));
    let mut input = Some(sender);
    let mut unanswered = 0_usize;
    let mut next = Some(first);

    // 1. Feed the handler with the requests of this stream, and send its results.
    loop {
        match next {
            Some(request) if request.stream == stream => {
                unanswered += 1;
                if let Some(sender) = &input {
                    // If the handler has ended the stream it takes no more requests, and its
                    // results end too.
                    let _ = sender.send(request.append).await;
                }
                next = None;
            }
            // Another stream begins.
            Some(_) => input = None,
            None => {}
        }
        tokio::select! {
            biased;
            result = results.next() => {
                let Some(result) = result else { break };
                unanswered = unanswered.saturating_sub(1);
                send(stream, result.into(), replies).await?;
            }
            request = requests.next(), if next.is_none() && input.is_some() => match request {
                Some(request) => next = Some(request),
                None => input = None,
            }
        }
    }

    // 2. If the handler ended the stream early, for a conflict or a higher vote, discard its
    //    remaining requests.
    drop(input);
    for _ in 0..unanswered {
        send(stream, AppendResult::Discarded, replies).await?;
    }
    while next.as_ref().is_none_or(|request| request.stream == stream) {
        if next.is_some() {
            send(stream, AppendResult::Discarded, replies).await?;
        }
        next = requests.next().await;
        if next.is_none() {
            break;
        }
    }
    Ok(next)
}

async fn send(stream: u64, result: AppendResult, replies: &FrameWriter) -> Result<(), Closed> {
    replies
        .send(Kind::AppendReply.with(&AppendReply { stream, result }))
        .await
}
