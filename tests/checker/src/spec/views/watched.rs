//! Generates the events for watchers.

use evermind_lock::claim::LockMode;
use evermind_lock::lock_event::{
    AcquireParams, EventDetails, Forced, JobOutcome, LockChange, LockEvent, SessionEnd, WaitEnd,
};
use evermind_lock::names::{Holder, Resource};

use crate::records::{HeldRecord, SessionRecord, WaiterRecord};
use crate::spec::Model;
use crate::spec::multi_key::{locks_of, queues_of};

impl Model {
    /// Emits an event about a holder or a waiter, for each lock of its claim.
    pub(in crate::spec) fn tell(
        &mut self,
        locks: &[Resource],
        holder: &Holder,
        mode: LockMode,
        change: LockChange,
    ) -> &mut [LockEvent] {
        let details = self.details(&locks[0], holder, mode);
        let first = self.lock_events.len();
        for lock in locks {
            self.tell_of(lock.clone(), change, details.clone());
        }
        &mut self.lock_events[first..]
    }

    /// Emits an event about an acquire, with the kind of its request.
    pub(in crate::spec) fn tell_request(
        &mut self,
        locks: &[Resource],
        waiter: &WaiterRecord,
        change: LockChange,
    ) {
        let request = waiter.attached.last().filter(|_| self.cluster_version >= 6);
        for event in self.tell(locks, &waiter.holder, waiter.terms.mode, change) {
            event.asked.is_pool = waiter.terms.pool.is_some();
            event.asked.since_ms = waiter.joined_ms;
            event.api_key = request.map(|request| request.caller);
        }
    }

    /// Emits the outcome of work whose lock stays closed.
    pub(in crate::spec) fn tell_outcome(
        &mut self,
        resource: &Resource,
        held: &HeldRecord,
        outcome: &JobOutcome,
    ) {
        let HeldRecord { grant, terms } = held;
        let held_ms = Some(self.now_ms - grant.origin.granted_ms);
        let change = LockChange::Finished(grant.token);
        for event in self.tell(
            &locks_of(resource, terms),
            &grant.holder,
            terms.mode,
            change,
        ) {
            (event.held_ms, event.outcome) = (held_ms, Some(outcome.clone()));
        }
    }

    /// Adds the caller and the reason to this entry's events of the forced release of a grant.
    pub(in crate::spec) fn tell_cause(&mut self, token: u64, forced: &Forced) {
        for event in &mut self.lock_events {
            if event.change == LockChange::ForceReleased(token) && event.forced().is_none() {
                let says = event.description().cloned().unwrap_or_default();
                let details = EventDetails::Forced(says, event.mode(), forced.clone());
                event.details = Some(Box::new(details));
            }
        }
    }

    /// The details in the events of a claim that is stored under `first`.
    pub(in crate::spec) fn details(
        &self,
        first: &Resource,
        holder: &Holder,
        mode: LockMode,
    ) -> Option<Box<EventDetails>> {
        let says = self.descriptions.get(&(first.clone(), holder.clone()));
        let has_details = says.is_some() || mode != LockMode::Exclusive;
        has_details.then(|| {
            Box::new(EventDetails::Client(
                says.cloned().unwrap_or_default(),
                mode,
            ))
        })
    }

    /// Emits one event.
    pub(in crate::spec) fn tell_of(
        &mut self,
        resource: Resource,
        change: LockChange,
        details: Option<Box<EventDetails>>,
    ) {
        self.lock_events.push(LockEvent {
            resource,
            change,
            at_ms: self.now_ms,
            held_ms: None,
            outcome: None,
            api_key: None,
            details,
            // For statistics only.
            asked: AcquireParams::default(),
        });
    }

    pub(in crate::spec) fn tell_end(&mut self, session: SessionRecord) {
        let change = LockChange::SessionEnded(match session.closed_ms {
            _ if session.forced_ms.is_some() => SessionEnd::ForceClosed,
            Some(_) => SessionEnd::Closed,
            None => SessionEnd::Expired,
        });
        let details = Box::new(EventDetails::Client(
            session.description,
            LockMode::Exclusive,
        ));
        self.tell_of(Resource::of_tenant(session.tenant), change, Some(details));
    }

    /// Removes a waiter that does not get the lock.
    pub(in crate::spec) fn give_up(
        &mut self,
        resource: &Resource,
        ticket: u64,
        why: WaitEnd,
    ) -> Option<WaiterRecord> {
        let waiter = self.leave(resource, ticket)?;
        let locks = queues_of(resource, &waiter.terms);
        let change = LockChange::WaitEnded(ticket, why);
        for event in self.tell(&locks, &waiter.holder, waiter.terms.mode, change) {
            event.asked.since_ms = waiter.joined_ms;
        }
        self.descriptions
            .remove(&(resource.clone(), waiter.holder.clone()));
        Some(waiter)
    }
}
