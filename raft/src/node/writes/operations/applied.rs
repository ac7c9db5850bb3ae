//! Delivers results to waiting requests as their log entries are applied.

use evermind_lock::command::{Attachment, KeyId, KeySet, OpId};
use evermind_lock::names::Resource;
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::LockTable;

use super::{Operations, Wait};
use crate::api::NodeError;

/// Commands to submit after a batch of entries was applied.
#[derive(Default)]
pub(crate) struct FollowUps {
    /// Grants to release and queued acquires to remove, because their clients have disconnected.
    pub(crate) abandon: Vec<Attachment>,
    /// Queued acquires that the leader marked as disconnected although their clients are connected.
    pub(crate) reattach: Vec<Attachment>,
}

impl Operations {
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
        // 2. The first decision answers the operation. Later sendings get the same one.
        let Some(open) = self.take(sequence) else {
            return;
        };
        // This entry reported everything below `answered_below` as answered. Nothing below it can
        // take effect any more.
        self.cancelled = self.cancelled.split_off(&open.answered_below);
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
            let is_unconfirmed = open.sendings > 1;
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

    pub(crate) fn wait_ended(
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
            // The wait began in a snapshot, so its first decision was never reported. Its end
            // answers it.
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
            open.sendings = open.sendings.max(2);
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
