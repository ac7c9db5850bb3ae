//! The effect of freezes on queues: parked locks, suspended waiters, and the sweeps that restart
//! them.

use evermind_lock::freeze::FreezeId;
use evermind_lock::lock_event::FreezeEnd;
use evermind_lock::names::{Key, Resource, TenantId};

use crate::freezes::is_over;
use crate::records::{SweepRecord, WaiterRecord};
use crate::spec::Model;
use crate::spec::multi_key::{locks_of, queues_of};

impl Model {
    /// Stops the queue of a frozen lock.
    pub(in crate::spec) fn park(&mut self, lock: &Resource) {
        self.spend();
        self.parked.insert(lock.clone());
        self.schedule(lock);
    }

    /// Restarts the queue of a lock, unless the lock is frozen.
    fn unpark(&mut self, lock: &Resource) {
        if self.is_frozen(lock) || !self.parked.remove(lock) {
            return;
        }
        // The next grant was due at the end of the freeze, however late the queue restarts.
        let due_ms = self.unfrozen_ms[&lock.tenant];
        self.free_since_ms.insert(lock.clone(), due_ms);
        self.schedule(lock);
    }

    /// Ends the expired freezes over a lock that a command uses, and restarts its queue.
    pub(in crate::spec) fn process_freezes(&mut self, lock: &Resource) {
        let expired = self.expired_freezes().into_iter().map(|(_, id)| id);
        let mut own: Vec<_> = expired.filter(|id| is_over(id, lock)).cloned().collect();
        own.sort_unstable();
        for id in own {
            if self.may_clean(1) {
                self.end_freeze(&id, FreezeEnd::Expired);
            }
        }
        if !self.suspended.contains_key(lock) {
            self.unpark(lock);
        }
    }

    /// Returns `true` for a multi-key waiter with a frozen key.
    pub(in crate::spec) fn must_suspend(&self, first: &Resource, waiter: &WaiterRecord) -> bool {
        waiter.terms.keys.is_some() && self.is_any_frozen(&locks_of(first, &waiter.terms))
    }

    pub(in crate::spec) fn is_any_frozen(&self, locks: &[Resource]) -> bool {
        locks.iter().any(|lock| self.is_frozen(lock))
    }

    /// Suspends or resumes a waiter. Returns `true` if that was a change, which is charged.
    pub(in crate::spec) fn update_suspension(&mut self, lock: &Resource, ticket: u64) -> bool {
        let first = self.waits_under(lock, ticket);
        let waiter = &self.queues[&first][&ticket];
        let is_suspended = self.must_suspend(&first, waiter);
        if waiter.is_suspended == is_suspended {
            return false;
        }
        let waiter = self.waiter_mut(&first, ticket).expect("it was found");
        waiter.is_suspended = is_suspended;
        let is_connected = !waiter.attached.is_empty();
        self.spend_for(&first, ticket);
        self.set_connected(&first, ticket, is_connected);
        true
    }

    /// The targets that have a sweep, in order.
    pub(in crate::spec) fn sweeps(&self) -> impl Iterator<Item = &FreezeId> {
        let all = self.freezes.iter();
        all.filter_map(|(id, record)| record.sweep.as_ref().map(|_| id))
    }

    /// The tickets and the first locks of the multi-key waiters in the tenant of a freeze.
    fn multi_key_waiters(&self, id: &FreezeId) -> Vec<(u64, Resource)> {
        let mut found = Vec::new();
        for (first, queue) in &self.queues {
            let is_match =
                |waiter: &&WaiterRecord| waiter.terms.keys.is_some() && first.tenant == id.tenant;
            let waiters = queue.values().filter(is_match);
            found.extend(waiters.map(|waiter| (waiter.ticket, first.clone())));
        }
        found
    }

    /// Updates a waiter that is about to end, and restarts its queues. Returns `true` after a change.
    pub(in crate::spec) fn restart_queues(&mut self, first: &Resource, ticket: u64) -> bool {
        let mut has_changed = self.update_suspension(first, ticket);
        for lock in queues_of(first, &self.queues[first][&ticket].terms) {
            let is_stopped = self.suspended.contains_key(&lock) || self.is_frozen(&lock);
            if self.parked.contains(&lock) && !is_stopped {
                self.unpark(&lock);
                self.spend();
                has_changed = true;
            }
        }
        has_changed
    }

    /// Does one step of the tenant's sweep whose turn it is.
    pub(in crate::spec) fn sweep(&mut self, tenant: &TenantId) {
        let own = self.sweeps().filter(|id| id.tenant == *tenant);
        let own: Vec<_> = own.cloned().collect();
        let turn = self.log_index % own.len() as u64;
        let id = &own[usize::try_from(turn).expect("below the length")];
        let next = match self.freezes[id].sweep.clone().expect("a sweep") {
            SweepRecord::Waiters(last) => self.sweep_waiter(id, last),
            SweepRecord::Locks(last) => self.sweep_lock(id, last.as_ref()),
        };
        let record = self.freezes.get_mut(id).expect("a stored target");
        record.sweep = next;
        if record.sweep.is_none() && record.freeze.is_none() {
            self.freezes.remove(id);
        }
    }

    /// Updates the multi-key waiter after the ticket `last`, and returns the new cursor.
    fn sweep_waiter(&mut self, id: &FreezeId, last: u64) -> Option<SweepRecord> {
        let waiters = self.multi_key_waiters(id).into_iter();
        let Some((ticket, first)) = waiters.filter(|(ticket, _)| *ticket > last).min() else {
            self.spend();
            let has_ended = self.freezes[id].freeze.is_none();
            return has_ended.then_some(SweepRecord::Locks(None));
        };
        if !self.update_suspension(&first, ticket) {
            self.spend_for(&first, ticket);
        }
        Some(SweepRecord::Waiters(ticket))
    }

    /// Unparks the target's lock after the key `last`, and returns the new cursor.
    fn sweep_lock(&mut self, id: &FreezeId, last: Option<&Key>) -> Option<SweepRecord> {
        self.spend();
        let mut own = self.parked.iter().filter(|lock| is_over(id, lock));
        let lock = own.find(|lock| Some(&lock.key) > last)?.clone();
        self.unpark(&lock);
        Some(SweepRecord::Locks(Some(lock.key)))
    }

    /// The most backlog items that each sweep and each expired freeze can still cause, by tenant.
    pub(in crate::spec) fn freeze_backlog(&self) -> Vec<(Resource, usize)> {
        let expired = self.expired_freezes().into_iter().map(|(_, id)| id);
        let items = |id: &FreezeId| {
            let parked = self.parked.iter().filter(|lock| is_over(id, lock)).count();
            // A waiter or a lock takes a step and a grant. The end and two more steps remain.
            let count = 2 * (self.multi_key_waiters(id).len() + parked) + 3;
            (Resource::of_tenant(id.tenant.clone()), count)
        };
        self.sweeps().chain(expired).map(items).collect()
    }
}
