//! Submits an operation for a caller, and waits for its decision.

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::cluster_version::CLUSTER_VERSION_MIN;
use evermind_lock::command::{Action, Attachment, OpId};
use evermind_lock::outcome::Decision;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Writer;
use crate::api::NodeError;
use crate::node::shared::LeaderHint;
use crate::node::writes::operations::{Answer, AnswerReceiver, Operations};
use crate::node::writes::write_limits::{Admitted, ConcurrencyLimit};

/// The longest wait of an operation for a leader. It outlasts a failover with the default
/// timing, so that an election delays requests and does not fail them.
pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Extra time to wait for a result after a request's own timeout for waiting on the lock. The
/// request then fails with "outcome unknown".
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);

/// The id of a submitted operation, with the channel and the deadlines for its answer.
pub(crate) struct Submitted {
    pub(crate) id: OpId,
    answer: AnswerReceiver,
    leader_by: Instant,
    ends: Instant,
}

impl Submitted {
    /// Stops waiting. Returns the answer if it had just arrived, and otherwise `error`. From here
    /// on a grant cannot be delivered, and its sender releases it.
    pub(crate) fn close(&mut self, error: NodeError) -> Answer {
        self.answer.close();
        self.answer.try_recv().unwrap_or(Err(error))
    }
}

impl Writer {
    /// Waits until the licence's concurrency limit admits the operation. Dropping the future removes
    /// the operation from the queue of waiting operations.
    ///
    /// # Errors
    /// After 5 s: [`NodeError::NoLeader`] if this node cannot serve requests,
    /// otherwise [`NodeError::TooManyOperations`].
    pub(crate) async fn admit(&self, limit: ConcurrencyLimit) -> Result<Admitted, NodeError> {
        let since = self.clock.since_boot();
        let permit = limit.permit().await.map_err(|_| match self.leader() {
            LeaderHint::None | LeaderHint::NotServing { .. } => NodeError::no_leader(),
            LeaderHint::Local { .. } | LeaderHint::Remote { .. } => NodeError::TooManyOperations,
        })?;
        let waited = self.clock.since_boot().saturating_sub(since);
        Ok(Admitted { permit, waited })
    }

    /// Submits an operation that no licence's limit applies to, and returns its decision.
    pub(crate) async fn decide(&self, action: Action) -> Result<Decision, NodeError> {
        self.decide_admitted(action, Admitted::default()).await
    }

    /// Submits an operation that never waits for a lock, and returns its decision.
    pub(crate) async fn decide_admitted(
        &self,
        action: Action,
        admitted: Admitted,
    ) -> Result<Decision, NodeError> {
        let submitted = self.submit(action, admitted, Duration::ZERO, None, |_| None)?;
        self.decision(submitted).await
    }

    /// Waits for the decision of an operation that never waits for a lock. Dropping the future does
    /// not cancel the operation.
    pub(crate) async fn decision(&self, mut submitted: Submitted) -> Result<Decision, NodeError> {
        let answer = self.answer(&mut submitted).await.unwrap_or_else(|| {
            self.lock().cancel(submitted.id.sequence);
            submitted.close(NodeError::Unknown)
        })?;
        Ok(Decision {
            log_index: answer.log_index,
            outcome: answer.outcome,
        })
    }

    /// Submits an operation that may wait for a lock for up to `window`. It is resent until it is
    /// applied, for at most `send_window`. For an acquire, `attachment` identifies its queue entry.
    /// All timeouts include the time spent waiting for admission.
    ///
    /// # Errors
    /// The errors of [`Self::require_cluster_version`], [`NodeError::TooManyOperations`] and
    /// [`NodeError::Stopping`].
    pub(crate) fn submit(
        &self,
        action: Action,
        admitted: Admitted,
        window: Duration,
        send_window: Option<Duration>,
        attachment: impl FnOnce(OpId) -> Option<Attachment>,
    ) -> Result<Submitted, NodeError> {
        let submitted = self.open(action, admitted, window, send_window, |operations, id| {
            if let Some(attachment) = attachment(id) {
                operations.attach(attachment);
            }
        })?;
        self.propose(submitted.id);
        Ok(submitted)
    }

    /// Works like [`Self::submit`], but does not wake the proposer. Calls `opened` before any other
    /// task can see the operation.
    pub(super) fn open(
        &self,
        action: Action,
        admitted: Admitted,
        window: Duration,
        send_window: Option<Duration>,
        opened: impl FnOnce(&mut Operations, OpId),
    ) -> Result<Submitted, NodeError> {
        evermind_lock::mutant!(TenthRefused, one in 10: return Err(NodeError::no_leader()));
        let needed = action.cluster_version();
        if needed > CLUSTER_VERSION_MIN {
            self.require_cluster_version(needed)?;
        }
        let now = Instant::now();
        let Admitted { permit, waited } = admitted;
        let ends_after = window + UNKNOWN_AFTER;
        let send_window = send_window.map_or(ends_after, |within| ends_after.min(within));
        let expires = self.clock.since_boot() + send_window.saturating_sub(waited);
        let (caller, answer) = oneshot::channel();
        let mut operations = self.lock();
        let id = operations.open(action, expires, caller)?;
        operations.hold(id.sequence, permit);
        opened(&mut operations, id);
        drop(operations);
        Ok(Submitted {
            id,
            answer,
            leader_by: now + LEADER_WAIT_MAX.saturating_sub(waited),
            ends: now + ends_after.saturating_sub(waited),
        })
    }

    /// Waits for the answer to an operation. Cancel-safe. Returns `None` if there is still no
    /// answer [`UNKNOWN_AFTER`] after the operation's maximum wait for the lock has elapsed. The
    /// caller must then cancel the operation.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if the operation was not proposed within [`LEADER_WAIT_MAX`].
    pub(crate) async fn answer(&self, submitted: &mut Submitted) -> Option<Answer> {
        if let Ok(answer) = timeout_at(submitted.leader_by, &mut submitted.answer).await {
            return Some(answer.unwrap_or(Err(NodeError::Unknown)));
        }
        // One step under one lock: between a check and the cancellation, the proposer could send
        // it.
        if self.lock().cancel_unless_proposed(submitted.id.sequence) {
            return Some(submitted.close(NodeError::no_leader()));
        }
        let answer = timeout_at(submitted.ends, &mut submitted.answer).await;
        Some(answer.ok()?.unwrap_or(Err(NodeError::Unknown)))
    }

    /// Cancels an acquire, and removes it from the lock's queue. Returns `true` if it was queued.
    /// If it is granted anyway, it is released.
    pub(crate) fn cancel_acquire(self: &Arc<Self>, id: OpId, limit: &ConcurrencyLimit) -> bool {
        let Some(attachment) = self.lock().cancel(id.sequence) else {
            return false;
        };
        evermind_lock::mutant!(DisconnectNotPropagated: return true);
        self.abandon(attachment, limit);
        true
    }

    /// Submits the command that removes an acquire from its queue or releases its grant, as soon as
    /// the licence's concurrency limit allows. The limit is needed because thousands of acquires can
    /// be cancelled at once.
    pub(crate) fn abandon(self: &Arc<Self>, attachment: Attachment, limit: &ConcurrencyLimit) {
        let abandon = Action::Abandon(attachment);
        let limit = limit.clone().for_cancelling();
        if let Some(admitted) = limit.try_enter() {
            return self.submit_admitted(abandon, admitted.permit);
        }
        // Without a runtime, the process is exiting.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let writer = Arc::clone(self);
        runtime.spawn(async move {
            // The command is needed even if the licence stays at its limit.
            let admitted = writer.admit(limit).await.unwrap_or_default();
            writer.submit_admitted(abandon, admitted.permit);
        });
    }
}
