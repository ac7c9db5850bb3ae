//! Waits for the decision of one operation.

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::cluster_version::CLUSTER_VERSION_MIN;
use evermind_lock::command::{Action, Attachment, OpId};
use evermind_lock::outcome::Decision;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::lanes::{Gate, Permit};
use super::operations::{Answer, AnswerReceiver};
use crate::api::NodeError;
use crate::node::shared::leader_hint::LeaderHint;
use crate::node::state::NodeState;

pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Extra time to wait for a result after a request's own timeout for waiting on the lock. The
/// request then fails with "outcome unknown".
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);

impl Gate {
    /// Waits until the tenant's concurrency limit admits the operation. Dropping the future removes
    /// the operation from the queue of waiting operations.
    ///
    /// # Errors
    /// After [`LEADER_WAIT_MAX`]: [`NodeError::NoLeader`] if this node cannot serve requests,
    /// otherwise [`NodeError::TooManyOperations`].
    pub(crate) async fn enter(self, state: &NodeState) -> Result<Permit, NodeError> {
        let since = state.clock.since_boot();
        let permit = timeout(LEADER_WAIT_MAX, self.permit()).await;
        let mut permit = permit.map_err(|_| match state.leader() {
            LeaderHint::None | LeaderHint::NotServing { .. } => NodeError::no_leader(),
            LeaderHint::Local { .. } | LeaderHint::Remote { .. } => NodeError::TooManyOperations,
        })?;
        permit.waited = state.clock.since_boot().saturating_sub(since);
        Ok(permit)
    }
}

pub(crate) struct OperationHandle {
    state: Arc<NodeState>,
    id: OpId,
    answer: AnswerReceiver,
    leader_by: Instant,
    ends: Instant,
    /// True if the acquire was cancelled while queued. If it is granted anyway, it is released.
    left_queue: bool,
    /// The tenant's concurrency limit that applies to cancelling this operation, if it is an
    /// acquire. Cancelling submits a command that removes the acquire from the lock's queue.
    gate: Option<Gate>,
}

impl OperationHandle {
    /// Submits an operation that may wait for a lock for up to `window`. It is resent until it is
    /// applied, for at most `send_within`. For an acquire, `attachment` identifies its queue entry.
    /// All timeouts include the time spent waiting for `permit`.
    ///
    /// # Errors
    /// The errors of [`NodeState::require_cluster_version`], [`NodeError::TooManyOperations`] and
    /// [`NodeError::Stopping`].
    pub(crate) fn submit(
        state: &Arc<NodeState>,
        action: Action,
        permit: Permit,
        window: Duration,
        send_within: Option<Duration>,
        attachment: impl FnOnce(OpId) -> Option<Attachment>,
    ) -> Result<Self, NodeError> {
        evermind_lock::mutant!(TenthRefused, one in 10: return Err(NodeError::no_leader()));
        let needed = action.cluster_version();
        if needed > CLUSTER_VERSION_MIN {
            state.require_cluster_version(needed)?;
        }
        let now = Instant::now();
        let waited = permit.waited;
        let ends_after = window + UNKNOWN_AFTER;
        let send_within = send_within.map_or(ends_after, |within| ends_after.min(within));
        let expires = state.clock.since_boot() + send_within.saturating_sub(waited);
        let (caller, answer) = oneshot::channel();
        let id = state
            .writer
            .submit(action, permit, expires, caller, attachment)?;
        Ok(Self {
            state: Arc::clone(state),
            id,
            answer,
            leader_by: now + LEADER_WAIT_MAX.saturating_sub(waited),
            ends: now + ends_after.saturating_sub(waited),
            left_queue: false,
            gate: None,
        })
    }

    /// Applies the concurrency limit `gate` to the command that removes this acquire from a lock's
    /// queue or releases its undelivered grant. The limit is needed because thousands of acquires
    /// can be cancelled at once.
    pub(crate) fn leaving_through(mut self, gate: Gate) -> Self {
        self.gate = Some(gate);
        self
    }

    /// Submits an operation that has no lane and never waits for a lock, and returns its decision.
    pub(crate) async fn decide(state: &Arc<NodeState>, action: Action) -> Answer {
        let permit = Permit::default();
        Self::submit(state, action, permit, Duration::ZERO, None, |_| None)?
            .decision()
            .await
    }

    pub(crate) fn id(&self) -> OpId {
        self.id
    }

    pub(crate) fn state(&self) -> &Arc<NodeState> {
        &self.state
    }

    /// Waits for the result of the operation. Cancel-safe.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if the operation was not proposed within [`LEADER_WAIT_MAX`].
    /// [`NodeError::Unknown`] if there is still no result [`UNKNOWN_AFTER`] after the operation's
    /// maximum wait for the lock has elapsed.
    pub(crate) async fn decision(&mut self) -> Answer {
        if let Ok(answer) = timeout_at(self.leader_by, &mut self.answer).await {
            return answer.map_err(|_| NodeError::Unknown)?;
        }
        // One step under one lock: between a check and the cancellation, the proposer could send
        // it.
        let is_cancelled = self
            .state
            .writer
            .lock()
            .cancel_unless_proposed(self.id.sequence);
        if is_cancelled {
            self.answer.close();
            return self
                .answer
                .try_recv()
                .unwrap_or(Err(NodeError::no_leader()));
        }
        if let Ok(answer) = timeout_at(self.ends, &mut self.answer).await {
            return answer.map_err(|_| NodeError::Unknown)?;
        }
        self.cancel().unwrap_or(Err(NodeError::Unknown))
    }

    /// Cancels the operation and removes it from the lock's queue. Returns its result if that had
    /// just arrived.
    pub(crate) fn cancel(&mut self) -> Option<Answer> {
        let wait = self.state.writer.lock().cancel(self.id.sequence);
        self.left_queue = wait.is_some();
        evermind_lock::mutant!(DisconnectNotPropagated: let wait = None);
        if let Some(attachment) = wait {
            self.abandon(attachment);
        }
        // From here on a grant cannot be delivered, and its sender releases it.
        self.answer.close();
        self.answer.try_recv().ok()
    }

    /// Submits the command that removes this acquire from its queue or releases its grant, as soon
    /// as the tenant's concurrency limit allows.
    pub(crate) fn abandon(&self, attachment: Attachment) {
        let (operations, abandon) = (&self.state.writer, Action::Abandon(attachment));
        let Some(gate) = self.gate.clone().map(Gate::for_cancelling) else {
            return operations.submit_internal(abandon);
        };
        if let Some(permit) = gate.try_enter() {
            return operations.submit_admitted(abandon, permit);
        }
        // Without a runtime, the process is exiting.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let state = Arc::clone(&self.state);
        runtime.spawn(async move {
            // The command is needed even if the lane stays full.
            let permit = gate.enter(&state).await.unwrap_or_default();
            state.writer.submit_admitted(abandon, permit);
        });
    }

    /// Returns `true` if the operation certainly had no effect, given its result `answer`.
    pub(crate) fn had_no_effect(&self, answer: &Result<Decision, NodeError>) -> bool {
        match answer {
            Err(NodeError::Unknown) => self.left_queue,
            Err(_) => true,
            Ok(_) => false,
        }
    }
}
