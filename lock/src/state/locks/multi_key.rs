//! Multi-key locks: several keys that are acquired atomically.
//!
//! A multi-key grant or waiter is stored once, in the record of its first key. In memory each other
//! key has a copy with the same fencing token or ticket; the copies share the key names, and the
//! whole waiter. Without such claims there is no overhead.

use std::sync::Arc;

use super::Locks;
use super::grants::Grants;
use super::lock::{Lock, SharedLock};
use super::queue::Queue;
use super::waiter::Waiter;
use crate::collections::CowMap;
use crate::ensure::ensure;
use crate::key_set::KeySet;
use crate::names::{Holder, Resource};

impl Lock {
    /// Returns this lock as it is stored on disk. A multi-key grant or waiter is stored only under
    /// its first key, so it is omitted unless `resource` is that key.
    pub(crate) fn without_copies(mut self, resource: &Resource) -> Self {
        if (self.grants.keys()).is_some_and(|keys| !keys.is_led_by(resource)) {
            self.grants = Grants::None;
        }
        if self.queue.has_options() && !self.queue.iter().all(|waiter| waiter.leads(resource)) {
            let mut own = Queue::default();
            for waiter in self.queue.shared().filter(|waiter| waiter.leads(resource)) {
                own.put(Arc::clone(waiter));
            }
            own.set_parked(self.queue.is_parked());
            self.queue = own;
        }
        self
    }

    /// Returns `true` if a grant or a waiter of this lock may have several keys.
    pub(crate) fn may_have_multi_key(&self) -> bool {
        self.grants.keys().is_some() || self.queue.has_options()
    }
}

/// Reverses [`Lock::without_copies`]. `leads` holds the stored locks that are the first key of a
/// multi-key grant or waiter; each such grant or waiter is copied to its other keys. Fails if a
/// copy conflicts with the state already stored for one of those keys.
pub(crate) fn add_copies(
    locks: &mut CowMap<Resource, SharedLock>,
    leads: Vec<(Resource, SharedLock)>,
) -> Result<(), String> {
    for (lead, lock) in leads {
        let mut change = |other: &Resource, add: &dyn Fn(&mut Lock) -> bool| {
            let add =
                |_: &Resource, other: &mut SharedLock| (add(SharedLock::make_mut(other)), true);
            let (is_added, ..) = locks.alter(other, add);
            ensure!(is_added, "a multi-key claim conflicts on {}", other.key);
            Ok(())
        };
        for other in lead.others(lock.grants.keys()) {
            change(&other, &|other| {
                std::mem::replace(&mut other.grants, lock.grants.clone()).is_empty()
            })?;
        }
        for waiter in lock.queue.shared() {
            for other in lead.others(waiter.keys()) {
                change(&other, &|other| {
                    let is_new = other.queue.at(waiter.ticket).is_none();
                    other.queue.put(Arc::clone(waiter));
                    is_new
                })?;
            }
        }
    }
    Ok(())
}

impl Locks {
    /// Returns all keys of a holder's multi-key grant; `None` for a single key.
    pub(super) fn keys_of_holder(&self, resource: &Resource, holder: &Holder) -> Option<KeySet> {
        if self.index.multi_key == 0 {
            return None;
        }
        let grants = &self.get(resource)?.grants;
        grants.of(holder).and_then(|_| grants.keys()).cloned()
    }

    /// Returns all keys of the multi-key grant with this fencing token; `None` for a single key.
    pub(crate) fn keys_of_grant(&self, resource: &Resource, fencing_token: u64) -> Option<KeySet> {
        if self.index.multi_key == 0 {
            return None;
        }
        let grants = &self.get(resource)?.grants;
        let grant = grants.with_token(fencing_token);
        grant.and_then(|_| grants.keys()).cloned()
    }

    /// Returns the first lock of a multi-key wait; `None` for a single key.
    pub(crate) fn lead_of_wait(&self, resource: &Resource, ticket: u64) -> Option<Resource> {
        if self.index.multi_key == 0 {
            return None;
        }
        let keys = self.waiter(resource, ticket)?.keys()?;
        Some(resource.with_key(keys.first()))
    }

    pub(crate) fn key_count_of_wait(&self, resource: &Resource, ticket: u64) -> u32 {
        if self.index.multi_key == 0 {
            return 1;
        }
        self.waiter(resource, ticket).map_or(1, Waiter::key_count)
    }

    /// Returns `true` if all locks that a waiter needs can be granted now. The caller must already
    /// have checked the first lock, `lead`.
    pub(crate) fn is_ready(&self, lead: &Resource, ticket: u64) -> bool {
        self.index.multi_key == 0
            || (self.index.grantable).contains(&lead.tenant, 0, (ticket, lead.key.clone()))
    }

    /// Returns the lock that a waiter could get now, provided that its client is connected: `lead`,
    /// or a member of its pool. Only the choice of a member depends on `is_frozen`.
    pub(crate) fn open_for(
        &self,
        lead: &Resource,
        waiter: &Waiter,
        is_frozen: impl Fn(&Resource) -> bool,
    ) -> Option<Resource> {
        match waiter.pool() {
            Some(pool) => self.choose_member(lead, pool, waiter.ticket, is_frozen),
            None => self.is_open_for(lead, waiter).then(|| lead.clone()),
        }
    }

    fn is_open_for(&self, resource: &Resource, waiter: &Waiter) -> bool {
        let ticket = waiter.ticket;
        let Some(keys) = waiter.keys() else {
            let lock = self.get(resource);
            return lock.is_none_or(|lock| lock.is_turn_of(waiter));
        };
        resource.each(Some(keys)).all(|resource| {
            self.get(&resource)
                .is_none_or(|lock| lock.is_free_for(ticket))
        })
    }

    /// Puts a multi-key waiter into the queues of its other keys, replacing older copies.
    pub(crate) fn copy_waiter(&mut self, resource: &Resource, ticket: u64) {
        if self.index.multi_key == 0 {
            return;
        }
        let lock = self.get(resource);
        let Some(waiter) = lock.and_then(|lock| lock.queue.shared_at(ticket)).cloned() else {
            return;
        };
        for other in resource.others(waiter.keys()) {
            self.change(&other, |lock| lock.queue.put(Arc::clone(&waiter)));
        }
    }

    /// Returns `true` if each multi-key grant or waiter of this lock is stored identically under
    /// all its keys. Each copy is compared only with the first key's copy, to avoid quadratic cost.
    pub(super) fn check_copies(&self, resource: &Resource) -> bool {
        let Some(lock) = self.get(resource) else {
            return false;
        };
        let has = |keys: Option<&KeySet>, is_same: &dyn Fn(&Resource) -> bool| {
            keys.is_none_or(|keys| {
                let leads = keys.is_led_by(resource);
                let others = if leads { usize::MAX } else { 1 };
                let mut others = resource.each(Some(keys)).take(others);
                keys.contains(&resource.key) && others.all(|other| is_same(&other))
            })
        };
        let holds = has(lock.grants.keys(), &|other| {
            let other = self.get(other);
            other.is_some_and(|other| other.grants.first() == lock.grants.first())
        });
        holds
            && lock.queue.iter().all(|waiter| {
                has(waiter.keys(), &|other| {
                    self.waiter(other, waiter.ticket) == Some(waiter)
                })
            })
    }
}
