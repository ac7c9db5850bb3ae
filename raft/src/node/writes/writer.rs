//! Submits operations to the proposer, and answers them when this node applies their entries.

#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_admission::Permit;
use evermind_lock::cluster_version::CLUSTER_VERSION_MIN;
use evermind_lock::command::{Action, Attachment, Command, KeySet, NodeId, OpId};
use evermind_lock::names::{Key, Resource};
use evermind_lock::outcome::{Decision, Event, Granted, Outcome};
use evermind_lock::table::{Acceptable, AttachmentState, LockTable};
use evermind_storage::state_machine::{Applied, StateMachineHandle};
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::operations::{Answer, AnswerReceiver, FollowUps, Operations};
use super::write_limits::{ConcurrencyLimit, Reservation};
use crate::api::NodeError;
use crate::log_throttle::PeerLogThrottle;
use crate::node::shared::LeaderHint;
use crate::node::time::cluster_clock::ClusterClock;

/// Maximum number of queued forwarded commands. Beyond it, the connection applies backpressure.
const FORWARDED_MAX: usize = 4_096;

/// A command that another node has sent to this node, as the leader, to be proposed.
#[derive(Clone)]
pub(crate) struct Forwarded {
    /// The term in which this node accepted the command. It is not proposed in a later term.
    pub(crate) term: u64,
    pub(crate) command: Command,
}

/// The entry to the write path, for the operations of clients and of this node.
pub(crate) struct Writer {
    node: NodeId,
    table: StateMachineHandle,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) leader: watch::Sender<LeaderHint>,
    /// True once this node has applied everything that was committed when it started.
    has_replayed: AtomicBool,
    /// Locked while the table is locked, so never read the table while holding this mutex.
    operations: Mutex<Operations>,
    unsent: mpsc::UnboundedSender<u64>,
    /// Tells the proposer to read [`Operations::held_until`] again.
    pub(super) held: Notify,
    forwarded: mpsc::Sender<Forwarded>,
    rejected: mpsc::UnboundedSender<Forwarded>,
    log_throttle: PeerLogThrottle,
}

/// The input queues of the task that proposes commands to Raft.
pub(crate) struct ProposerQueue {
    /// Sequence numbers of this node's new operations. Each sweep empties the channel, even while
    /// nothing can be proposed, so it has the numbers of 25 ms. The operations themselves are in
    /// [`Operations`], where a cancellation or a timeout removes them.
    pub(crate) unsent: mpsc::UnboundedReceiver<u64>,
    /// Up to [`FORWARDED_MAX`] commands. Their callers are at other nodes, so each is proposed.
    pub(crate) forwarded: mpsc::Receiver<Forwarded>,
    /// Commands forwarded by other nodes that Raft rejected, to be proposed again. The open
    /// operations of those nodes bound them, and the end of the term drops them. A leader whose
    /// proposals Raft keeps rejecting steps down.
    pub(crate) rejected: mpsc::UnboundedReceiver<Forwarded>,
}

impl Writer {
    pub(crate) fn new(
        node: NodeId,
        incarnation: u64,
        table: StateMachineHandle,
        clock: Arc<ClusterClock>,
        leader: watch::Sender<LeaderHint>,
    ) -> (Arc<Self>, ProposerQueue) {
        #[expect(clippy::disallowed_methods, reason = "see `ProposerQueue::unsent`")]
        let (unsent, unsent_queue) = mpsc::unbounded_channel();
        #[expect(clippy::disallowed_methods, reason = "see `ProposerQueue::rejected`")]
        let (rejected, rejected_queue) = mpsc::unbounded_channel();
        let (forwarded, forwarded_queue) = mpsc::channel(FORWARDED_MAX);
        let writer = Self {
            node,
            table,
            clock,
            leader,
            has_replayed: AtomicBool::new(false),
            operations: Mutex::new(Operations::new(node, incarnation)),
            unsent,
            held: Notify::new(),
            forwarded,
            rejected,
            log_throttle: PeerLogThrottle::default(),
        };
        let queue = ProposerQueue {
            unsent: unsent_queue,
            forwarded: forwarded_queue,
            rejected: rejected_queue,
        };
        (Arc::new(writer), queue)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Operations> {
        self.operations.lock()
    }

    pub(super) fn leader(&self) -> LeaderHint {
        *self.leader.borrow()
    }

    fn can_serve(&self) -> bool {
        matches!(
            self.leader(),
            LeaderHint::Local { .. } | LeaderHint::Remote { .. }
        )
    }

    /// Records that this node has finished replaying its log after startup.
    pub(crate) fn caught_up(&self) {
        self.has_replayed.store(true, Ordering::Release);
    }

    /// Checks that the cluster version is at least `needed`.
    ///
    /// # Errors
    /// [`NodeError::NotUpgraded`] if it is lower. While this node replays the log, the upgrade may
    /// be in a later entry, so the error is [`NodeError::NoLeader`], which clients retry.
    pub(crate) fn require_cluster_version(&self, needed: u8) -> Result<(), NodeError> {
        // If the replay finished between the two reads, an old version would look final. So the
        // flag is read before the table.
        let has_replayed = self.has_replayed.load(Ordering::Acquire);
        if self.table.read(LockTable::cluster_version) >= needed {
            Ok(())
        } else if has_replayed {
            Err(NodeError::NotUpgraded)
        } else {
            Err(NodeError::no_leader())
        }
    }

    /// Submits a command that no client waits for. It is resent until it is applied.
    fn submit_internal(&self, action: Action) {
        self.submit_with_permit(action, Permit::default());
    }

    /// Submits a command that no client waits for, and keeps `permit` until it is applied.
    fn submit_with_permit(&self, action: Action, permit: Permit) {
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

    /// Waits until the licence is below its concurrency limit. Dropping the future removes the
    /// operation from the queue of waiting operations.
    ///
    /// # Errors
    /// After 5 s: [`NodeError::NoLeader`] if this node cannot serve requests,
    /// otherwise [`NodeError::TooManyOperations`].
    pub(crate) async fn wait_for_permit(
        &self,
        limit: ConcurrencyLimit,
    ) -> Result<Reservation, NodeError> {
        let since = self.clock.since_boot();
        let permit = limit.permit().await.map_err(|_| {
            if self.can_serve() {
                NodeError::TooManyOperations
            } else {
                NodeError::no_leader()
            }
        })?;
        let waited = self.clock.since_boot().saturating_sub(since);
        Ok(Reservation { permit, waited })
    }

    /// Submits an operation that no licence's limit applies to, and returns its decision.
    pub(crate) async fn decide(&self, action: Action) -> Result<Decision, NodeError> {
        self.decide_reserved(action, Reservation::default()).await
    }

    /// Submits an operation that never waits for a lock, and returns its decision.
    pub(crate) async fn decide_reserved(
        &self,
        action: Action,
        reservation: Reservation,
    ) -> Result<Decision, NodeError> {
        let submitted = self.submit(action, reservation, Duration::ZERO, None, |_| None)?;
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
    /// All timeouts include the time spent waiting for a permit.
    ///
    /// # Errors
    /// The errors of [`Self::require_cluster_version`], [`NodeError::TooManyOperations`] and
    /// [`NodeError::Stopping`].
    pub(crate) fn submit(
        &self,
        action: Action,
        reservation: Reservation,
        window: Duration,
        send_window: Option<Duration>,
        attachment: impl FnOnce(OpId) -> Option<Attachment>,
    ) -> Result<Submitted, NodeError> {
        let submitted = self.open(
            action,
            reservation,
            window,
            send_window,
            |operations, id| {
                if let Some(attachment) = attachment(id) {
                    operations.attach(attachment);
                }
            },
        )?;
        self.propose(submitted.id);
        Ok(submitted)
    }

    /// Works like [`Self::submit`], but does not wake the proposer. Calls `opened` before any other
    /// task can see the operation.
    fn open(
        &self,
        action: Action,
        reservation: Reservation,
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
        let Reservation { permit, waited } = reservation;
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
        // If the check and the cancellation took the lock separately, the proposer could send the
        // operation between them.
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
        if let Some(reservation) = limit.try_acquire() {
            return self.submit_with_permit(abandon, reservation.permit);
        }
        // Without a runtime, the process is exiting.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let writer = Arc::clone(self);
        runtime.spawn(async move {
            let mut waiting = pin!(limit.wait());
            // A node that cannot serve gets no permits back, and the command is needed all the same.
            let permit = loop {
                match timeout(LEADER_WAIT_MAX, &mut waiting).await {
                    Ok(permit) => break permit,
                    Err(_) if writer.can_serve() => {}
                    Err(_) => break Permit::default(),
                }
            };
            writer.submit_with_permit(abandon, permit);
        });
    }

    /// Submits a release, to be proposed before every command that reaches this node later. Unless
    /// it has a waiter, it is held until such a command arrives, for at most [`HOLD_MAX`].
    ///
    /// # Errors
    /// See [`Self::submit`].
    pub(crate) fn accept(
        &self,
        release: Action,
        acceptable: Acceptable,
        reservation: Reservation,
    ) -> Result<Submitted, NodeError> {
        let held_until = Instant::now() + HOLD_MAX;
        let submitted = self.open(
            release,
            reservation,
            Duration::ZERO,
            None,
            |operations, id| {
                operations.accept(id.sequence, held_until);
            },
        )?;
        evermind_lock::mutant!(ReleaseHeldWithWaiter: let acceptable = Acceptable { has_waiter: false });
        evermind_lock::mutant!(ReleaseNeverHeld: self.propose(submitted.id));
        if acceptable.has_waiter {
            self.propose(submitted.id);
        } else {
            self.held.notify_one();
        }
        Ok(submitted)
    }

    /// Ends the hold of the accepted releases; `None` if none is open. The future resolves when they
    /// have finished, or with `None` after [`LEADER_WAIT_MAX`].
    pub(crate) fn flush_accepted(&self) -> Option<impl Future<Output = Option<()>>> {
        evermind_lock::mutant!(ReadSkipsAccepted: return None);
        let (newest, finished) = self.lock().after_accepted()?;
        self.propose(newest);
        Some(async { timeout(LEADER_WAIT_MAX, finished).await.ok()?.ok() })
    }

    /// Reads the details for each acquire of this node that `entry` grants or refuses.
    pub(crate) fn capture_details(&self, table: &LockTable, entry: &Applied, events: &[Event]) {
        let capture = |id: OpId, outcome: &Outcome| {
            if id.node == self.node
                && (outcome.granted().is_some() || matches!(outcome, Outcome::Refused(_)))
            {
                self.lock().capture_details(table, id, outcome);
            }
        };
        for event in events {
            if let Event::WaitEnded {
                operation, outcome, ..
            } = event
            {
                capture(*operation, outcome);
            }
        }
        if let Some(operation) = entry.operation {
            capture(operation, &entry.decision.outcome);
        }
    }

    /// Passes the decisions and events of applied entries to the operations that wait for them.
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
        for (attachment, key, pool) in unconfirmed {
            let ((state, member), is_allowed) = self.table.read(|table| {
                (
                    find(table, &attachment, pool.as_ref()),
                    table.check_key(key).is_ok(),
                )
            });
            let answer = match state {
                AttachmentState::Waiting => continue,
                AttachmentState::Detached => {
                    evermind_lock::mutant!(NeverReattached: continue);
                    self.submit_internal(Action::Reattach(attachment));
                    continue;
                }
                AttachmentState::Holds(granted) if is_allowed => {
                    let outcome = Outcome::Granted(Granted {
                        member: member.cloned(),
                        ..granted
                    });
                    let id = attachment.operation;
                    self.table
                        .read(|table| self.lock().capture_details(table, id, &outcome));
                    Ok(Decision {
                        log_index: applied,
                        outcome,
                    })
                }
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

/// The time for which a release waits for another command, with which it can share a disk sync.
/// Without it, the same client's next acquire would wait for the release's sync, and then its own.
const HOLD_MAX: Duration = Duration::from_millis(2);

/// Returns the state of an acquire. For a pool, also returns the member that shows this state.
fn find<'a>(
    table: &LockTable,
    acquire: &Attachment,
    pool: Option<&'a KeySet>,
) -> (AttachmentState, Option<&'a Key>) {
    let state = |lock: &Resource| table.attachment(acquire.operation, lock, &acquire.holder);
    let Some(pool) = pool else {
        return (state(&acquire.resource), None);
    };
    pool.iter()
        .map(|key| (state(&acquire.resource.with_key(key)), Some(key)))
        .find(|(state, _)| *state != AttachmentState::Gone)
        .unwrap_or((AttachmentState::Gone, None))
}
