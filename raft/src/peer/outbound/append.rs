//! The append connection: requests are pipelined, and each gets one reply, in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use evermind_storage::types::{LogId, TypeConfig, Vote};
use futures_util::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, sleep_until, timeout};

use super::connection::{OutboundProtocol, RequestSender};
use crate::peer::codec::append::append_frames;
use crate::peer::codec::messages::{AppendReply, AppendResult, Kind, MessageError, decode};
use crate::peer::endpoint::append_window::AppendWindow;
use crate::peer::limits::{APPEND_BYTES_IN_FLIGHT_MAX, APPENDS_IN_FLIGHT_MAX};
use crate::peer::purpose::Purpose;

/// The leader's side of a connection that replicates log entries. It carries one stream of append
/// requests at a time, and ignores late replies to a dropped stream.
pub(in crate::peer) struct Appends {
    requests: RequestSender,
    request_permits: Arc<Semaphore>,
    kibibyte_permits: Arc<Semaphore>,
    aborted: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next_stream: u64,
    streams: BTreeMap<u64, mpsc::UnboundedSender<AppendResult>>,
    in_flight: VecDeque<InFlight>,
    is_closed: bool,
}

struct InFlight {
    stream: u64,
    _request: OwnedSemaphorePermit,
    _kibibytes: OwnedSemaphorePermit,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AppendError {
    #[error("the connection was lost")]
    Lost,
    #[error("no reply for {0:?}")]
    Idle(Duration),
    #[error("{0}")]
    Failed(String),
}

impl Appends {
    /// Sends the append requests of `input`, pipelined as far as `window` allows, and returns a
    /// stream of their replies, in order. Requests are sent only while the stream is polled.
    ///
    /// The stream ends after the last reply, or after the first rejection or error. It fails if an
    /// outstanding request gets no reply for `idle`, or if earlier streams leave it no room for that long.
    pub(in crate::peer) fn stream<S>(
        self: Arc<Self>,
        input: S,
        window: Arc<AppendWindow>,
        idle: Duration,
    ) -> impl Stream<Item = Result<StreamAppendResult<TypeConfig>, AppendError>> + Send + 'static
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        #[expect(clippy::disallowed_methods, reason = "see `Pipeline::replies`")]
        let (sender, replies) = mpsc::unbounded_channel();
        let mut state = self.state.lock();
        state.next_stream += 1;
        let stream = state.next_stream;
        // On a closed connection, `sender` is dropped, so the stream ends with an error.
        if !state.is_closed {
            state.streams.insert(stream, sender);
        }
        drop(state);
        let pipeline = Pipeline {
            connection: self,
            stream,
            replies,
            input: Some(input),
            window,
            unsent: VecDeque::new(),
            permit: None,
            outstanding: 0,
            progress_at: Instant::now(),
            idle,
        };
        futures_util::stream::unfold(Some(pipeline), |pipeline| async move {
            let mut pipeline = pipeline?;
            let connection = Arc::clone(&pipeline.connection);
            let reply = tokio::select! {
                biased;
                () = connection.aborted.notified() => {
                    Err(AppendError::Failed("the peer needs entries that must be purged".into()))
                }
                reply = pipeline.next() => reply?,
            };
            let continues = matches!(reply, Ok(Ok(_)));
            Some((reply, continues.then_some(pipeline)))
        })
    }

    /// Fails the streams that are waiting for their next reply. Returns `false` if there is no stream.
    pub(super) fn abort_streams(&self) -> bool {
        self.aborted.notify_waiters();
        !self.state.lock().streams.is_empty()
    }
}

impl OutboundProtocol for Appends {
    const PURPOSE: Purpose = Purpose::Append;
    const QUEUE_FRAMES: usize = 2 * APPENDS_IN_FLIGHT_MAX;

    fn open(requests: RequestSender) -> Self {
        Self {
            requests,
            request_permits: Arc::new(Semaphore::new(APPENDS_IN_FLIGHT_MAX)),
            kibibyte_permits: Arc::new(Semaphore::new(APPEND_BYTES_IN_FLIGHT_MAX >> 10)),
            aborted: Notify::new(),
            state: Mutex::default(),
        }
    }

    fn is_waiting(&self) -> bool {
        !self.state.lock().in_flight.is_empty()
    }

    fn on_frame(&self, kind: Kind, body: Bytes) -> Result<(), MessageError> {
        if kind != Kind::AppendReply {
            return Err(MessageError::OutOfPlace(kind));
        }
        let reply: AppendReply = decode(&body)?;
        let mut state = self.state.lock();
        match state.in_flight.pop_front() {
            Some(in_flight) if in_flight.stream == reply.stream => {}
            _ => return Err(MessageError::OutOfPlace(kind)),
        }
        if let Some(stream) = state.streams.get(&reply.stream) {
            let _ = stream.send(reply.result);
        }
        Ok(())
    }

    fn on_close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.streams.clear();
        state.in_flight.clear();
        drop(state);
        self.request_permits.close();
        self.kibibyte_permits.close();
    }
}

struct Pipeline<S> {
    connection: Arc<Appends>,
    stream: u64,
    /// Read before each further request is sent, so [`APPENDS_IN_FLIGHT_MAX`] bounds it. Dropping the
    /// stream drops the replies.
    replies: mpsc::UnboundedReceiver<AppendResult>,
    /// The stream of append requests to send; `None` once that stream has ended.
    input: Option<S>,
    window: Arc<AppendWindow>,
    unsent: VecDeque<Vec<u8>>,
    /// A slot within the limit on in-flight requests, reserved for the next frame.
    permit: Option<OwnedSemaphorePermit>,
    outstanding: usize,
    /// The time from which the reply timeout is measured: when the stream began, when the last reply
    /// arrived, or when a frame was sent while no other frame was outstanding.
    progress_at: Instant,
    idle: Duration,
}

type StreamReply = Result<StreamAppendResult<TypeConfig>, AppendError>;

impl<S> Pipeline<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    async fn next(&mut self) -> Option<StreamReply> {
        loop {
            if self.input.is_none() && self.unsent.is_empty() && self.outstanding == 0 {
                return None;
            }
            let has_more = self.input.is_some() || !self.unsent.is_empty();
            let may_send = has_more && self.permit.is_none() && self.has_room();
            let permits = self.connection.request_permits.clone();
            tokio::select! {
                biased;
                reply = self.replies.recv() => {
                    let Some(reply) = reply else {
                        return Some(Err(AppendError::Lost));
                    };
                    self.outstanding -= 1;
                    self.progress_at = Instant::now();
                    return Some(read(reply));
                }
                permit = permits.acquire_owned(), if may_send => {
                    let Ok(permit) = permit else {
                        return Some(Err(AppendError::Lost));
                    };
                    self.permit = Some(permit);
                }
                request = next(self.input.as_mut()),
                    if self.unsent.is_empty() && self.permit.is_some() && self.input.is_some() =>
                {
                    match request {
                        Some(request) => {
                            let bytes = self.window.bytes();
                            self.unsent.extend(append_frames(self.stream, &request, bytes));
                        }
                        None => self.input = None,
                    }
                }
                // The unanswered requests of earlier streams may hold every permit. openraft purges
                // no entry that a stream has yet to send, so this wait must end too.
                () = sleep_until(self.progress_at + self.idle),
                    if self.outstanding > 0 || may_send =>
                {
                    return Some(Err(AppendError::Idle(self.idle)));
                }
            }
            if let Err(error) = self.send().await {
                return Some(Err(error));
            }
        }
    }

    /// Returns `true` if the window has room for another frame. A stream may always have one frame
    /// in flight, because only its own replies wake it.
    fn has_room(&self) -> bool {
        let free_bytes = self.connection.kibibyte_permits.available_permits() << 10;
        self.outstanding == 0 || APPEND_BYTES_IN_FLIGHT_MAX - free_bytes < self.window.bytes()
    }

    /// Sends the next queued frame. Does nothing unless `self.permit` holds an in-flight slot.
    async fn send(&mut self) -> Result<(), AppendError> {
        if self.permit.is_none() {
            return Ok(());
        }
        let Some(frame) = self.unsent.front() else {
            return Ok(());
        };
        let kibibytes = frame
            .len()
            .div_ceil(1 << 10)
            .min(APPEND_BYTES_IN_FLIGHT_MAX >> 10);
        let kibibytes =
            u32::try_from(kibibytes).expect("the size is capped at the in-flight limit");
        let permits = self.connection.kibibyte_permits.clone();
        let kibibytes = timeout(self.idle, permits.acquire_many_owned(kibibytes))
            .await
            .map_err(|_| AppendError::Idle(self.idle))?
            .map_err(|_| AppendError::Lost)?;
        let (Some(request), Some(frame)) = (self.permit.take(), self.unsent.pop_front()) else {
            return Ok(());
        };
        let mut state = self.connection.state.lock();
        state.in_flight.push_back(InFlight {
            stream: self.stream,
            _request: request,
            _kibibytes: kibibytes,
        });
        // Under the lock, so that frames are sent in the order of their expected replies. The queue
        // exceeds the in-flight limit, so this fails only if the connection has closed.
        let sent = self.connection.requests.try_send(frame);
        drop(state);
        if self.outstanding == 0 {
            self.progress_at = Instant::now();
        }
        self.outstanding += 1;
        sent.map_err(|_| AppendError::Lost)
    }
}

impl<S> Drop for Pipeline<S> {
    fn drop(&mut self) {
        self.connection.state.lock().streams.remove(&self.stream);
    }
}

async fn next<S: Stream + Unpin>(input: Option<&mut S>) -> Option<S::Item> {
    input?.next().await
}

fn read(reply: AppendResult) -> StreamReply {
    match reply {
        AppendResult::Matching(id) => Ok(Ok(id.map(LogId::from))),
        AppendResult::Conflict(id) => Ok(Err(StreamAppendError::Conflict(id.into()))),
        AppendResult::HigherVote(vote) => Ok(Err(StreamAppendError::HigherVote(Vote::from(vote)))),
        AppendResult::Discarded => Err(AppendError::Failed("the append stream has ended".into())),
        AppendResult::Failed(reason) => Err(AppendError::Failed(reason)),
    }
}
