//! The effect of freezes on queues: parked locks, suspended waiters, and the sweeps that restart
//! them.

use std::collections::BTreeMap;

use evermind_lock::freeze::FreezeKey;
use evermind_lock::lock_event::FreezeEnd;
use evermind_lock::names::{Resource, TenantId};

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
        for id in self.freezes_over(lock) {
            if !self.freezes[&id].is_in_force(self.now_ms) && self.may_clean(1) {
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

    /// The records that wait for a sweep, by their numbers.
    pub(in crate::spec) fn unswept(&self) -> Vec<(u64, &FreezeKey)> {
        let all = self.freezes.iter();
        let mut found: Vec<_> = all
            .filter_map(|(id, record)| Some((record.sweep?, id)))
            .collect();
        found.sort_by_key(|(number, id)| (*number, &id.id));
        found
    }

    /// The number for a freeze that starts or ends now.
    pub(super) fn next_sweep(&self, tenant: &TenantId) -> u64 {
        match self.sweeps.get(tenant) {
            Some(running) if running.number >= self.log_index => running.number + 1,
            _ => self.log_index,
        }
    }

    /// The tickets and the first locks of the multi-key waiters of a tenant.
    fn multi_key_waiters(&self, tenant: &TenantId) -> Vec<(u64, Resource)> {
        let mut found = Vec::new();
        for (first, queue) in &self.queues {
            let is_match =
                |waiter: &&WaiterRecord| waiter.terms.keys.is_some() && first.tenant == *tenant;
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

    /// Does one step of the tenant's sweep.
    pub(in crate::spec) fn sweep(&mut self, tenant: &TenantId) {
        let own = self
            .unswept()
            .into_iter()
            .filter(|(_, id)| id.tenant == *tenant);
        let mut records: Vec<_> = own.map(|(number, id)| (number, id.clone())).collect();
        let mut sweep = self.sweeps.remove(tenant).unwrap_or_else(|| SweepRecord {
            number: records.last().expect("a record").0,
            tickets: 0..self.tickets + 1,
            last_key: None,
        });
        let later =
            records.split_off(records.partition_point(|(number, _)| *number <= sweep.number));
        let is_stopped = |lock: &Resource| {
            self.is_frozen(lock)
                || later
                    .iter()
                    .any(|(_, id)| is_over(id, &self.freezes[id].target, lock))
        };

        let waiters = self.multi_key_waiters(tenant).into_iter();
        let waiter = waiters
            .filter(|(ticket, _)| sweep.tickets.contains(ticket))
            .min();
        let is_ahead =
            |lock: &&Resource| lock.tenant == *tenant && Some(&lock.key) > sweep.last_key.as_ref();
        if let Some((ticket, first)) = waiter {
            let waiter = &self.queues[&first][&ticket];
            let stays =
                waiter.is_suspended && locks_of(&first, &waiter.terms).iter().any(is_stopped);
            if stays || !self.update_suspension(&first, ticket) {
                self.spend_for(&first, ticket);
            }
            sweep.tickets.start = ticket + 1;
        } else if let Some(lock) = self.parked.iter().find(is_ahead).cloned() {
            if !is_stopped(&lock) {
                self.unpark(&lock);
            }
            self.spend();
            sweep.last_key = Some(lock.key);
        } else {
            self.spend();
            if !records.is_empty() {
                let (_, id) = records.remove(0);
                let record = self.freezes.get_mut(&id).expect("a record");
                record.sweep = None;
                if record.terms().is_none() {
                    self.limit_tombstones(tenant);
                }
            }
        }
        if !records.is_empty() {
            self.sweeps.insert(tenant.clone(), sweep);
        }
    }

    /// The most backlog items that the freezes of each tenant can put ahead of a waiter. However many
    /// freezes have changed, that is the running sweep and one more.
    pub(in crate::spec) fn freeze_backlog(&self) -> Vec<(Resource, usize)> {
        let mut changes = BTreeMap::<_, usize>::new();
        for (_, id) in self.unswept().into_iter().chain(self.expired_freezes()) {
            *changes.entry(&id.tenant).or_default() += 1;
        }
        let items = |(tenant, changes): (&TenantId, usize)| {
            let parked = self
                .parked
                .iter()
                .filter(|lock| lock.tenant == *tenant)
                .count();
            // A waiter or a lock takes a step and a grant.
            let sweep = 2 * (self.multi_key_waiters(tenant).len() + parked);
            (
                Resource::of_tenant(tenant.clone()),
                changes.min(2) * sweep + 3 * changes,
            )
        };
        changes.into_iter().map(items).collect()
    }
}
