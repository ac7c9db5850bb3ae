//! Sends concurrent calls to one node in one request, `POST /v1/batch`.
//!
//! A batch only replaces the transport of one attempt. Each call keeps its own operation number,
//! timeout, retries and hedging, and gets the reply that a single request would have got.
//!
//! No call fails because it was batched: without a usable result, it is repeated as a single
//! request under its number.

mod call_queue;
mod codec;

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use evermind_protocol::{BODY_BYTES_MAX, BatchOp, STATUS_QUEUED};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use self::call_queue::{CallQueue, Drain, Slot};
use self::codec::BatchBody;
use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::operations::{InBatch, Pinned};
use crate::transport::{Call, Reply, Transport, TransportError};

/// A call with a larger body is sent alone, so every queued call fits in an empty batch.
const CALL_BYTES_MAX: usize = BODY_BYTES_MAX / 4;
/// After a failed batch, its endpoint gets only single requests for this long.
const PAUSE: Duration = Duration::from_secs(10);
/// A batch without a response after this long has failed. A batch never waits for a lock.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// The maximum number of extends, releases and keep-alives in flight that avoid batches. Each needs
/// a connection, so while a node hangs, thousands of renewals would use up the file descriptors.
const SINGLES_MAX: usize = 64;

/// The calls that wait for a request to one endpoint.
pub(crate) struct Batcher {
    endpoint: Endpoint,
    /// A batch is answered when its slowest operation is decided. So acquires, which a node admits
    /// last, and keep-alives, which it delays by up to 25 ms, do not share a batch with others.
    acquires: Arc<CallQueue<Entry>>,
    keep_alives: Arc<CallQueue<Entry>>,
    extends_and_releases: Arc<CallQueue<Entry>>,
    paused_until: Mutex<Option<Moment>>,
    singles: Semaphore,
}

struct Entry {
    op: BatchOp,
    call: Call,
    timeout: Duration,
    /// Set for an acquire: the client id under which it is released if it is cancelled.
    pinned: Option<Arc<Pinned>>,
    outcome: oneshot::Sender<Outcome>,
}

enum Outcome {
    Sent(Result<Reply, TransportError>),
    /// The call has to send a single request, which counts as in flight if it has a slot.
    Single(Option<Slot>),
}

impl Batcher {
    pub(crate) fn new(endpoint: Endpoint) -> Arc<Self> {
        Arc::new(Self {
            endpoint,
            acquires: CallQueue::new(),
            keep_alives: CallQueue::new(),
            extends_and_releases: CallQueue::new(),
            paused_until: Mutex::new(None),
            singles: Semaphore::new(SINGLES_MAX),
        })
    }

    /// Works like [`Transport::send`], but shares a request with concurrent calls if it can.
    ///
    /// An acquire is batched only with `pinned`, which means that the client releases its uuid
    /// after a cancellation. Other acquires need their own connection: closing it makes the node
    /// revoke exactly the grant that the call created, which a release cannot do.
    pub(crate) async fn send(
        self: &Arc<Self>,
        transport: &Arc<Transport>,
        call: Call,
        pinned: Option<&Arc<Pinned>>,
        mut timeout: Duration,
    ) -> Result<Result<Reply, TransportError>, Error> {
        let mut slot = None;
        let mut batch_op = call.batch_op.filter(|op| can_batch(*op, &call, pinned));
        let mut permit = None;
        if batch_op.is_some() && self.prefers_single(&call) {
            if batch_op == Some(BatchOp::Acquire) {
                // An earlier request may be waiting for the lock, and a batch cannot replace it.
                batch_op = None;
            } else if let Ok(single) = self.singles.try_acquire() {
                (batch_op, permit) = (None, Some(single));
            }
        }
        if let Some(op) = batch_op {
            if let Err(error) = transport.resolve(&self.endpoint).await {
                return Ok(Err(error));
            }
            let until = Moment::now().plus(timeout);
            let (outcome, receiver) = oneshot::channel();
            let entry = Entry {
                op,
                call: call.clone(),
                timeout,
                pinned: pinned.filter(|_| op == BatchOp::Acquire).cloned(),
                outcome,
            };
            if let Some(drain) = self.queue(op).push(entry) {
                tokio::spawn(Arc::clone(self).drain(Arc::clone(transport), drain));
            }
            let Ok(outcome) = tokio::time::timeout(timeout, receiver).await else {
                return Ok(Err(TransportError::TimedOut));
            };
            match outcome {
                // The node keeps the queue position until the single request arrives.
                Ok(Outcome::Sent(Ok(reply))) if reply.status == STATUS_QUEUED => {
                    if let Some(operation) = &call.operation {
                        operation.queued(reply.received);
                    }
                }
                // The limit may apply only to batches. If not, the single request gets a 429 too.
                Ok(Outcome::Sent(Ok(reply))) if reply.status == 429 => {}
                Ok(Outcome::Sent(outcome)) => return Ok(outcome),
                Ok(Outcome::Single(own)) => slot = own,
                Err(_) => {
                    let why = "the runtime that sent the batch has shut down";
                    return Ok(Err(TransportError::Broken(why.to_owned())));
                }
            }
            timeout = until.left();
        }
        let outcome = transport.send(&self.endpoint, &call, timeout).await;
        drop((slot, permit));
        outcome
    }

    fn prefers_single(&self, call: &Call) -> bool {
        call.is_hedge
            || self
                .paused_until
                .lock()
                .is_some_and(|until| Moment::now() < until)
    }

    fn queue(&self, op: BatchOp) -> &Arc<CallQueue<Entry>> {
        match op {
            BatchOp::Acquire => &self.acquires,
            BatchOp::KeepAlive => &self.keep_alives,
            BatchOp::Extend | BatchOp::Release => &self.extends_and_releases,
        }
    }

    async fn drain(self: Arc<Self>, transport: Arc<Transport>, mut drain: Drain<Entry>) {
        while let Some((mut batch, slot)) = drain.next(Batch::take).await {
            if batch.callers.len() > 1 {
                tokio::spawn(Arc::clone(&self).exchange(Arc::clone(&transport), batch, slot));
            } else if let Some(caller) = batch.callers.pop() {
                let _ = caller.send(Outcome::Single(Some(slot)));
            }
        }
    }

    /// Sends a batch, and gives each call its outcome. Continues if the calls are cancelled.
    async fn exchange(self: Arc<Self>, transport: Arc<Transport>, batch: Batch, _slot: Slot) {
        let call = batch.body.into_call();
        let count = batch.callers.len();
        let mut request = pin!(transport.send(&self.endpoint, &call, batch.timeout));
        let outcome = tokio::time::timeout(STALLED_AFTER, &mut request).await;
        let is_stalled = outcome.is_err();
        // The calls must count an attempt as failed if it may have been applied.
        let failure = match outcome {
            Ok(Ok(Ok(reply))) if reply.status == 200 => match codec::split(&reply, count) {
                Ok(replies) => {
                    for (caller, reply) in batch.callers.into_iter().zip(replies) {
                        let _ = caller.send(Outcome::Sent(Ok(reply)));
                    }
                    return;
                }
                Err(why) => Some(TransportError::Broken(reply.secrets.redact(&why))),
            },
            Ok(
                Ok(Ok(Reply {
                    status: 400..=499, ..
                }))
                | Err(_),
            ) => None,
            Ok(Ok(Ok(Reply { status, .. }))) => {
                Some(TransportError::Broken(format!("HTTP {status} for a batch")))
            }
            Ok(Ok(Err(error))) => Some(error),
            Err(_) => Some(TransportError::TimedOut),
        };
        *self.paused_until.lock() = Some(Moment::now().plus(PAUSE));
        for caller in batch.callers {
            let failure = failure.clone().map(Err);
            let _ = caller.send(failure.map_or(Outcome::Single(None), Outcome::Sent));
        }
        if is_stalled {
            // The batch may still be applied, so its cancelled acquires must still be released.
            let _ = request.await;
        }
    }
}

fn can_batch(op: BatchOp, call: &Call, pinned: Option<&Arc<Pinned>>) -> bool {
    (op != BatchOp::Acquire || pinned.is_some())
        && call
            .body
            .as_ref()
            .is_some_and(|body| body.len() <= CALL_BYTES_MAX)
        && !call.operation.as_ref().is_some_and(|it| it.is_queued())
}

#[derive(Default)]
struct Batch {
    body: BatchBody,
    callers: Vec<oneshot::Sender<Outcome>>,
    /// The longest timeout of its calls.
    timeout: Duration,
    acquires: Vec<InBatch>,
}

impl Batch {
    /// Takes as many calls as fit in one request. Drops the calls that were cancelled in the queue.
    fn take(queue: &mut VecDeque<Entry>) -> Self {
        let mut batch = Self::default();
        while let Some(entry) = queue.pop_front() {
            if entry.outcome.is_closed() {
                continue;
            }
            if !batch.body.push(entry.op, &entry.call) {
                queue.push_front(entry);
                break;
            }
            batch.callers.push(entry.outcome);
            batch.timeout = batch.timeout.max(entry.timeout);
            batch.acquires.extend(entry.pinned.map(InBatch::new));
        }
        batch
    }
}
