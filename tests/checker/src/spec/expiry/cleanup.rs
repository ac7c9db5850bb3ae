//! The due work that a command does before it is decided, within its cleanup budget.

use evermind_lock::claim::LockMode;
use evermind_lock::command::{KeyId, OpId};
use evermind_lock::names::{Holder, Key, Resource};
use evermind_lock::outcome::{Limit, Refusal};

use crate::records::WaiterRecord;
use crate::spec::Model;

impl Model {
    /// Charges the removal of a claim on `key_count` keys. Returns `false` if no budget was left.
    pub(in crate::spec) fn may_clean(&mut self, key_count: u32) -> bool {
        if self.cleanup_left == 0 {
            self.is_cleanup_pending = true;
            return false;
        }
        self.cleanup_left = self.cleanup_left.saturating_sub(key_count);
        true
    }

    /// Refuses a command that has left expired grants or waits in its way.
    pub(in crate::spec) fn check_cleanup(&self) -> Result<(), Refusal> {
        if self.is_cleanup_pending {
            return Err(Refusal::LimitReached(Limit::Cleanup));
        }
        Ok(())
    }

    /// Refuses a request that does not wait, if an expired grant or wait may be all that blocks it.
    pub(in crate::spec) fn check_blockers(
        &self,
        locks: &[Resource],
        mode: LockMode,
    ) -> Result<(), Refusal> {
        let is_blocked = |lock: &Resource| {
            let first = self.connected.get(lock).and_then(|tickets| tickets.first());
            self.fits(lock, mode) && first.is_some_and(|ticket| self.is_overdue(lock, *ticket))
        };
        if locks.iter().any(is_blocked) {
            return Err(Refusal::LimitReached(Limit::Cleanup));
        }
        self.check_cleanup()
    }

    /// Ends the waits of an API key that became invalid.
    pub(in crate::spec) fn clean_revoked_key(&mut self, key: KeyId) {
        while self.revoked.contains_key(&key) {
            let wait = self.first_wait_of(key);
            let waiter = wait.and_then(|(resource, ticket)| self.waiter_at(&resource, ticket));
            if !self.may_clean(waiter.map_or(0, WaiterRecord::queue_count)) {
                return;
            }
            self.process_revoked_key(key);
        }
    }

    /// Processes what is due on a lock, and on the grant or the wait of a uuid.
    pub(in crate::spec) fn process_due(&mut self, resource: &Resource, holder: &Holder) {
        if !self.is_behind() {
            return;
        }
        let lock = self.own_lock(resource, holder);
        let own = self.held_by(&lock, holder);
        if let Some(own) = own.filter(|own| self.last_ms(own) < self.now_ms) {
            self.clean_grant(&lock, own.grant.token);
        }
        // A lock that became free within the window is granted before the wait is ended.
        self.process_grant(resource);
        self.clean_wait_of(resource, holder);
        self.process_grant(resource);
    }

    pub(in crate::spec) fn process_due_for(&mut self, caller: KeyId, key: &Key, holder: &Holder) {
        if let Some((_, known)) = self.keys.get(&caller) {
            let resource = Resource {
                tenant: self.licences[&known.licence].tenant.clone(),
                key: key.clone(),
            };
            self.process_due(&resource, holder);
        }
    }

    pub(in crate::spec) fn process_due_for_request(
        &mut self,
        resource: &Resource,
        operation: OpId,
    ) {
        if !self.is_behind() {
            return;
        }
        self.process_grant(resource);
        if let Some((waits_for, ticket)) = self.requests.get(&operation).cloned() {
            self.process_waiter(&waits_for, ticket);
        }
        self.process_grant(resource);
    }

    /// Processes the wait of a uuid. Only a multi-key wait counts towards the cleanup budget.
    pub(in crate::spec) fn clean_wait_of(&mut self, resource: &Resource, holder: &Holder) {
        let Some(ticket) = self.ticket_of(resource, holder) else {
            return;
        };
        let key_count = self
            .waiter_at(resource, ticket)
            .map_or(1, WaiterRecord::queue_count);
        if key_count == 1 || self.is_overdue(resource, ticket) && self.may_clean(key_count) {
            self.process_waiter(resource, ticket);
        }
    }

    /// Ends a lock's expired freezes and leases, and its oldest grants while their sessions are
    /// over. Then grants the lock.
    pub(in crate::spec) fn process_grant(&mut self, resource: &Resource) {
        self.process_freezes(resource);
        while let Some(holding) = self.holding(resource) {
            let oldest = holding.held.values().next();
            let oldest = oldest.map(|held| (self.last_ms(held), held.grant.token));
            let mut ends = holding.next_end().into_iter().chain(oldest);
            let over = ends.find(|(last_ms, _)| *last_ms < self.now_ms);
            if !over.is_some_and(|(_, token)| self.clean_grant(resource, token)) {
                break;
            }
        }
        self.grant_next(resource, None);
    }

    /// Removes the expired grants of a lock, oldest first.
    pub(in crate::spec) fn clean_holders(&mut self, resource: &Resource) {
        let held = self
            .holding(resource)
            .into_iter()
            .flat_map(|holding| &holding.held);
        let over = held.filter(|(_, held)| self.last_ms(held) < self.now_ms);
        for token in over.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.clean_grant(resource, token);
        }
    }

    /// Removes an expired grant. Returns `false` if no budget was left.
    fn clean_grant(&mut self, resource: &Resource, token: u64) -> bool {
        let held = self
            .holding(resource)
            .and_then(|holding| holding.held.get(&token));
        let may_clean = self.may_clean(held.map_or(1, |held| held.terms.key_count()));
        if may_clean {
            self.remove_expired_grant(resource, token);
        }
        may_clean
    }
}
