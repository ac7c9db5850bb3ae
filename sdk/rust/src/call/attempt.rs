//! An unanswered attempt of a call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use crate::clock::Moment;
use crate::node::{Node, Outcome, Ticket};
use crate::operations::Operation;
use crate::transport::Heartbeats;

/// Dropping it withdraws the attempt from its queue, or closes its single request.
pub(super) struct Attempt {
    pub(super) node: Arc<Node>,
    pub(super) ticket: Arc<Ticket>,
    /// True once a hedge or a successor was due for this attempt.
    pub(super) is_late: bool,
    /// Set once a waiting request was heard: the time at which its silence makes it late.
    pub(super) heard_until: Option<Moment>,
    created: Moment,
    outcome: Pin<Box<dyn Future<Output = Outcome> + Send>>,
}

impl Attempt {
    pub(super) fn new(node: Arc<Node>, ticket: Ticket) -> Self {
        let ticket = Arc::new(ticket);
        Self {
            outcome: Box::pin(Arc::clone(&node).send(Arc::clone(&ticket))),
            node,
            ticket,
            is_late: false,
            heard_until: None,
            created: Moment::now(),
        }
    }

    /// Returns `true` while the attempt is queued in the client.
    pub(super) fn is_unsent(&self) -> bool {
        self.ticket.exchange().is_none()
    }

    /// Returns the start of the request, or else of the time in the client's queue.
    pub(super) fn started(&self) -> Moment {
        self.ticket
            .exchange()
            .map_or(self.created, |exchange| exchange.started)
    }

    pub(super) fn operation(&self) -> Option<&Arc<Operation>> {
        self.ticket.spec.operation.as_ref()
    }

    pub(super) fn heartbeats(&self) -> Option<&Heartbeats> {
        self.ticket.spec.heartbeats.as_ref()
    }

    /// Notes that the cluster replied, and so has registered this operation's client id.
    pub(super) fn answered(&self) {
        if let Some(operation) = self.operation() {
            operation.answered(Moment::now());
        }
    }
}

/// Removes an attempt that has finished, and returns it with its outcome. Returns `None` if an
/// attempt has a new heartbeat instead. That needs no waker, because this poll reads the response.
pub(super) fn take_finished(
    attempts: &mut Vec<Attempt>,
    cx: &mut Context<'_>,
) -> Poll<Option<(Attempt, Outcome)>> {
    for at in 0..attempts.len() {
        if let Poll::Ready(outcome) = attempts[at].outcome.as_mut().poll(cx) {
            return Poll::Ready(Some((attempts.remove(at), outcome)));
        }
    }
    let mut heartbeats = attempts.iter().filter_map(Attempt::heartbeats);
    if heartbeats.any(Heartbeats::has_new) {
        return Poll::Ready(None);
    }
    Poll::Pending
}
