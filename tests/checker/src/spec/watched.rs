//! Generates the events for watchers.

use evermind_lock::claim::LockMode;
use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent, WaitEnd};
use evermind_lock::names::{Holder, Resource};

use super::Model;
use super::several::locks_of;
use crate::records::{SessionRecord, WaiterRecord};

impl Model {
    /// Emits an event for each of these locks.
    pub(super) fn tell(
        &mut self,
        locks: &[Resource],
        holder: &Holder,
        mode: LockMode,
        change: LockChange,
    ) {
        for lock in locks {
            let says = self.descriptions.get(&(lock.clone(), holder.clone()));
            let has_details = says.is_some() || mode != LockMode::Exclusive;
            let details = (says.cloned().unwrap_or_default(), mode);
            self.lock_events.push(LockEvent {
                resource: lock.clone(),
                change,
                at_ms: self.now_ms,
                details: has_details.then(|| Box::new(details)),
                // For statistics only.
                asked: AcquireParams::default(),
            });
        }
    }

    pub(super) fn tell_end(&mut self, session: SessionRecord) {
        let is_closed = session.closed_ms.is_some();
        self.lock_events.push(LockEvent {
            resource: Resource::of_identity(session.identity),
            change: LockChange::SessionEnded { is_closed },
            at_ms: self.now_ms,
            details: Some(Box::new((session.description, LockMode::Exclusive))),
            asked: AcquireParams::default(),
        });
    }

    /// Removes a waiter that does not get the lock.
    pub(super) fn give_up(
        &mut self,
        resource: &Resource,
        ticket: u64,
        why: WaitEnd,
    ) -> Option<WaiterRecord> {
        let waiter = self.leave(resource, ticket)?;
        let locks = locks_of(resource, &waiter.terms);
        let change = LockChange::WaitEnded(ticket, why);
        self.tell(&locks, &waiter.holder, waiter.terms.mode, change);
        Some(waiter)
    }
}
