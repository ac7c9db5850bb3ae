//! Collects the keep-alives of sessions, so that many share one log entry.
//!
//! A client counts its session's time from when it sent the request, so a short delay is safe.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_lock::command::{Action, KeyId, SessionId};
use evermind_lock::limits::KEEP_ALIVES_PER_ENTRY_MAX;
use evermind_lock::outcome::{Decision, Outcome};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::lanes::Permit;
use super::operation_handle::OperationHandle;
use super::operations::Answer;
use crate::api::NodeError;
use crate::node::state::NodeState;

/// Minimum interval between two batches of session keep-alives.
const BATCH_EVERY: Duration = Duration::from_millis(25);

/// Maximum number of queued keep-alives. Further ones are rejected.
const QUEUED_MAX: usize = 16 * KEEP_ALIVES_PER_ENTRY_MAX;

/// Batch size at which a node counts as busy. Equals about 300 keep-alives per second.
const BUSY_BATCH: usize = 8;

type Request = ((KeyId, SessionId), (oneshot::Sender<Answer>, Permit));

/// The queue of the keep-alive batching task. Dropping it stops the task.
pub(crate) struct KeepAlives {
    queue: mpsc::Sender<Request>,
    is_busy: Arc<AtomicBool>,
}

impl KeepAlives {
    pub(crate) fn start(state: Arc<NodeState>) -> Self {
        let (queue, mut requests) = mpsc::channel(QUEUED_MAX);
        let is_busy = Arc::new(AtomicBool::new(false));
        let busy = Arc::clone(&is_busy);
        tokio::spawn(async move {
            let mut batch = Vec::new();
            while requests
                .recv_many(&mut batch, KEEP_ALIVES_PER_ENTRY_MAX)
                .await
                > 0
            {
                busy.store(batch.len() >= BUSY_BATCH, Ordering::Relaxed);
                // A lost batch must not delay the next one. Each finishes within 10 s.
                tokio::spawn(decide(Arc::clone(&state), std::mem::take(&mut batch)));
                sleep(BATCH_EVERY).await;
            }
        });
        Self { queue, is_busy }
    }

    /// Adds a session keep-alive to the next batch, and returns the result for that session. Holds
    /// `permit` until the batch has a result, even if the client disconnects.
    pub(crate) async fn keep(&self, caller: KeyId, id: SessionId, permit: Permit) -> Answer {
        let (sender, answer) = oneshot::channel();
        match self.queue.try_send(((caller, id), (sender, permit))) {
            Ok(()) => answer.await.unwrap_or(Err(NodeError::Unknown)),
            Err(TrySendError::Full(_)) => Err(NodeError::TooManyOperations),
            Err(TrySendError::Closed(_)) => Err(NodeError::Stopping),
        }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }
}

async fn decide(state: Arc<NodeState>, batch: Vec<Request>) {
    let (sessions, callers): (_, Vec<_>) = batch.into_iter().unzip();
    let answer = OperationHandle::decide(&state, Action::KeepSessions(sessions)).await;
    for (place, (caller, _permit)) in callers.into_iter().enumerate() {
        let _ = caller.send(match &answer {
            Ok(Decision {
                log_index,
                outcome: Outcome::SessionsKept(kept),
            }) => Ok(Decision {
                log_index: *log_index,
                outcome: match kept[place].clone() {
                    Ok(expires_in_ms) => Outcome::SessionOpen { expires_in_ms },
                    Err(refusal) => Outcome::Refused(refusal),
                },
            }),
            of_all => of_all.clone(),
        });
    }
}
