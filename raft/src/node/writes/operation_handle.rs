//! Waits for the decision of one operation.

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{Action, Attachment, OpId};
use evermind_lock::level::LEVEL_MIN;
use evermind_lock::outcome::Decision;
use evermind_lock::table::LockTable;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::operations::{Answer, AnswerReceiver};
use crate::api::NodeError;
use crate::node::state::NodeState;

pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);

/// A request with no result this long after its wait timeout fails with "outcome unknown".
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct OperationHandle {
    state: Arc<NodeState>,
    id: OpId,
    answer: AnswerReceiver,
    leader_by: Instant,
    ends: Instant,
    /// True if the acquire was cancelled while queued. If it is granted anyway, it is released.
    left_queue: bool,
}

impl OperationHandle {
    /// Submits an operation that may wait for a lock for up to `window`. It is resent until it is
    /// applied, for at most `send_within`. For an acquire, `attachment` identifies its queue entry.
    ///
    /// # Errors
    /// [`NodeError::NotUpgraded`], [`NodeError::TooManyOperations`] and [`NodeError::Stopping`].
    pub(crate) fn submit(
        state: &Arc<NodeState>,
        action: Action,
        window: Duration,
        send_within: Option<Duration>,
        attachment: impl FnOnce(OpId) -> Option<Attachment>,
    ) -> Result<Self, NodeError> {
        evermind_lock::mutant!(TenthRefused, one in 10: return Err(NodeError::no_leader()));
        let needed = action.level();
        if needed > LEVEL_MIN && needed > state.table.read(LockTable::level) {
            return Err(NodeError::NotUpgraded);
        }
        let now = Instant::now();
        let ends_after = window + UNKNOWN_AFTER;
        let send_within = send_within.map_or(ends_after, |within| ends_after.min(within));
        let expires = state.clock.since_boot() + send_within;
        let (caller, answer) = oneshot::channel();
        let id = state
            .operations
            .submit(action, expires, caller, attachment)?;
        Ok(Self {
            state: Arc::clone(state),
            id,
            answer,
            leader_by: now + LEADER_WAIT_MAX,
            ends: now + ends_after,
            left_queue: false,
        })
    }

    /// Submits an operation that never waits for a lock, and returns its decision.
    pub(crate) async fn decide(state: &Arc<NodeState>, action: Action) -> Answer {
        Self::submit(state, action, Duration::ZERO, None, |_| None)?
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
            .operations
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
        let wait = self.state.operations.lock().cancel(self.id.sequence);
        self.left_queue = wait.is_some();
        evermind_lock::mutant!(DisconnectNotPropagated: let wait = None);
        if let Some(attachment) = wait {
            self.state
                .operations
                .submit_internal(Action::Abandon(attachment));
        }
        // From here on a grant cannot be delivered, and its sender releases it.
        self.answer.close();
        self.answer.try_recv().ok()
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
