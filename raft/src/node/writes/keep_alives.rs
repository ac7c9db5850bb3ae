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

use super::write_limits::Permit;
use super::writer::Writer;
use crate::api::NodeError;
use crate::shares::{RESERVED_SLOTS, has_room};

/// Minimum interval between two batches of session keep-alives.
const BATCH_EVERY: Duration = Duration::from_millis(25);

/// The number of queued keep-alives that tenants share.
const SHARED_MAX: usize = 16 * KEEP_ALIVES_PER_ENTRY_MAX;
/// Maximum number of queued keep-alives, including the reserve for tenants that have none.
const QUEUED_MAX: usize = SHARED_MAX + RESERVED_SLOTS;

/// Batch size at which a node counts as busy. Equals about 300 keep-alives per second.
const BUSY_BATCH: usize = 8;

type Answer = Result<Decision, NodeError>;
type Request = ((KeyId, SessionId), (oneshot::Sender<Answer>, Permit));

/// The queue of the keep-alive batching task. Dropping it stops the task.
pub(crate) struct KeepAlives {
    queue: mpsc::Sender<Request>,
    is_busy: Arc<AtomicBool>,
}

impl KeepAlives {
    pub(crate) fn start(writer: Arc<Writer>) -> Self {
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
                tokio::spawn(decide(Arc::clone(&writer), std::mem::take(&mut batch)));
                sleep(BATCH_EVERY).await;
            }
        });
        Self { queue, is_busy }
    }

    /// Adds a session keep-alive to the next batch, and returns the result for that session. Holds
    /// `permit` until the batch has a result, even if the client disconnects. `own` is the number of
    /// other keep-alives that the tenant has in progress.
    pub(crate) async fn keep(
        &self,
        caller: KeyId,
        id: SessionId,
        permit: Permit,
        own: usize,
    ) -> Answer {
        let queued = QUEUED_MAX - self.queue.capacity();
        if !has_room(own, queued, SHARED_MAX, RESERVED_SLOTS) {
            return Err(NodeError::TooManyOperations);
        }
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

async fn decide(writer: Arc<Writer>, batch: Vec<Request>) {
    let (sessions, callers): (_, Vec<_>) = batch.into_iter().unzip();
    let answer = writer.decide(Action::KeepSessions(sessions)).await;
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

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use evermind_lock::command::{SessionCommand, SessionStep};
    use evermind_lock::names::IdentityId;
    use futures_util::FutureExt as _;

    use super::*;
    use crate::node::writes::write_limits::Lanes;

    #[test]
    fn a_hundred_greedy_tenants_leave_keep_alives_to_a_newcomer() {
        let (queue, requests) = mpsc::channel(QUEUED_MAX);
        let keep_alives = KeepAlives {
            queue,
            is_busy: Arc::default(),
        };
        let (lanes, caller, id) = (Lanes::new(1), KeyId(1), SessionId([1; 16]));
        let step = SessionStep::KeepAlive;
        let action = Action::Session(Box::new(SessionCommand { caller, id, step }));
        let is_queued = |tenant: usize| {
            let identity = IdentityId::new(&tenant.to_string()).unwrap();
            let permit = lanes.for_action(&identity, &action).try_enter();
            permit.is_some_and(|permit| {
                let own = lanes.other_keep_alives(&permit);
                let answer = keep_alives.keep(caller, id, permit, own);
                answer.now_or_never().is_none()
            })
        };
        for tenant in 0..100 {
            while is_queued(tenant) {}
        }
        assert!(requests.len() > SHARED_MAX);
        assert!(is_queued(100));
    }
}
