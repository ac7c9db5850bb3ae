//! The sweep, which adapts a tenant's wait queues to its freezes. ADR 22 defines the steps.

use std::ops::Bound::{Excluded, Unbounded};

use super::Transition;
use crate::freeze::{FreezeKey, Sweep};
use crate::names::{Resource, TenantId};
use crate::state::State;

impl State {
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

    /// A waiter whose freeze has ended during the sweep stays suspended until the next one. It would
    /// otherwise overtake the waiters that this sweep has passed.
    fn sweep_waiter(&mut self, sweep: &Sweep, lead: &Resource, ticket: u64) {
        let waiter = self.state.locks.waiter(lead, ticket);
        let waiter = waiter.expect("the index has only waiters");
        let key_count = waiter.key_count();
        let is_frozen = |lock: &Resource| self.state.freezes.is_frozen_for(sweep, lock);
        let stays = waiter.is_suspended && lead.each(waiter.keys()).any(|lock| is_frozen(&lock));
        if stays || !self.update_suspension(lead, ticket) {
            self.spend_keys(key_count);
        }
    }
}
