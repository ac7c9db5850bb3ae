//! Sends a call with retries, failover and hedging, until a node answers or its time limit passes.

mod attempt;
mod failures;
mod outcomes;
mod renewal;
mod retries;
mod schedule;
mod token;
mod turns;
mod waiting;

use std::future::poll_fn;
use std::sync::Arc;

use http::Method;

use self::attempt::{Attempt, take_finished};
use self::failures::Failures;
pub(crate) use self::renewal::Renewal;
pub(crate) use self::token::token_limit;
use crate::backoff::Backoff;
use crate::clock::Moment;
use crate::connect_error::ConnectError;
use crate::error::Error;
use crate::node::{Node, Progress, Ticket};
use crate::node_pool::NodePool;
use crate::operations::Operation;
use crate::queued_acquire::QueuedAcquire;
use crate::throttled::Throttled;
use crate::time_limit;
use crate::transport::{CallSpec, Heartbeats, LaneKind, Reply, TransportError};
use crate::verdict::without_reply;

/// A call in progress. Dropping it cancels every request in flight.
///
/// If the latest request is late, the call is also sent to the next node (hedging), and the first
/// usable reply wins. This is safe because all copies of a write have one sequence number: the
/// cluster applies the write once and gives each copy the same response. A call that creates an API
/// key or a licence has no sequence number, and is never hedged.
pub(crate) struct Call<'a> {
    nodes: &'a NodePool,
    spec: CallSpec,
    /// The deadlines for waiting in the lock's queue, if the call is an acquire.
    queued: Option<QueuedAcquire>,
    began: Moment,
    limit: Moment,
    in_flight: Vec<Attempt>,
    backoff: Backoff,
    retry_at: Option<Moment>,
    /// The earliest time of the next retry or hedge.
    not_before: Moment,
    throttled: Throttled,
    /// The number of requests that may have reached the cluster with the current sequence number.
    tries: u64,
    /// True if the cluster may have applied an earlier attempt and can no longer deduplicate it.
    may_be_applied: bool,
    /// True if the acquire may have a position in the lock's queue.
    has_position: bool,
    /// The time until which the cluster keeps the position. `None` if the acquire was never queued.
    position_kept_until: Option<Moment>,
    /// The number of late requests since a node was last heard, or last refused a request.
    silences: usize,
    had_mismatch: bool,
    /// The time from which a 401 makes the call wait for a fresh token.
    refresh_from: Moment,
    failures: Failures,
}

/// The reason for an attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    First,
    /// A retry or a hedge.
    Repeat,
    /// A batch could not complete the operation.
    Unbatched,
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        nodes: &'a NodePool,
        spec: CallSpec,
        queued: Option<QueuedAcquire>,
        limit: Moment,
    ) -> Self {
        let began = Moment::now();
        Self {
            nodes,
            spec,
            queued,
            began,
            limit,
            in_flight: Vec::new(),
            backoff: Backoff::default(),
            retry_at: None,
            not_before: began,
            throttled: Throttled::default(),
            tries: 0,
            may_be_applied: false,
            has_position: false,
            position_kept_until: None,
            silences: 0,
            had_mismatch: false,
            refresh_from: began,
            failures: Failures::default(),
        }
    }

    pub(crate) async fn reply(mut self) -> Result<Reply, Error> {
        let route = &self.nodes.route;
        self.number()?;
        self.send(route.first(), Reason::First);
        loop {
            let wake_at = self.next_at().min(self.limit);
            let is_unsent = self.in_flight.last().is_some_and(Attempt::is_unsent);
            tokio::select! {
                biased;
                finished = poll_fn(|cx| take_finished(&mut self.in_flight, cx)) => {
                    let Some((attempt, outcome)) = finished else {
                        self.on_heartbeat()?;
                        continue;
                    };
                    if let Some(reply) = self.refresh_token(&outcome).await? {
                        return Ok(reply);
                    }
                    if let Some(reply) = self.on_outcome(&attempt, outcome)? {
                        return Ok(reply);
                    }
                }
                () = time_limit::expiry(wake_at.left()) => self.on_timer()?,
                () = route.slowed(), if is_unsent => self.leave_slow_node(),
            }
        }
    }

    /// Gives a write a new sequence number.
    fn number(&mut self) -> Result<(), Error> {
        self.tries = 0;
        if !self.spec.is_operation {
            return Ok(());
        }
        // The previous operation stays unfinished while it has a request in flight. If it is a
        // wait, that request holds the queue position until the new operation has arrived.
        let operation = match self
            .spec
            .operation
            .as_deref()
            .and_then(Operation::successor)
        {
            Some(successor) => successor,
            None if self.spec.needs_new_id => Operation::with_new_id()?,
            None => self.nodes.begin_operation()?,
        };
        self.spec.operation = Some(Arc::new(operation));
        Ok(())
    }

    /// Continues an acquire as a new operation, with the body of `next`.
    fn continue_as(&mut self, next: CallSpec) -> Result<(), Error> {
        self.spec.body = next.body;
        self.number()
    }

    /// Returns the acquire, if its current operation may wait for the lock.
    fn wait(&self) -> Option<&QueuedAcquire> {
        self.queued.as_ref().filter(|queued| queued.may_wait())
    }

    fn send(&mut self, node: Arc<Node>, reason: Reason) {
        let nodes = self.nodes;
        let is_acquire = self.spec.is_acquire();
        let pinned = nodes.pinned.clone().filter(|_| is_acquire);
        // An acquire that is not cleaned up needs its own connection: closing it makes the node
        // revoke exactly the grant that the call created, which a release cannot do.
        let is_single = self.spec.batch_op.is_none()
            || (is_acquire && pinned.is_none())
            || (self.has_position && self.wait().is_some())
            || reason == Reason::Unbatched;
        let is_exempt = self.spec.lane != LaneKind::Others || self.has_position;
        if reason != Reason::First {
            self.spec.acceptances.clear();
        }
        let ticket = Ticket {
            spec: CallSpec {
                heartbeats: self.wait().map(|_| Heartbeats::default()),
                ..self.spec.clone()
            },
            may_batch: nodes.may_batch && !is_single,
            is_charged: reason == Reason::Repeat && !is_exempt,
            timeout: nodes.response_timeout(),
            wait_timeout: self
                .wait()
                .map(|wait| wait.timeout(Moment::now(), nodes.response_timeout())),
            pinned,
            progress: Progress::default(),
        };
        self.tries += 1;
        self.in_flight.push(Attempt::new(node, ticket));
    }

    /// Returns `true` if the call has been given a new sequence number since `attempt` was sent.
    fn is_superseded(&self, attempt: &Attempt) -> bool {
        attempt.operation().map(Arc::as_ptr) != self.spec.operation.as_ref().map(Arc::as_ptr)
    }

    /// Notes that `attempt` was certainly not applied.
    fn discount(&mut self, attempt: &Attempt) {
        if !self.is_superseded(attempt) {
            self.tries = self.tries.saturating_sub(1);
        }
    }

    fn give_up(&mut self) -> Error {
        for attempt in &self.in_flight {
            let endpoint = attempt.node.endpoint();
            let error = if attempt.is_unsent() {
                let why = "the request was still queued in the client";
                TransportError::NotConnected(why.to_owned(), None)
            } else if attempt.node.host.address_count() == 0 {
                let why = "no answer to the DNS look-up in time";
                TransportError::NotConnected(why.to_owned(), Some(ConnectError::Dns))
            } else if attempt.ticket.is_connecting() {
                TransportError::connect_timeout()
            } else {
                TransportError::TimedOut
            };
            let failure = without_reply(&error, endpoint);
            if let Some(error) = failure.maybe_created(&self.spec, endpoint) {
                return error;
            }
            // The last retry may have had almost no time, so an earlier failure explains more.
            if !self.failures.has_recent(endpoint) {
                self.failures.add(&attempt.node, failure);
            } else if attempt.is_late || attempt.heard_until.is_some() {
                self.failures.is_uncertain |= failure.is_uncertain;
            }
        }
        let timed_out = || TransportError::TimedOut.at(self.nodes.route.first().endpoint());
        let error = self.failures.take_error().unwrap_or_else(timed_out);
        self.qualified(error)
    }

    /// Makes the error of a write say so if an attempt may have taken effect.
    fn qualified(&self, error: Error) -> Error {
        if self.failures.is_uncertain && self.spec.method != Method::GET {
            return error.after_uncertain_attempt();
        }
        error
    }
}

impl Drop for Call<'_> {
    /// Settles the operations now, because a lane may still refer to them.
    fn drop(&mut self) {
        // Each attempt is withdrawn first, so that no batch takes a settled operation.
        let earlier = self
            .in_flight
            .drain(..)
            .filter_map(|attempt| attempt.operation().cloned());
        for operation in earlier
            .collect::<Vec<_>>()
            .iter()
            .chain(&self.spec.operation)
        {
            operation.settle();
        }
    }
}
