//! The reaction of a call to the outcome of an attempt.

use std::sync::Arc;

use bytes::Bytes;
use evermind_protocol::Code;

use super::attempt::Attempt;
use super::waiting::is_stale_grant;
use super::{Call, Reason};
use crate::clock::Moment;
use crate::error::{Error, Problem};
use crate::node::Outcome;
use crate::transport::{Reply, TransportError};
use crate::verdict::{FailedAttempt, Verdict, classify, foreign_error, without_reply};

impl Call<'_> {
    /// Returns the reply for the caller, or `None` if the call continues.
    pub(super) fn on_outcome(
        &mut self,
        attempt: &Attempt,
        outcome: Outcome,
    ) -> Result<Option<Reply>, Error> {
        match outcome {
            Outcome::Sent(sent) => match classify(sent, attempt.node.endpoint()) {
                Verdict::Fatal(error) if error.is_foreign() => self.on_foreign(attempt, error)?,
                Verdict::Fatal(error) => return Err(error),
                Verdict::Answered(reply) => return self.on_answer(attempt, reply),
                Verdict::Forgotten(problem) => self.on_forgotten(attempt, problem)?,
                Verdict::Failed(failure) => self.on_failure(attempt, failure)?,
            },
            _ if self.is_superseded(attempt) => {}
            Outcome::Queued => {
                attempt.answered();
                self.note_position();
                self.silences = 0;
                self.nodes.prefer(&attempt.node, self.began);
                self.send(Arc::clone(&attempt.node), Reason::Unbatched);
            }
            Outcome::Unbatched { may_be_applied } => {
                if !may_be_applied {
                    self.discount(attempt);
                }
                self.send(Arc::clone(&attempt.node), Reason::Unbatched);
            }
        }
        Ok(None)
    }

    fn on_answer(&mut self, attempt: &Attempt, mut reply: Reply) -> Result<Option<Reply>, Error> {
        let transport = &self.nodes.transport;
        if self.spec.authorization.is_none() && transport.has_newer_key(&reply) {
            self.discount_rejected(attempt, &reply);
            self.send(Arc::clone(&attempt.node), Reason::Repeat);
            return Ok(None);
        }
        if let Some(error) = foreign_error(&reply, &self.spec) {
            return self.on_foreign(attempt, error).map(|()| None);
        }
        self.nodes.prefer(&attempt.node, self.began);
        // A success is not read here: it may be a page of a thousand locks.
        if matches!(reply.status, 200..=299) {
            attempt.answered();
            let took_long = attempt.is_late || attempt.heard_until.is_some();
            let has_cleanup = self.nodes.pinned.is_some();
            if took_long && attempt.ticket.is_waiting() && is_stale_grant(&reply, has_cleanup) {
                self.send(Arc::clone(&attempt.node), Reason::First);
                return Ok(None);
            }
            transport.budget.record_success();
            for acceptance in &attempt.ticket.spec.acceptances {
                acceptance.mark_in_order();
            }
            return Ok(Some(reply));
        }
        let problem = Problem::parse(reply.status, None, &reply.body);
        // Other errors are returned before the cluster registers the client id.
        if matches!(reply.status, 404 | 409 | 423) {
            attempt.answered();
        }
        match problem.code {
            // The newer operation has its own outcome.
            Code::LockHeld | Code::GrantEnded | Code::IdempotencyMismatch
                if self.is_superseded(attempt) =>
            {
                return Ok(None);
            }
            Code::LockHeld | Code::GrantEnded => {
                let next = self.queued.as_mut().and_then(|queued| match problem.code {
                    Code::LockHeld => queued.continue_after_refusal(Moment::now()),
                    // The grant of an earlier request has expired, and the caller never saw it.
                    _ if self.tries > 1 => queued.continue_after_unseen_grant(Moment::now()),
                    _ => None,
                });
                if let Some(next) = next {
                    self.continue_as(next)?;
                    self.send(Arc::clone(&attempt.node), Reason::First);
                    return Ok(None);
                }
            }
            Code::Internal if self.failures.is_uncertain => {
                return Err(self.qualified(Error::Refused(Box::new(problem))));
            }
            // A clone of this process has used the number.
            Code::IdempotencyMismatch if self.spec.is_operation && !self.had_mismatch => {
                self.had_mismatch = true;
                return self.on_forgotten(attempt, Box::new(problem)).map(|()| None);
            }
            // An earlier attempt has released the lock.
            Code::LockNotFound | Code::NotOwner
                if self.may_be_applied && self.spec.is_release() =>
            {
                reply.status = 200;
                reply.body = Bytes::from_static(br#"{"released":true,"message":null}"#);
            }
            _ => {}
        }
        Ok(Some(reply))
    }

    /// Moves the call to another endpoint, unless that could create a second key or licence.
    fn on_foreign(&mut self, attempt: &Attempt, error: Error) -> Result<(), Error> {
        if self.spec.creates.is_some() {
            return Err(error);
        }
        self.on_failure(attempt, FailedAttempt::foreign(error))
    }

    /// Handles a reply saying that the cluster cannot deduplicate the operation. Retries under a new
    /// client id if the operation is safe to apply twice, and fails otherwise.
    fn on_forgotten(&mut self, attempt: &Attempt, mut problem: Box<Problem>) -> Result<(), Error> {
        let is_superseded = self.is_superseded(attempt);
        if let Some(operation) = attempt.operation()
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
            None if self.may_be_applied && !self.spec.is_release() => {
                problem.set_outcome_unknown();
                return Err(Error::Refused(problem));
            }
            None => self.number()?,
        }
        // If the call ends here, its error must not look like a decision of the cluster.
        let error = TransportError::Broken(problem.message);
        self.retry(attempt, without_reply(&error, attempt.node.endpoint()))
    }
}
