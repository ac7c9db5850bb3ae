//! Submits operations to the proposer, and answers them when this node applies their entries.

use std::time::Duration;

use evermind_lock::command::{Action, Attachment, Command, NodeId, OpId};
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::AttachmentState;
use evermind_storage::state_machine::{Applied, StateMachineHandle};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};

use super::lanes::Permit;
use super::operations::{Answer, FollowUps, Operations};
use crate::api::NodeError;
use crate::log_throttle::PeerLogThrottle;

/// Maximum number of queued forwarded commands. Beyond it, the connection applies backpressure.
const FORWARDED_MAX: usize = 4_096;

#[derive(Clone)]
pub(crate) struct Forwarded {
    /// The term in which this node accepted the command. It is not proposed in a later term.
    pub(crate) term: u64,
    pub(crate) command: Command,
}

pub(crate) struct Writer {
    node: NodeId,
    table: StateMachineHandle,
    operations: Mutex<Operations>,
    unsent: mpsc::UnboundedSender<u64>,
    forwarded: mpsc::Sender<Forwarded>,
    rejected: mpsc::UnboundedSender<Forwarded>,
    log_throttle: PeerLogThrottle,
}

/// The input queues of the task that proposes commands to Raft. The channels `unsent` and
/// `rejected` have no size limit of their own. They stay small because the numbers of pending
/// operations and of forwarded commands are limited.
pub(crate) struct ProposerQueue {
    /// Sequence numbers of this node's new operations.
    pub(crate) unsent: mpsc::UnboundedReceiver<u64>,
    pub(crate) forwarded: mpsc::Receiver<Forwarded>,
    /// Commands forwarded by other nodes that Raft rejected, to be proposed again.
    pub(crate) rejected: mpsc::UnboundedReceiver<Forwarded>,
}

impl Writer {
    pub(crate) fn new(
        node: NodeId,
        incarnation: u64,
        table: StateMachineHandle,
    ) -> (Self, ProposerQueue) {
        let (unsent, unsent_queue) = mpsc::unbounded_channel();
        let (rejected, rejected_queue) = mpsc::unbounded_channel();
        let (forwarded, forwarded_queue) = mpsc::channel(FORWARDED_MAX);
        let tracker = Self {
            node,
            table,
            operations: Mutex::new(Operations::new(node, incarnation)),
            unsent,
            forwarded,
            rejected,
            log_throttle: PeerLogThrottle::default(),
        };
        let queue = ProposerQueue {
            unsent: unsent_queue,
            forwarded: forwarded_queue,
            rejected: rejected_queue,
        };
        (tracker, queue)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Operations> {
        self.operations.lock()
    }

    /// Submits an operation, which is resent until `expires` (time since boot). `caller` receives
    /// the result. For an acquire, `attachment` identifies its entry in the lock's queue.
    ///
    /// # Errors
    /// See [`Operations::open`].
    pub(crate) fn submit(
        &self,
        action: Action,
        permit: Permit,
        expires: Duration,
        caller: oneshot::Sender<Answer>,
        attachment: impl FnOnce(OpId) -> Option<Attachment>,
    ) -> Result<OpId, NodeError> {
        let mut operations = self.lock();
        let id = operations.open(action, expires, caller)?;
        operations.hold(id.sequence, permit);
        if let Some(attachment) = attachment(id) {
            operations.attach(attachment);
        }
        drop(operations);
        self.propose(id);
        Ok(id)
    }

    /// Submits a command that no client waits for. It is resent until it is applied.
    pub(crate) fn submit_internal(&self, action: Action) {
        self.submit_admitted(action, Permit::default());
    }

    /// Submits a command that no client waits for, and keeps `permit` until it is applied.
    pub(crate) fn submit_admitted(&self, action: Action, permit: Permit) {
        let mut operations = self.lock();
        if operations.is_stopped() {
            drop(operations);
            if self.log_throttle.allow(self.node, "stopped") {
                tracing::warn!(
                    "this node is stopping and cannot report a client disconnect: the client's wait will \
                     time out, or its lock will be held until the lease expires"
                );
            }
            return;
        }
        let opened = operations.open_internal(action);
        if let Some(id) = opened {
            operations.hold(id.sequence, permit);
        }
        drop(operations);
        if let Some(id) = opened {
            self.propose(id);
        } else if self.log_throttle.allow(self.node, "full") {
            tracing::warn!(
                "too many open operations: cleanup after disconnected clients is delayed"
            );
        }
    }

    fn propose(&self, id: OpId) {
        // The proposer runs until the process exits.
        let _ = self.unsent.send(id.sequence);
    }

    /// Queues a command of another node for the next batch. Returns `false` if the proposer has
    /// stopped.
    pub(crate) async fn forward(&self, command: Forwarded) -> bool {
        self.forwarded.send(command).await.is_ok()
    }

    /// Requeues a forwarded command that Raft rejected. The leader must retry it, because the node
    /// that forwarded the command considers it accepted.
    pub(crate) fn retry_forwarded(&self, command: Forwarded) {
        let _ = self.rejected.send(command);
    }

    /// Submits an `Abandon` command for each acquire that was cancelled before its result was
    /// known, to release the lock or queue position that it may have obtained.
    pub(crate) fn abandon_cancelled(&self) {
        let cancelled = self.lock().take_cancelled();
        for attachment in cancelled {
            self.submit_internal(Action::Abandon(attachment));
        }
    }

    pub(crate) fn applied(&self, batch: &[Applied], events: &[(u64, Event)], applied: u64) {
        let mut follow_ups = FollowUps::default();
        let mut operations = self.lock();
        // In log order. Within one entry, notify the new holder before the client that released:
        // the other waiting clients depend on what the new holder does next.
        let mut events = events.iter().peekable();
        for entry in batch {
            while let Some((log_index, event)) =
                events.next_if(|(log_index, _)| *log_index <= entry.log_index)
            {
                operations.on_event(*log_index, event, &mut follow_ups);
            }
            if let Some(operation) = entry.operation {
                operations.decided(operation, &entry.decision, &mut follow_ups);
            }
        }
        for (log_index, event) in events {
            operations.on_event(*log_index, event, &mut follow_ups);
        }
        let has_unconfirmed = operations.has_unconfirmed();
        drop(operations);
        self.submit_follow_ups(follow_ups);
        if has_unconfirmed {
            self.resolve_unconfirmed(applied);
        }
    }

    fn submit_follow_ups(&self, follow_ups: FollowUps) {
        for attachment in follow_ups.abandon {
            self.submit_internal(Action::Abandon(attachment));
        }
        evermind_lock::mutant!(NeverReattached: return);
        for attachment in follow_ups.reattach {
            self.submit_internal(Action::Reattach(attachment));
        }
    }

    pub(crate) fn table_replaced(&self, applied: u64) {
        self.lock().mark_all_unconfirmed();
        self.resolve_unconfirmed(applied);
        self.abandon_cancelled();
    }

    /// Looks up queued acquires whose result this node may have missed (after a snapshot, for
    /// example) in the lock table, and responds to those that have finished.
    fn resolve_unconfirmed(&self, applied: u64) {
        let unconfirmed = self.lock().take_unconfirmed();
        for (attachment, key) in unconfirmed {
            let (state, is_allowed) = self.table.read(|table| {
                let state = table.attachment(
                    attachment.operation,
                    &attachment.resource,
                    &attachment.holder,
                );
                (state, table.check_key(key).is_ok())
            });
            let answer = match state {
                AttachmentState::Waiting => continue,
                AttachmentState::Detached => {
                    evermind_lock::mutant!(NeverReattached: continue);
                    self.submit_internal(Action::Reattach(attachment));
                    continue;
                }
                AttachmentState::Holds(granted) if is_allowed => Ok(Decision {
                    log_index: applied,
                    outcome: Outcome::Granted(granted),
                }),
                // The API key was revoked after the grant, so the client could not release it.
                AttachmentState::Holds(_) => {
                    self.submit_internal(Action::Abandon(attachment.clone()));
                    Err(NodeError::Unknown)
                }
                // The wait was dropped, or its grant was released or has expired. The acquisition
                // resumes if its idempotency key can tell which.
                AttachmentState::Gone => Err(NodeError::Unknown),
            };
            self.lock().resolve(attachment.operation.sequence, answer);
        }
    }
}
