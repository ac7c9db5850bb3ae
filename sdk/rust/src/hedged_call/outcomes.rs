//! The reaction of a call to the outcome of an attempt.

use std::sync::Arc;

use bytes::Bytes;
use evermind_protocol::Code;

use super::in_flight::InFlight;
use super::{HedgedCall, Reason};
use crate::attempt::{Attempt, FailedAttempt, classify, without_reply};
use crate::backoff::{DELAY_FIRST, DELAY_MAX};
use crate::clock::Moment;
use crate::error::{Error, Problem};
use crate::node::Outcome;
use crate::queued_acquire::{QUEUED_MIN, QueuedAcquire};
use crate::transport::{Reply, TransportError};

/// A candidate's call fails after this many failures, about 30 s, so that its campaign can report
/// the outage before it continues.
const CANDIDATE_FAILURES_MAX: u32 = 35;

impl HedgedCall<'_> {
    /// Returns the reply for the caller, or `None` if the call continues.
    pub(super) fn on_outcome(
        &mut self,
        request: &InFlight,
        outcome: Outcome,
    ) -> Result<Option<Reply>, Error> {
        match outcome {
            Outcome::Sent(sent) => match classify(sent, request.node.endpoint()) {
                Attempt::Fatal(error) => return Err(error),
                Attempt::Answered(reply) => return self.on_answer(request, reply),
                Attempt::Forgotten(problem) => self.on_forgotten(request, problem)?,
                Attempt::Failed(failure) => self.on_failure(request, failure)?,
            },
            _ if self.is_superseded(request) => {}
            Outcome::Queued => {
                request.answered();
                self.has_position = true;
                self.nodes.prefer(&request.node, self.began);
                self.send(Arc::clone(&request.node), Reason::Unbatched);
            }
            Outcome::Unbatched { may_be_applied } => {
                if !may_be_applied {
                    self.discount(request);
                }
                self.send(Arc::clone(&request.node), Reason::Unbatched);
            }
        }
        Ok(None)
    }

    fn on_answer(&mut self, request: &InFlight, mut reply: Reply) -> Result<Option<Reply>, Error> {
        let transport = &self.nodes.transport;
        self.nodes.prefer(&request.node, self.began);
        // A success is not read here: it may be a page of a thousand locks.
        if matches!(reply.status, 200..=299) {
            request.answered();
            transport.budget.record_success();
            for acceptance in &request.ticket.call.acceptances {
                acceptance.mark_in_order();
            }
            return Ok(Some(reply));
        }
        let problem = Problem::parse(reply.status, None, &reply.body);
        if self.call.authorization.is_none() && transport.has_newer_key(&reply) {
            self.discount_rejected(request, &reply);
            self.send(Arc::clone(&request.node), Reason::Repeat);
            return Ok(None);
        }
        // Other errors are returned before the cluster registers the client id.
        if matches!(reply.status, 404 | 409 | 423) && problem.is_from_node() {
            request.answered();
        }
        match problem.code {
            // The newer operation has its own outcome.
            Code::LockHeld | Code::IdempotencyMismatch if self.is_superseded(request) => {
                return Ok(None);
            }
            Code::LockHeld => {
                let queued = self.queued.as_mut();
                if let Some(next) =
                    queued.and_then(|queued| queued.continue_after_refusal(Moment::now()))
                {
                    self.continue_as(next)?;
                    self.send(Arc::clone(&request.node), Reason::First);
                    return Ok(None);
                }
            }
            // A clone of this process has used the number.
            Code::IdempotencyMismatch if self.call.is_operation && !self.had_mismatch => {
                self.had_mismatch = true;
                return self.on_forgotten(request, problem).map(|()| None);
            }
            // An earlier attempt has released the lock.
            Code::LockNotFound | Code::NotOwner
                if self.may_be_applied && self.call.is_release() =>
            {
                reply.status = 200;
                reply.body = Bytes::from_static(br#"{"released":true,"message":null}"#);
            }
            _ => {}
        }
        Ok(Some(reply))
    }

    /// Handles a reply saying that the cluster cannot deduplicate the operation. Retries under a new
    /// client id if the operation is safe to apply twice, and fails otherwise.
    fn on_forgotten(&mut self, request: &InFlight, mut problem: Problem) -> Result<(), Error> {
        let is_superseded = self.is_superseded(request);
        if let Some(operation) = request.operation()
            && (problem.code == Code::ClientExpired || !is_superseded)
        {
            self.nodes.shared.counters.expire(operation);
        }
        if is_superseded {
            return Ok(());
        }
        self.may_be_applied |= self.tries > 1;
        // A uuid acquires and releases a lock only once. Only an extension would be applied twice.
        match self
            .queued
            .as_mut()
            .map(|queued| queued.next_call(Moment::now()))
        {
            Some(next) => self.continue_as(next)?,
            None if self.may_be_applied && !self.call.is_release() => {
                problem.code = Code::OutcomeUnknown;
                "outcome_unknown".clone_into(&mut problem.code_text);
                return Err(Error::Refused(Box::new(problem)));
            }
            None => self.number()?,
        }
        // If the call ends here, its error must not look like a decision of the cluster.
        let error = TransportError::Broken(problem.message);
        self.retry(request, without_reply(&error, request.node.endpoint()))
    }

    fn on_failure(&mut self, request: &InFlight, mut failure: FailedAttempt) -> Result<(), Error> {
        let now = Moment::now();
        if let Some(error) = failure.maybe_created(&self.call, request.node.endpoint()) {
            return Err(error);
        }
        // Otherwise the first extend after a restore would have an unknown outcome.
        if failure.missed_cluster() {
            self.discount(request);
        }
        if let Some(queued) = &mut self.queued {
            let age = now.since(request.started());
            // An acquire gets no response while it waits for the lock, so a timeout is no failure.
            if request.ticket.is_waiting() && failure.timed_out {
                self.has_position = true;
                self.backoff.reset();
                return Ok(());
            }
            if request.ticket.is_waiting() && age >= QUEUED_MIN {
                self.has_position = true;
                if failure.was_cut {
                    if failure.error.code() != Some(&Code::Stopping) {
                        queued.on_cut(age, self.nodes.route.len());
                    }
                    self.backoff.reset();
                }
            }
            // Time in the hold-off after a restore counts as waiting, not as failing.
            if failure.error.code() == Some(&Code::Restoring)
                && let Some(pause) = queued.pause_in_hold_off(now, failure.retry_after)
            {
                self.backoff.reset();
                failure.retry_after = pause;
            }
        }
        self.nodes.route.mark_slow(&request.node);
        self.retry(request, failure)
    }

    /// Records a failure, and schedules the next attempt.
    fn retry(&mut self, request: &InFlight, failure: FailedAttempt) -> Result<(), Error> {
        // A delay that the server requested applies to every node.
        let earliest = Moment::now().plus(failure.retry_after);
        let error = self.failures.add(request.node.endpoint(), failure);
        // An unreachable node does not delay an acquire that waits for its lock at another node.
        let is_waiting = self.in_flight.iter().any(|other| other.ticket.is_waiting());
        if !is_waiting || matches!(error, Error::Refused(_)) {
            self.nodes.set_last_error(Some(error));
        }
        let reports_outage = self.wait().is_some_and(QueuedAcquire::is_candidate)
            && self.backoff.failures() >= CANDIDATE_FAILURES_MAX;
        if !is_waiting && (earliest >= self.limit || reports_outage) {
            return Err(self.give_up());
        }
        let own = earliest.plus(self.backoff.next_delay());
        let flight = request.ticket.flight();
        let shared = flight.map_or(own, |flight| *flight.retry_at.get_or_init(|| own));
        // A long delay would waste the rest of the time limit.
        let delay_max = (self.limit.since(earliest) / 2).clamp(DELAY_FIRST, DELAY_MAX);
        let retry_at = shared.min(earliest.plus(delay_max));
        self.retry_at = Some(self.retry_at.map_or(retry_at, |other| other.min(retry_at)));
        self.not_before = self.not_before.max(earliest);
        Ok(())
    }
}
