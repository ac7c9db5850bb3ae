//! Answers operations when this node applies their entries, or installs a snapshot.

use evermind_lock::command::{Action, Attachment, KeySet, OpId};
use evermind_lock::names::{Key, Resource};
use evermind_lock::outcome::{Decision, Event, Granted, Outcome};
use evermind_lock::table::{AttachmentState, LockTable};
use evermind_storage::state_machine::Applied;

use super::Writer;
use crate::api::NodeError;
use crate::node::writes::operations::FollowUps;

impl Writer {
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
