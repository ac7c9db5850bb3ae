//! The effects of freezes on the wait queues. Every node must divide this work between log entries
//! in the same way, so ADR 22 defines the exact steps.
//!
//! A freeze of the prefix `deploy/` can cover any number of locks, so it changes none of them in
//! its own log entry. The queues adapt later:
//!
//! - When `grant_next` is about to grant a frozen lock, it *parks* the queue instead. A parked
//!   queue grants nothing, and its waiters keep their positions.
//! - A waiter for both `deploy/web` and `db` would keep `db` reserved during the whole freeze. So
//!   it is *suspended*: all its queues skip it.
//! - After a freeze begins or ends, a *sweep* visits the tenant's multi-key waiters and parked
//!   queues, a few in each log entry. It suspends or resumes the waiters, and unparks the queues
//!   that are no longer frozen.

use std::ops::Bound::{Excluded, Unbounded};

use super::Transition;
use crate::freeze::{FreezeKey, FreezeState, FreezeView, Sweep};
use crate::key_set::KeySet;
use crate::lock_event::{AcquireParams, EventDetails, FreezeEnd, LockChange, LockEvent};
use crate::names::{Resource, TenantId};
use crate::state::State;
use crate::state::locks::waiter::Waiter;

impl State {
    /// Returns `true` if `lead`, or any of the keys that are requested together with it, is frozen.
    #[inline]
    pub(crate) fn is_any_frozen(&self, lead: &Resource, keys: Option<&KeySet>) -> bool {
        crate::mutant!(FreezeMissesLaterKeys: let keys = None::<&KeySet>);
        self.freezes.has_any(&lead.tenant)
            && lead.each(keys).any(|lock| self.freezes.is_frozen(&lock))
    }

    /// Returns `true` for a multi-key waiter that has a frozen key.
    #[inline]
    pub(crate) fn must_suspend(&self, lead: &Resource, waiter: &Waiter) -> bool {
        let keys = waiter.granted_keys();
        keys.is_some() && self.is_any_frozen(lead, keys)
    }

    /// Returns the member of a pool that a request with this ticket would get now.
    pub(crate) fn choose_member(
        &self,
        lead: &Resource,
        pool: &KeySet,
        ticket: u64,
    ) -> Option<Resource> {
        let is_frozen = |member: &Resource| self.freezes.is_frozen(member);
        self.locks.choose_member(lead, pool, ticket, is_frozen)
    }

    /// Returns the lock that a connected waiter would get now: a member of its pool, or else `lead`.
    /// After a freeze, a waiter stays suspended, and a queue parked, until the sweep reaches it.
    pub(crate) fn available_for(&self, lead: &Resource, waiter: &Waiter) -> Option<Resource> {
        let is_frozen = |member: &Resource| self.freezes.is_frozen(member);
        let free = self.locks.available_for(lead, waiter, is_frozen)?;
        let keys = waiter.granted_keys();
        let parked = &self.locks.index.parked;
        let is_stopped = waiter.is_suspended
            || self.is_any_frozen(&free, keys)
            || free.each(keys).any(|lock| parked.contains(&lock));
        (!is_stopped).then_some(free)
    }

    pub(crate) fn note_freeze(
        &mut self,
        tenant: &TenantId,
        change: LockChange,
        freeze: FreezeView,
    ) {
        self.lock_events.push(LockEvent {
            resource: Resource::of_tenant(tenant.clone()),
            change,
            at_ms: self.now_ms,
            held_ms: None,
            details: Some(Box::new(EventDetails::Freeze(freeze))),
            asked: AcquireParams::default(),
            outcome: None,
            api_key: None,
        });
    }

    /// Returns the first lock and the ticket of a sweep's next multi-key waiter.
    fn next_multi_key_wait(&self, tenant: &TenantId, sweep: &Sweep) -> Option<(Resource, u64)> {
        let from = (tenant.clone(), sweep.tickets.start);
        let ((found, ticket), key) = self.locks.index.multi_key_waits.range(from..).next()?;
        let lead = Resource {
            tenant: found.clone(),
            key: key.clone(),
        };
        (found == tenant && sweep.tickets.contains(ticket)).then_some((lead, *ticket))
    }

    fn next_parked(&self, tenant: &TenantId, sweep: &Sweep) -> Option<Resource> {
        let mut after = Resource::of_tenant(tenant.clone());
        if let Some(key) = &sweep.last_key {
            after.key = key.clone();
        }
        let next = self
            .locks
            .index
            .parked
            .range((Excluded(after), Unbounded))
            .next()?;
        (next.tenant == *tenant).then(|| next.clone())
    }

    fn next_swept_freeze(&self, tenant: &TenantId, sweep: &Sweep) -> Option<FreezeKey> {
        let (_, number, id) = self.freezes.index.unswept.first(Some(tenant))?;
        (number <= sweep.number).then(|| FreezeKey {
            tenant: tenant.clone(),
            id: id.clone(),
        })
    }
}

impl Transition<'_> {
    /// Parks the queue of a lock that a waiter could have now, if the lock is frozen. Returns `true`
    /// if it did.
    #[inline]
    pub(super) fn park_if_frozen(&mut self, resource: &Resource) -> bool {
        crate::mutant!(FreezeLetsQueuePass: if self.is_plain_wait_next(resource) { return false });
        let is_frozen = self.state.freezes.is_frozen(resource);
        if is_frozen {
            self.spend();
            self.state.locks.set_parked(resource, true);
        }
        is_frozen
    }

    /// Suspends or resumes a multi-key waiter, as the freezes require. Returns `true` if it changed.
    pub(super) fn update_suspension(&mut self, lead: &Resource, ticket: u64) -> bool {
        let Some(waiter) = self.state.locks.waiter(lead, ticket) else {
            return false;
        };
        let is_suspended = self.state.must_suspend(lead, waiter);
        let is_change = is_suspended != waiter.is_suspended;
        if is_change {
            self.spend_units(waiter.key_count());
            let change = |waiter: &mut Waiter| waiter.is_suspended = is_suspended;
            self.state.locks.change_waiter(lead, ticket, change);
        }
        is_change
    }

    /// Ends a freeze, and requests the sweep that lets its queues continue.
    pub(crate) fn end_freeze(&mut self, key: &FreezeKey, why: FreezeEnd) {
        self.spend();
        let now_ms = self.now_ms();
        let mut record = self.state.freezes.records()[key].clone();
        let view = record.view(&key.id, now_ms).expect("a freeze ends once");
        record.state = FreezeState::Ended { at_ms: now_ms };
        record.sweep = Some(self.state.freezes.next_sweep(&key.tenant, self.log_index));
        self.state.freezes.put(key, record);
        self.state
            .note_freeze(&key.tenant, LockChange::Unfrozen(why), view);
    }

    /// Ends the overdue freezes of a lock, and unparks it ahead of the sweep, so that a command sees
    /// its current state.
    pub(super) fn expire_due_freezes(&mut self, resource: &Resource) {
        if !self.state.freezes.has_any(&resource.tenant) {
            return;
        }
        let now_ms = self.now_ms();
        let covering = self.state.freezes.covering(resource);
        let overdue = covering.filter(|(_, record)| record.is_overdue(now_ms));
        let overdue: Vec<_> = overdue.map(|(id, _)| id.clone()).collect();
        for id in overdue {
            if self.try_spend_cleanup(1) {
                let tenant = resource.tenant.clone();
                self.end_freeze(&FreezeKey { tenant, id }, FreezeEnd::Expired);
            }
        }
        self.unpark_early(resource);
    }

    /// Resumes a waiter and unparks its queues ahead of the sweep, so that it does not time out for a
    /// freeze that has ended. Returns `true` if anything changed: the waiter may be granted now.
    pub(super) fn restart_queues_of(&mut self, lead: &Resource, ticket: u64) -> bool {
        if !self.state.freezes.has_any(&lead.tenant) {
            return false;
        }
        let mut has_changed = self.update_suspension(lead, ticket);
        let waiter = self.state.locks.waiter(lead, ticket);
        let keys = waiter.and_then(Waiter::keys).cloned();
        for lock in lead.each(keys.as_ref()) {
            if self.unpark_early(&lock) {
                self.spend();
                has_changed = true;
            }
        }
        has_changed
    }

    /// Unparks a lock that is no longer frozen, and returns `true` if it did. A queue with a
    /// suspended waiter is left to the sweep, to keep its order.
    fn unpark_early(&mut self, resource: &Resource) -> bool {
        let queue = self.state.locks.get(resource).map(|lock| &lock.queue);
        let may_continue = queue.is_some_and(|queue| queue.is_parked() && !queue.has_suspended())
            && !self.state.freezes.is_frozen(resource);
        if may_continue {
            self.state.locks.set_parked(resource, false);
        }
        may_continue
    }

    /// Performs one step of a tenant's sweep, which begins now unless it is running.
    ///
    /// The multi-key waiters come first, in the order of their tickets, so that the parked queues
    /// have them back in place before they continue.
    pub(super) fn sweep(&mut self, tenant: &TenantId) {
        let freezes = &self.state.freezes;
        let running = freezes.sweeps().get(tenant).cloned();
        let mut sweep = running.unwrap_or_else(|| Sweep {
            number: freezes
                .index
                .unswept
                .last_deadline(tenant)
                .expect("a freeze waits"),
            tickets: 0..self.state.locks.next_ticket(),
            last_key: None,
        });
        if let Some((lead, ticket)) = self.state.next_multi_key_wait(tenant, &sweep) {
            self.sweep_waiter(&sweep, &lead, ticket);
            sweep.tickets.start = ticket + 1;
        } else if let Some(lock) = self.state.next_parked(tenant, &sweep) {
            self.spend();
            if !self.state.freezes.is_frozen_for(&sweep, &lock) {
                self.state.locks.set_parked(&lock, false);
            }
            sweep.last_key = Some(lock.key);
        } else {
            self.spend();
            if let Some(key) = self.state.next_swept_freeze(tenant, &sweep) {
                self.state.freezes.mark_swept(&key);
            }
        }
        let has_freeze = self.state.next_swept_freeze(tenant, &sweep).is_some();
        self.state
            .freezes
            .set_sweep(tenant, has_freeze.then_some(sweep));
    }

    /// Suspends or resumes one multi-key waiter.
    ///
    /// A freeze can end while the sweep is halfway through the waiters. If the sweep resumed the
    /// later waiters, they would overtake the earlier ones, which it has left suspended. So they
    /// all stay suspended until the next sweep.
    fn sweep_waiter(&mut self, sweep: &Sweep, lead: &Resource, ticket: u64) {
        let waiter = self.state.locks.waiter(lead, ticket);
        let waiter = waiter.expect("the index has only waiters");
        let key_count = waiter.key_count();
        let is_frozen = |lock: &Resource| self.state.freezes.is_frozen_for(sweep, lock);
        let stays = waiter.is_suspended && lead.each(waiter.keys()).any(|lock| is_frozen(&lock));
        if stays || !self.update_suspension(lead, ticket) {
            self.spend_units(key_count);
        }
    }
}
