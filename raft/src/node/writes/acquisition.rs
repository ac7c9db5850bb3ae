//! One client's acquire, from submission until the response is delivered.

mod resumption;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{Acquire, Action, Attachment, OpId};
use evermind_lock::details::DetailedDecision;
use evermind_lock::names::{Holder, Resource};
use evermind_lock::outcome::Outcome;
use openraft::base::BoxFuture;

use self::resumption::{IDEMPOTENT_SEND_WINDOW, Resumable, hides_unknown};
use super::operations::Answer;
use super::write_limits::{Admitted, ConcurrencyLimit};
use super::writer::{Submitted, Writer};
use crate::api::NodeError;

/// An acquire request in progress. Dropping it before [`Acquisition::delivered`] is called removes
/// the request from the lock's queue, or releases the lock if it was already granted.
pub struct Acquisition {
    writer: Arc<Writer>,
    /// The licence's concurrency limit, which also applies to cancelling the acquire.
    limit: ConcurrencyLimit,
    stage: Stage,
    resource: Resource,
    holder: Holder,
    /// The data needed to requeue this acquire; `None` if it does not wait for a busy lock.
    resumable: Option<Resumable>,
    reports_queued: bool,
}

enum Stage {
    /// The request was refused before it was submitted.
    Refused(NodeError),
    /// The licence is at its limit of acquires in progress. The future waits for capacity.
    Admitting(BoxFuture<'static, Result<(Acquire, Admitted), NodeError>>),
    Open {
        operation: Submitted,
        /// If the acquire was requeued, the result with which its previous attempt ended.
        before: Option<Answer>,
    },
    /// Granted, but not yet delivered to the client.
    Granted(OpId),
    Ended,
}

impl Acquisition {
    /// Submits an acquire as soon as the licence's concurrency limit allows.
    pub(crate) fn start(
        writer: &Arc<Writer>,
        acquire: Acquire,
        resource: Resource,
        limit: ConcurrencyLimit,
    ) -> Self {
        let since = writer.clock.since_boot();
        let mut acquisition = Self {
            writer: Arc::clone(writer),
            limit,
            stage: Stage::Ended,
            reports_queued: false,
            resource,
            holder: acquire.holder.clone(),
            resumable: (acquire.window_ms > 0).then(|| Resumable {
                acquire: acquire.clone(),
                since,
            }),
        };
        acquisition.stage = if let Some(admitted) = acquisition.limit.try_enter() {
            acquisition.submit(acquire, admitted)
        } else {
            let writer = Arc::clone(writer);
            let limit = acquisition.limit.clone();
            Stage::Admitting(Box::pin(async move {
                Ok((acquire, writer.admit(limit).await?))
            }))
        };
        acquisition
    }

    fn submit(&self, acquire: Acquire, admitted: Admitted) -> Stage {
        let window = Duration::from_millis(acquire.window_ms);
        let is_idempotent = acquire.idempotency.is_some();
        let send_window = is_idempotent.then_some(IDEMPOTENT_SEND_WINDOW);
        let action = Action::Acquire(acquire);
        let attachment = |id| Some(self.attachment(id));
        match self
            .writer
            .submit(action, admitted, window, send_window, attachment)
        {
            Ok(operation) => Stage::Open {
                operation,
                before: None,
            },
            Err(error) => Stage::Refused(error),
        }
    }

    fn attachment(&self, operation: OpId) -> Attachment {
        Attachment {
            operation,
            resource: self.resource.clone(),
            holder: self.holder.clone(),
        }
    }

    /// Resubmits an acquire that the leader dropped from a lock's queue. `answer` is the result of
    /// the dropped attempt. Returns `None` unless [`Resumable::resume`] allows a resubmission and
    /// the resubmission succeeds.
    fn resume(&self, answer: &Answer) -> Option<Submitted> {
        let resumable = self.resumable.as_ref()?;
        let now = self.writer.clock.since_boot();
        let waited = now.saturating_sub(resumable.since);
        let (resume, rest) = resumable.resume(answer, waited)?;
        let is_idempotent = resume.acquire.idempotency.is_some();
        let send_window = is_idempotent.then(|| IDEMPOTENT_SEND_WINDOW.saturating_sub(waited));
        let action = Action::Resume(Box::new(resume));
        let attachment = |id| Some(self.attachment(id));
        self.writer
            .submit(action, Admitted::default(), rest, send_window, attachment)
            .ok()
    }

    /// Makes [`decision`](Self::decision) return [`Outcome::Queued`] once, when the request joins
    /// the lock's queue. Until it is dropped, the request stays queued and can be granted.
    pub fn report_queued(&mut self) {
        self.reports_queued = true;
    }

    /// Waits until the lock is granted or refused. Cancel-safe; call it again only after `Queued`.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] after 5 s without a leader; [`NodeError::Unknown`] if there is no
    /// result 10 s after the request's wait timeout; [`NodeError::NotUpgraded`],
    /// [`NodeError::TooManyOperations`] or [`NodeError::Stopping`] if it could not be submitted.
    pub async fn decision(&mut self) -> Result<DetailedDecision, NodeError> {
        let answer = loop {
            let (operation, before) = match &mut self.stage {
                Stage::Open { operation, before } => (operation, before),
                Stage::Admitting(admitting) => {
                    let admitted = admitting.await;
                    self.stage = match admitted {
                        Ok((acquire, admitted)) => self.submit(acquire, admitted),
                        Err(error) => Stage::Refused(error),
                    };
                    continue;
                }
                Stage::Refused(error) => return Err(error.clone()),
                Stage::Granted(..) | Stage::Ended => return Err(NodeError::Unknown),
            };
            let writer = &self.writer;
            let id = operation.id;
            let queued = poll_fn(|cx| writer.lock().poll_queued(id.sequence, cx));
            let answer = tokio::select! {
                biased;
                answer = writer.answer(operation) => answer,
                log_index = queued, if self.reports_queued => {
                    self.reports_queued = false;
                    let outcome = Outcome::Queued;
                    return Ok(DetailedDecision { log_index, outcome, details: None });
                }
            };
            // An overdue acquire is cancelled. If it was queued, a late grant will be released.
            let left_queue = answer.is_none() && writer.cancel_acquire(id, &self.limit);
            let answer = answer.unwrap_or_else(|| operation.close(NodeError::Unknown));
            let had_no_effect = match &answer {
                Err(NodeError::Unknown) => left_queue,
                other => other.is_err(),
            };
            // A resume without effect keeps the earlier outcome of the wait. Its own error,
            // "nothing was done", would be false for the wait.
            if (had_no_effect || hides_unknown(&answer, before.as_ref()))
                && let Some(before) = before.take()
            {
                break before;
            }
            match self.resume(&answer) {
                Some(operation) => {
                    self.stage = Stage::Open {
                        operation,
                        before: Some(answer),
                    };
                }
                None => break answer,
            }
        };
        let stage = std::mem::replace(&mut self.stage, Stage::Ended);
        if let Ok(decision) = &answer
            && let Some(granted) = decision.outcome.granted()
            && let Stage::Open { operation, .. } = stage
        {
            // A retried request gets the grant of the original, which may have another uuid.
            self.holder = granted.holder.clone();
            self.stage = Stage::Granted(operation.id);
        }
        answer
    }

    /// Records that the response was written to the client's socket, so the grant is kept.
    pub fn delivered(mut self) {
        self.stage = Stage::Ended;
    }
}

impl Drop for Acquisition {
    fn drop(&mut self) {
        let id = match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Refused(_) | Stage::Admitting(_) | Stage::Ended => return,
            Stage::Open { mut operation, .. } => {
                self.writer.cancel_acquire(operation.id, &self.limit);
                let answer = operation.close(NodeError::Unknown);
                if !answer.is_ok_and(|decision| decision.outcome.granted().is_some()) {
                    return;
                }
                operation.id
            }
            Stage::Granted(id) => id,
        };
        // The lock was granted, and its client disconnected before it could read that. Without this
        // the lock would stay held until its lease expires.
        self.writer.abandon(self.attachment(id), &self.limit);
    }
}
