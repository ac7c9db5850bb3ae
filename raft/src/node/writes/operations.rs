//! The operations of this node that have no answer yet. The parent module follows one of them.
//!
//! An operation is *open* until this node applies its first decision. An acquire that was queued
//! then becomes a [`Wait`], until a later entry ends it.
//!
//! Invariants:
//! - `answered_below` never exceeds the sequence number of an open operation. So no command of this
//!   node makes an open operation stale.
//! - An acquire that is cancelled before its first decision stays in `cancelled` until it can no
//!   longer take effect. If it does, its grant or its queue position is released.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use evermind_admission::Permit;
use evermind_lock::command::{
    Action, Attachment, Claim, Command, KeyId, KeySet, NodeId, OpId, Operation,
};
use evermind_lock::details::{AcquireDetails, DetailedDecision};
use evermind_lock::limits::OPEN_OPERATIONS_MAX;
use evermind_lock::names::Resource;
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::LockTable;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::api::NodeError;
use crate::node::shared::LeaderHint;

/// Initial resend timeout, doubled each time that it expires. It recovers a command that the leader
/// has dropped. A new leader, a rejection or a broken connection triggers a resend immediately.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// Caps the backoff of resends, so that a lost operation is not delayed without bound.
const RESEND_AFTER_MAX: Duration = Duration::from_secs(8);
/// Maximum resend timeout while this node is lagging or receives no appends. In that state the node
/// cannot see that its commands were applied, so a short timeout would cause needless resends.
const RESEND_NOT_SERVING_AFTER_MAX: Duration = Duration::from_mins(1);

pub(crate) type Answer = Result<DetailedDecision, NodeError>;

pub(crate) type AnswerReceiver = oneshot::Receiver<Answer>;

struct OpenOperation {
    action: Action,
    /// The sequence number of this node's oldest pending operation when this one was submitted.
    answered_below: u64,
    /// The leader to which the operation was last sent, and when; `None` if it needs sending.
    sent: Option<(LeaderHint, Duration)>,
    attempts: u32,
    /// The current resend timeout.
    resend_after: Duration,
    /// True if an earlier attempt to send this operation may have added it to a node's Raft log.
    maybe_logged: bool,
    /// Deadline for sending the operation, as time since boot; `None` for internal commands.
    expires: Option<Duration>,
    caller: Option<oneshot::Sender<Answer>>,
    attachment: Option<Attachment>,
    /// The details for the answer, from the deciding entry until the end of its batch.
    details: Option<Box<AcquireDetails>>,
    permit: Permit,
    /// The task to wake when this acquire joins the queue of its lock.
    on_queued: Option<Waker>,
}

impl OpenOperation {
    fn maybe_proposed(&self) -> bool {
        self.sent.is_some() || self.maybe_logged
    }

    /// Returns the error for an operation that ends without a decision. If it may have been
    /// proposed, it may still take effect, so its outcome is unknown.
    fn undecided(&self, if_never_proposed: NodeError) -> NodeError {
        if self.maybe_proposed() {
            NodeError::Unknown
        } else {
            if_never_proposed
        }
    }
}

/// An acquire that waits in a lock's queue.
struct Wait {
    attachment: Attachment,
    key: KeyId,
    claim: Claim,
    /// The details for the answer, from the deciding entry until the end of its batch.
    details: Option<Box<AcquireDetails>>,
    /// The index of the log entry that queued the acquire.
    log_index: u64,
    caller: oneshot::Sender<Answer>,
    /// True if this node may have missed the result of this queued acquire, because it installed a
    /// snapshot or because a resend of the acquire was deduplicated.
    is_unconfirmed: bool,
}

/// This node's pending operations. All times are monotonic times since boot.
pub(crate) struct Operations {
    node: NodeId,
    incarnation: u64,
    /// The sequence number of the oldest pending operation; all earlier ones have finished.
    answered_below: u64,
    /// The value of `answered_below` at the last sweep, and the time since which it has that value.
    progress: (u64, Duration),
    /// Pending operations: `open[i]` has sequence number `answered_below + i`; `None` if finished.
    open: VecDeque<Option<OpenOperation>>,
    /// The number of operations in `open` that have not finished.
    pending: usize,
    /// Internal commands waiting for room in `open`. The queue stays bounded because client
    /// requests, which give rise to these commands, are rejected while it is long.
    internal: VecDeque<Action>,
    window: CongestionWindow,
    waits: HashMap<u64, Wait>,
    cancelled: BTreeMap<u64, Attachment>,
    /// The permit and the last send of each operation that was cancelled after it was sent. The permit
    /// is held while the operation may be on its way. Otherwise a client could bypass its limit on
    /// operations in flight by disconnecting.
    cancelled_permits: BTreeMap<u64, (Permit, (LeaderHint, Duration))>,
    /// An upper bound on the number of `waits` with `is_unconfirmed` set.
    unconfirmed: usize,
    accepted: Accepted,
    is_stopped: bool,
}

impl Operations {
    pub(crate) fn new(node: NodeId, incarnation: u64) -> Self {
        Self {
            node,
            incarnation,
            answered_below: 1,
            open: VecDeque::new(),
            progress: (1, Duration::ZERO),
            pending: 0,
            internal: VecDeque::new(),
            window: CongestionWindow::OPEN,
            waits: HashMap::new(),
            cancelled: BTreeMap::new(),
            cancelled_permits: BTreeMap::new(),
            unconfirmed: 0,
            accepted: Accepted::default(),
            is_stopped: false,
        }
    }

    /// Registers a pending operation for `caller`, to be sent until `expires`.
    ///
    /// # Errors
    /// [`NodeError::TooManyOperations`] if [`OPEN_OPERATIONS_MAX`] are pending,
    /// [`NodeError::Stopping`] after [`stop`](Self::stop).
    pub(crate) fn open(
        &mut self,
        action: Action,
        expires: Duration,
        caller: oneshot::Sender<Answer>,
    ) -> Result<OpId, NodeError> {
        let all = self.pending + self.waits.len() + self.internal.len();
        if self.is_stopped {
            Err(NodeError::Stopping)
        } else if all as u64 >= OPEN_OPERATIONS_MAX {
            Err(NodeError::TooManyOperations)
        } else {
            self.make_room();
            Ok(self.push(action, Some(expires), Some(caller)))
        }
    }

    /// Gives up the oldest operations until another sequence number is usable. The state machine
    /// accepts only [`OPEN_OPERATIONS_MAX`] from the oldest pending one, so a single lost command would
    /// otherwise block all tenants. Fewer than that must be pending.
    fn make_room(&mut self) {
        while self.open.len() as u64 >= OPEN_OPERATIONS_MAX {
            let oldest = self.answered_below;
            if self.slot(oldest).is_some_and(|open| open.expires.is_some()) {
                self.expire(oldest);
            } else if let Some(internal) = self.take(oldest) {
                // Internal commands are idempotent, so they can be sent under a new id.
                self.open_internal(internal.action);
            }
        }
    }

    /// Registers a command that has no client. Returns `None` if it must wait for capacity.
    pub(crate) fn open_internal(&mut self, action: Action) -> Option<OpId> {
        self.internal.push_back(action);
        self.open_next_internal()
    }

    /// Moves queued internal commands to the pending operations while there is capacity. Returns
    /// the id of the last one moved.
    fn open_next_internal(&mut self) -> Option<OpId> {
        let mut last = None;
        while OPEN_OPERATIONS_MAX > self.open.len() as u64
            && let Some(action) = self.internal.pop_front()
        {
            last = Some(self.push(action, None, None));
        }
        last
    }

    fn push(
        &mut self,
        action: Action,
        expires: Option<Duration>,
        caller: Option<oneshot::Sender<Answer>>,
    ) -> OpId {
        let id = self.id(self.answered_below + self.open.len() as u64);
        self.pending += 1;
        self.open.push_back(Some(OpenOperation {
            action,
            answered_below: self.answered_below,
            sent: None,
            attempts: 0,
            resend_after: RESEND_AFTER,
            maybe_logged: false,
            expires,
            caller,
            attachment: None,
            details: None,
            permit: Permit::default(),
            on_queued: None,
        }));
        id
    }

    pub(crate) fn attach(&mut self, attachment: Attachment) {
        let sequence = attachment.operation.sequence;
        if let Some(open) = self.slot(sequence) {
            open.attachment = Some(attachment);
        }
    }

    /// Keeps `permit`, the operation's share of its licence's concurrency limit, until the state
    /// machine first returns a result for the operation. For an acquire, being queued counts as a
    /// result.
    pub(crate) fn hold(&mut self, sequence: u64, permit: Permit) {
        if let Some(open) = self.slot(sequence) {
            open.permit = permit;
        }
    }

    /// Marks the newest operation as an accepted release, which must be proposed by `held_until`.
    pub(crate) fn accept(&mut self, sequence: u64, held_until: Instant) {
        self.accepted.newest = sequence;
        self.accepted.held_until.get_or_insert(held_until);
    }

    /// Returns the time by which [`Self::take_accepted`] must be called, if releases are held.
    pub(crate) fn held_until(&self) -> Option<Instant> {
        self.accepted.held_until
    }

    /// Ends the hold. Returns, in order, the unsent operations up to the newest accepted release,
    /// including those that Raft has rejected.
    pub(crate) fn take_accepted(&mut self) -> impl Iterator<Item = u64> {
        self.accepted.held_until = None;
        (self.answered_below..=self.accepted.newest)
            .zip(&self.open)
            .filter(|(_, slot)| slot.as_ref().is_some_and(|open| open.sent.is_none()))
            .map(|(sequence, _)| sequence)
    }

    /// If an accepted release may be open, returns the newest one, and a channel that gets a message
    /// once it and all before it have finished.
    pub(crate) fn after_accepted(&mut self) -> Option<(OpId, oneshot::Receiver<()>)> {
        let newest = self.accepted.newest;
        (newest >= self.answered_below).then(|| (self.id(newest), self.accepted.subscribe()))
    }

    /// Resolves when an acquire waits in the queue of its lock, with the index of the log entry
    /// that queued it. Never resolves for an operation that has finished.
    pub(crate) fn poll_queued(&mut self, sequence: u64, cx: &Context<'_>) -> Poll<u64> {
        if let Some(open) = self.slot(sequence) {
            open.on_queued = Some(cx.waker().clone());
            return Poll::Pending;
        }
        self.waits
            .get(&sequence)
            .map_or(Poll::Pending, |wait| Poll::Ready(wait.log_index))
    }

    /// Returns the command for an operation, and marks the operation as sent to `leader`. Returns
    /// `None` if the operation has finished or expired, or if it comes from a client while this
    /// node is not serving clients. The caller must read `now` just before the call: an older value
    /// would omit any time for which the machine has since been suspended.
    pub(crate) fn send(
        &mut self,
        sequence: u64,
        leader: LeaderHint,
        now: Duration,
    ) -> Option<Command> {
        if self.slot(sequence)?.expires.is_some_and(|at| now >= at) {
            self.expire(sequence);
            return None;
        }
        evermind_lock::mutant!(DisconnectCancelsRelease: if sequence == self.accepted.newest && self.slot(sequence)?.caller.as_ref()?.is_closed() { self.take(sequence); return None; });
        let answered_below = self.answered_below;
        evermind_lock::mutant!(AllBelowAnswered: let answered_below = sequence);
        let id = self.id(sequence);
        let open = self.slot(sequence)?;
        // A node that is not serving would not learn the outcome, so it sends only its own
        // clean-up. Even a client's release fails without effect, and the client retries on another
        // node.
        let is_cleanup = matches!(open.action, Action::Abandon(_) | Action::DetachNode { .. });
        if matches!(leader, LeaderHint::NotServing { .. }) && !is_cleanup {
            return None;
        }
        open.sent = Some((leader, now));
        open.attempts += 1;
        Some(Command {
            operation: Some(Operation { id, answered_below }),
            action: open.action.clone(),
        })
    }

    pub(crate) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Returns `true` if [`due`](Self::due) may have work to do later.
    pub(crate) fn needs_sweep(&self) -> bool {
        self.has_open() || !self.cancelled_permits.is_empty()
    }

    /// Returns the sequence number of the newest operation; `None` if all have finished.
    pub(crate) fn newest_sequence(&self) -> Option<u64> {
        let position = self.open.iter().rposition(Option::is_some)?;
        Some(self.answered_below + position as u64)
    }

    /// Returns the sequence number of the oldest operation that is not an internal command.
    pub(crate) fn oldest_request_sequence(&self) -> Option<u64> {
        let is_request = |open: &OpenOperation| open.expires.is_some();
        let mut slots = self.open.iter();
        let position = slots.position(|slot| slot.as_ref().is_some_and(is_request))?;
        Some(self.answered_below + position as u64)
    }

    pub(crate) fn is_sent(&mut self, sequence: u64) -> bool {
        self.slot(sequence).is_some_and(|open| open.sent.is_some())
    }

    /// Records that the last send certainly did not reach a Raft log.
    pub(crate) fn attempt_rejected(&mut self, sequence: u64) {
        if let Some(open) = self.slot(sequence) {
            open.sent = None;
        }
    }

    /// Records that the last send got no reply, but may have reached a Raft log.
    pub(crate) fn attempt_lost(&mut self, sequence: u64) {
        if let Some(open) = self.slot(sequence) {
            open.sent = None;
            open.maybe_logged = true;
        }
    }

    /// Returns, in sequence order, the operations that are unsent, were sent to another leader, or
    /// have reached their resend timeout. Removes expired operations.
    pub(crate) fn due(&mut self, leader: LeaderHint, now: Duration) -> Vec<u64> {
        // Under overload, a commit takes seconds. A shorter timeout would then free the permits faster
        // than the log takes their operations.
        self.cancelled_permits.retain(|_, (_, (to, at))| {
            (leader == *to || leader == LeaderHint::None) && now < *at + RESEND_AFTER_MAX
        });
        let window_end = self.window_end(now);
        let base = self.answered_below;
        // While earlier operations finish, the later ones are probably only queued, and copies
        // would congest a slow link further. TCP restarts its timer likewise (RFC 6298, section
        // 5.3).
        if self.progress.0 != base {
            self.progress = (base, now);
        }
        let progress_at = self.progress.1;
        let resend_max = match leader {
            LeaderHint::NotServing { .. } => RESEND_NOT_SERVING_AFTER_MAX,
            _ => RESEND_AFTER_MAX,
        };
        let mut due = Vec::new();
        let mut expired = Vec::new();
        for (slot, sequence) in self.open.iter_mut().zip(base..) {
            let Some(open) = slot else { continue };
            if open.expires.is_some_and(|expires| now >= expires) {
                expired.push(sequence);
                continue;
            }
            match open.sent {
                _ if open.expires.is_none() && open.attempts > 0 && sequence >= window_end => {}
                None => due.push(sequence),
                // A new leader may lack it. Sending it twice is safe, as it takes effect once.
                Some((to, _)) if to != leader => {
                    open.maybe_logged = true;
                    due.push(sequence);
                }
                Some((_, at)) => {
                    let timeout = open.resend_after.min(resend_max);
                    if now >= at.max(progress_at) + timeout {
                        open.resend_after = 2 * timeout;
                        open.maybe_logged = true;
                        due.push(sequence);
                    }
                }
            }
        }
        for sequence in expired {
            self.expire(sequence);
        }
        due
    }

    /// Returns the sequence number of the first internal command outside the congestion window.
    fn window_end(&mut self, now: Duration) -> u64 {
        let mut internal = (self.answered_below..)
            .zip(&self.open)
            .filter(|(_, slot)| slot.as_ref().is_some_and(|open| open.expires.is_none()))
            .map(|(sequence, _)| sequence)
            .peekable();
        if internal.peek().is_some() {
            internal.nth(self.window.size_at(now)).unwrap_or(u64::MAX)
        } else {
            self.window = CongestionWindow::OPEN;
            u64::MAX
        }
    }

    fn expire(&mut self, sequence: u64) {
        if let Some(open) = self.slot(sequence)
            && let Some(caller) = open.caller.take()
        {
            let _ = caller.send(Err(open.undecided(NodeError::no_leader())));
        }
        self.cancel(sequence);
    }

    /// Cancels an operation unless it may have reached a Raft log. Returns `true` if cancelled.
    pub(crate) fn cancel_unless_proposed(&mut self, sequence: u64) -> bool {
        // The caller will tell the client that nothing was done. If any attempt may have reached a
        // leader, that could be false, so the operation stays open.
        let never_proposed = self
            .slot(sequence)
            .is_some_and(|open| !open.maybe_proposed());
        never_proposed && self.take(sequence).is_some()
    }

    /// Cancels an operation whose client has disconnected. If it was queued for a lock, returns its
    /// queue entry, which the caller must remove by submitting `Action::Abandon`.
    pub(crate) fn cancel(&mut self, sequence: u64) -> Option<Attachment> {
        if let Some(wait) = self.waits.remove(&sequence) {
            return Some(wait.attachment);
        }
        let open = self.take(sequence)?;
        // It may still be granted. Keep what is needed to release that grant.
        let maybe_proposed = open.maybe_proposed();
        if let Some(attachment) = open.attachment.filter(|_| maybe_proposed) {
            self.cancelled.insert(sequence, attachment);
        }
        if let Some(sent) = open.sent {
            self.cancelled_permits.insert(sequence, (open.permit, sent));
        }
        None
    }

    /// Removes and returns the acquires that were cancelled before their result was known. Each may
    /// have obtained a lock or a queue position.
    pub(crate) fn take_cancelled(&mut self) -> Vec<Attachment> {
        std::mem::take(&mut self.cancelled).into_values().collect()
    }

    /// Fails every pending operation, and rejects new operations from now on.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
        self.internal.clear();
        for mut open in self.open.drain(..).flatten() {
            if let Some(caller) = open.caller.take() {
                let _ = caller.send(Err(open.undecided(NodeError::Stopping)));
            }
        }
        for (_, wait) in self.waits.drain() {
            let _ = wait.caller.send(Err(NodeError::Unknown));
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    fn id(&self, sequence: u64) -> OpId {
        OpId {
            node: self.node,
            incarnation: self.incarnation,
            sequence,
        }
    }

    fn slot(&mut self, sequence: u64) -> Option<&mut OpenOperation> {
        let at = usize::try_from(sequence.checked_sub(self.answered_below)?).ok()?;
        self.open.get_mut(at)?.as_mut()
    }

    /// Removes a pending operation, and advances `answered_below` past the finished operations.
    fn take(&mut self, sequence: u64) -> Option<OpenOperation> {
        let at = usize::try_from(sequence.checked_sub(self.answered_below)?).ok()?;
        let open = self.open.get_mut(at)?.take();
        self.pending -= usize::from(open.is_some());
        if open.as_ref().is_some_and(|open| open.expires.is_none()) {
            self.window.command_finished();
        }
        while let Some(None) = self.open.front() {
            self.open.pop_front();
            self.answered_below += 1;
        }
        self.accepted.finished_below(self.answered_below);
        // The proposer finds the newly opened ones at its next sweep.
        self.open_next_internal();
        open
    }

    fn is_own(&self, operation: OpId) -> bool {
        operation.node == self.node && operation.incarnation == self.incarnation
    }

    /// Keeps the details of `outcome` for the answer, if `operation` is an unanswered acquire.
    pub(crate) fn capture_details(
        &mut self,
        table: &LockTable,
        operation: OpId,
        outcome: &Outcome,
    ) {
        if !self.is_own(operation) {
            return;
        }
        // The first outcome is the answer, so a duplicate later in the batch changes nothing.
        if let Some(open) = self.slot(operation.sequence) {
            if open.details.is_none()
                && let Some(attachment) = &open.attachment
                && let Some(acquire) = open.action.as_acquire()
            {
                open.details = table.acquire_details(&attachment.resource, &acquire.claim, outcome);
            }
        } else if let Some(wait) = self.waits.get_mut(&operation.sequence)
            && wait.details.is_none()
        {
            wait.details = table.acquire_details(&wait.attachment.resource, &wait.claim, outcome);
        }
    }

    /// Handles the state machine's decision about `operation`. Ignores the operations of other
    /// nodes.
    pub(crate) fn decided(
        &mut self,
        operation: OpId,
        decision: &Decision,
        follow_ups: &mut FollowUps,
    ) {
        if !self.is_own(operation) {
            return;
        }
        let sequence = operation.sequence;
        self.cancelled_permits.remove(&sequence);
        // 1. The client disconnected before this decision: release what the acquire got.
        if let Some(attachment) = self.cancelled.remove(&sequence) {
            if decision.outcome.granted().is_some() || decision.outcome == Outcome::Queued {
                follow_ups.abandon.push(attachment);
            }
            return;
        }
        // 2. The first decision answers the operation. Later attempts get the same one.
        let Some(open) = self.take(sequence) else {
            return;
        };
        // This entry reported everything below `answered_below` as answered. Nothing below it can
        // take effect any more.
        self.cancelled = self.cancelled.split_off(&open.answered_below);
        self.cancelled_permits = self.cancelled_permits.split_off(&open.answered_below);
        let Some(caller) = open.caller else { return };
        // 3. A queued acquire keeps its caller until an event ends the wait.
        if decision.outcome == Outcome::Queued
            && let (Some(attachment), Some(acquire)) = (&open.attachment, open.action.as_acquire())
        {
            let attachment = attachment.clone();
            if caller.is_closed() {
                follow_ups.abandon.push(attachment);
                return;
            }
            let is_unconfirmed = open.attempts > 1;
            self.unconfirmed += usize::from(is_unconfirmed);
            let wait = Wait {
                attachment,
                key: acquire.caller,
                claim: acquire.claim.clone(),
                // A later entry of this batch may have ended the wait.
                details: open.details,
                log_index: decision.log_index,
                caller,
                is_unconfirmed,
            };
            self.waits.insert(sequence, wait);
            if let Some(task) = open.on_queued {
                task.wake();
            }
            return;
        }
        // 4. Answer the caller. If it has disconnected just now, release the lock.
        if let Err(Ok(decision)) = caller.send(Ok(decision.clone().with_details(open.details)))
            && decision.outcome.granted().is_some()
            && let Some(attachment) = open.attachment
        {
            follow_ups.abandon.push(attachment);
        }
    }

    pub(crate) fn on_event(&mut self, log_index: u64, event: &Event, follow_ups: &mut FollowUps) {
        match event {
            Event::WaitEnded {
                operation,
                resource,
                outcome,
            } => {
                let decision = Decision {
                    log_index,
                    outcome: outcome.clone(),
                };
                self.wait_ended(*operation, resource, decision, follow_ups);
            }
            Event::Detached { operation } => self.detached(*operation, follow_ups),
        }
    }

    fn wait_ended(
        &mut self,
        operation: OpId,
        resource: &Resource,
        decision: Decision,
        follow_ups: &mut FollowUps,
    ) {
        if !self.is_own(operation) {
            return;
        }
        let sequence = operation.sequence;
        let caller = match self.waits.remove(&sequence) {
            Some(wait) => Some((wait.caller, wait.details)),
            // If the entry that queued the acquire was part of a snapshot, this node never applied
            // it, and the operation is still open. The end of the wait answers it.
            None => self
                .take(sequence)
                .and_then(|open| Some((open.caller?, open.details))),
        };
        let holder = decision
            .outcome
            .granted()
            .map(|granted| granted.holder.clone());
        evermind_lock::mutant!(GrantNotReported, one in 8: if holder.is_some() { std::mem::forget(caller); return; });
        let is_answered = caller.is_some_and(|(caller, details)| {
            caller.send(Ok(decision.with_details(details))).is_ok()
        });
        // The client has disconnected, and the cluster does not know it yet.
        if let (false, Some(holder)) = (is_answered, holder) {
            follow_ups.abandon.push(Attachment {
                operation,
                resource: resource.clone(),
                holder,
            });
        }
    }

    /// Handles a queued acquire that the leader marked as disconnected because this node seemed
    /// dead: schedules a command that marks it as connected again.
    pub(crate) fn detached(&mut self, operation: OpId, follow_ups: &mut FollowUps) {
        if self.is_own(operation)
            && let Some(wait) = self.waits.get(&operation.sequence)
        {
            follow_ups.reattach.push(wait.attachment.clone());
        }
    }

    /// Marks all pending operations for rechecking after this node installs a snapshot. The
    /// snapshot may include operations whose results this node never saw.
    pub(crate) fn mark_all_unconfirmed(&mut self) {
        for wait in self.waits.values_mut() {
            wait.is_unconfirmed = true;
        }
        self.unconfirmed = self.waits.len();
        for open in self.open.iter_mut().flatten() {
            open.attempts = open.attempts.max(2);
            open.sent = None;
            open.maybe_logged = true;
        }
    }

    pub(crate) fn has_unconfirmed(&self) -> bool {
        self.unconfirmed > 0
    }

    /// Returns the queued acquires whose result this node may have missed, with their API keys and
    /// pools, and clears their `is_unconfirmed` flags.
    pub(crate) fn take_unconfirmed(&mut self) -> Vec<(Attachment, KeyId, Option<KeySet>)> {
        self.unconfirmed = 0;
        let take = |wait: &mut Wait| {
            let is_unconfirmed = std::mem::take(&mut wait.is_unconfirmed);
            is_unconfirmed.then(|| {
                (
                    wait.attachment.clone(),
                    wait.key,
                    wait.claim.options.keys.pool().cloned(),
                )
            })
        };
        self.waits.values_mut().filter_map(take).collect()
    }

    /// Sends `answer` to the caller of a queued acquire, and stops tracking the acquire.
    pub(crate) fn resolve(&mut self, sequence: u64, answer: Result<Decision, NodeError>) {
        if let Some(wait) = self.waits.remove(&sequence) {
            let answer = answer.map(|decision| decision.with_details(wait.details));
            // If the caller has disconnected, its acquisition has abandoned the wait already.
            let _ = wait.caller.send(answer);
        }
    }
}

/// Commands to submit after a batch of entries was applied.
#[derive(Default)]
pub(crate) struct FollowUps {
    /// Grants to release and queued acquires to remove, because their clients have disconnected.
    pub(crate) abandon: Vec<Attachment>,
    /// Queued acquires that the leader marked as disconnected although their clients are connected.
    pub(crate) reattach: Vec<Attachment>,
}

/// The accepted releases among the open operations.
///
/// Operations from different threads can reach the proposer in any order, so a later command could
/// overtake an accepted release. Each batch therefore begins with all unsent operations up to the
/// newest accepted release, and a read waits until all of those have finished.
#[derive(Default)]
struct Accepted {
    /// The sequence number of the newest accepted release; 0 if there was none.
    newest: u64,
    /// The time at which the held releases are proposed, unless something else arrives first.
    held_until: Option<Instant>,
    /// The reads that wait, each with `newest` at its arrival. Each node has one read at a time.
    reads: VecDeque<(u64, oneshot::Sender<()>)>,
}

impl Accepted {
    /// Returns a channel that gets a message once the releases accepted so far have finished.
    fn subscribe(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.reads.retain(|(_, read)| !read.is_closed());
        self.reads.push_back((self.newest, sender));
        receiver
    }

    /// Wakes the reads that waited only for operations below `sequence`.
    fn finished_below(&mut self, sequence: u64) {
        while let Some((_, read)) = self.reads.pop_front_if(|(newest, _)| *newest < sequence) {
            let _ = read.send(());
        }
    }
}

/// The time without a finished command after which the congestion window shrinks to one command.
/// It outlasts a failover.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(3);

/// The number of the oldest internal commands that may be sent again.
///
/// Internal commands never expire, and an outage leaves one for each acquire that timed out. If all
/// of them were sent again to every new leader, they could fill a slow link, delay its heartbeats,
/// and so cause the next election. The window therefore follows TCP's slow start (RFC 5681, section
/// 3.1). Without it, the slow fault "overloaded link on the leader" had gaps of 8 to 13 s.
///
/// The first attempt of a command is never held back, so that no later command overtakes it.
#[derive(Debug)]
struct CongestionWindow {
    size: usize,
    /// The time of the first sweep since a command last finished.
    waiting_since: Option<Duration>,
}

impl CongestionWindow {
    const OPEN: Self = Self {
        size: usize::MAX,
        waiting_since: None,
    };

    /// Returns the size of the window at a sweep that finds pending commands.
    fn size_at(&mut self, now: Duration) -> usize {
        if now >= *self.waiting_since.get_or_insert(now) + WINDOW_TIMEOUT {
            self.size = 1;
        }
        self.size
    }

    /// Grows the window by one, which doubles it in each round trip.
    fn command_finished(&mut self) {
        self.waiting_since = None;
        self.size = self.size.saturating_add(1);
    }
}
