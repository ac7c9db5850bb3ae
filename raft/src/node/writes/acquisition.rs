//! One client's acquire, from submission until the response is delivered.

mod resumption;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{Acquire, Action, Attachment, OpId};
use evermind_lock::description::Description;
use evermind_lock::names::{Holder, Resource};
use evermind_lock::outcome::{Decision, Outcome};
use openraft::base::BoxFuture;

use self::resumption::{Resumable, SEND_IDEMPOTENT_WITHIN, hides_unknown};
use super::lanes::{Gate, Permit};
use super::operation_handle::OperationHandle;
use super::operations::Answer;
use crate::api::NodeError;
use crate::node::state::NodeState;

/// The first cluster version that supports lock options and descriptions.
const DETAILED: u8 = 2;

/// An acquire request in progress. Dropping it before [`Acquisition::delivered`] is called removes
/// the request from the lock's queue, or releases the lock if it was already granted.
pub struct Acquisition {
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
    /// The identity (tenant) is at its limit of acquires in progress. The future waits for
    /// capacity, and then submits the request.
    Admitting(BoxFuture<'static, Result<OperationHandle, NodeError>>),
    Open {
        operation: OperationHandle,
        /// If the acquire was requeued, the result with which its previous attempt ended.
        before: Option<Answer>,
    },
    /// Granted, but not yet delivered to the client.
    Granted(OperationHandle),
    Ended,
}

impl Stage {
    fn submitted(submitted: Result<OperationHandle, NodeError>) -> Self {
        match submitted {
            Ok(operation) => Self::Open {
                operation,
                before: None,
            },
            Err(error) => Self::Refused(error),
        }
    }
}

impl Acquisition {
    /// Submits an acquire as soon as the tenant's concurrency limit (`gate`) allows. If the cluster
    /// version is below 2, the acquire's description is discarded, and an acquire with lock options
    /// is refused.
    pub(crate) fn start(
        state: &Arc<NodeState>,
        mut acquire: Acquire,
        resource: Resource,
        gate: Gate,
    ) -> Self {
        let mut refusal = None;
        if !acquire.claim.is_plain() {
            match state.require_cluster_version(DETAILED) {
                Err(NodeError::NotUpgraded) if !acquire.claim.has_options() => {
                    acquire.claim.description = Description::default();
                }
                checked => refusal = checked.err(),
            }
        }
        let since = state.clock.since_boot();
        let mut acquisition = Self {
            stage: Stage::Ended,
            reports_queued: false,
            resource,
            holder: acquire.holder.clone(),
            resumable: (acquire.window_ms > 0).then(|| Resumable {
                acquire: acquire.clone(),
                since,
            }),
        };
        let window = Duration::from_millis(acquire.window_ms);
        let is_idempotent = acquire.idempotency.is_some();
        let send_within = is_idempotent.then_some(SEND_IDEMPOTENT_WITHIN);
        if let Some(error) = refusal {
            acquisition.stage = Stage::Refused(error);
            return acquisition;
        }
        let (resource, holder) = (acquisition.resource.clone(), acquire.holder.clone());
        let submit = move |state: &Arc<NodeState>, permit, gate| {
            let attachment = |operation| {
                Some(Attachment {
                    operation,
                    resource,
                    holder,
                })
            };
            let action = Action::Acquire(acquire);
            OperationHandle::submit(state, action, permit, window, send_within, attachment)
                .map(|operation| operation.leaving_through(gate))
        };
        acquisition.stage = if let Some(permit) = gate.try_enter() {
            Stage::submitted(submit(state, permit, gate))
        } else {
            let state = Arc::clone(state);
            Stage::Admitting(Box::pin(async move {
                submit(&state, gate.clone().enter(&state).await?, gate)
            }))
        };
        acquisition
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
    fn resume(&self, state: &Arc<NodeState>, answer: &Answer) -> Option<OperationHandle> {
        let resumable = self.resumable.as_ref()?;
        let waited = state.clock.since_boot().saturating_sub(resumable.since);
        let (resume, rest) = resumable.resume(answer, waited)?;
        let is_idempotent = resume.acquire.idempotency.is_some();
        let send_within = is_idempotent.then(|| SEND_IDEMPOTENT_WITHIN.saturating_sub(waited));
        let action = Action::Resume(resume);
        let (permit, attachment) = (Permit::default(), |id| Some(self.attachment(id)));
        OperationHandle::submit(state, action, permit, rest, send_within, attachment).ok()
    }

    /// Makes [`decision`](Self::decision) also return when the request joins the lock's queue, with
    /// [`Outcome::Queued`]. Until it is dropped, the request stays queued and can be granted.
    pub fn report_queued(&mut self) {
        self.reports_queued = true;
    }

    /// Waits until the lock is granted or refused. Cancel-safe; do not call again after it returns.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] after 5 s without a leader; [`NodeError::Unknown`] if there is no
    /// result 10 s after the request's wait timeout; [`NodeError::NotUpgraded`],
    /// [`NodeError::TooManyOperations`] or [`NodeError::Stopping`] if it could not be submitted.
    pub async fn decision(&mut self) -> Result<Decision, NodeError> {
        let answer = loop {
            let (operation, before) = match &mut self.stage {
                Stage::Open { operation, before } => (operation, before),
                Stage::Admitting(submitting) => {
                    self.stage = Stage::submitted(submitting.await);
                    continue;
                }
                Stage::Refused(error) => return Err(error.clone()),
                Stage::Granted(..) | Stage::Ended => return Err(NodeError::Unknown),
            };
            let (state, sequence) = (Arc::clone(operation.state()), operation.id().sequence);
            let queued = poll_fn(|cx| state.writer.lock().poll_queued(sequence, cx));
            let answer = tokio::select! {
                biased;
                answer = operation.decision() => answer,
                log_index = queued, if self.reports_queued => {
                    let outcome = Outcome::Queued;
                    return Ok(Decision { log_index, outcome });
                }
            };
            // A resume without effect keeps the earlier outcome of the wait. Its own error,
            // "nothing was done", would be false for the wait.
            if (operation.had_no_effect(&answer) || hides_unknown(&answer, before.as_ref()))
                && let Some(before) = before.take()
            {
                break before;
            }
            match self.resume(&state, &answer) {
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
        if let Ok(Decision {
            outcome: Outcome::Granted(granted),
            ..
        }) = &answer
            && let Stage::Open { operation, .. } = stage
        {
            // A retried request gets the grant of the original, which may have another uuid.
            self.holder = granted.holder.clone();
            self.stage = Stage::Granted(operation);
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
        let operation = match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Refused(_) | Stage::Admitting(_) | Stage::Ended => return,
            Stage::Open { mut operation, .. } => {
                let answer = operation.cancel();
                let is_granted = matches!(
                    answer,
                    Some(Ok(Decision {
                        outcome: Outcome::Granted(_),
                        ..
                    }))
                );
                if !is_granted {
                    return;
                }
                operation
            }
            Stage::Granted(operation) => operation,
        };
        // The lock was granted, and its client disconnected before it could read that. Without this
        // the lock would stay held until its lease expires.
        operation.abandon(self.attachment(operation.id()));
    }
}
