//! Multi-key locks: several keys that are acquired atomically.
//!
//! Each key stores a copy of the grant or waiter, with the same fencing token or queue ticket. The
//! indexes of deadlines, requests and sessions refer only to the first key.

use super::Locks;
use super::waiter::Waiter;
use crate::key_set::KeySet;
use crate::names::{Holder, Resource};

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

    /// Returns `true` if all of a waiter's keys are available. Assumes that at least one is.
    pub(crate) fn is_ready(&self, ticket: u64) -> bool {
        self.index.multi_key == 0 || self.index.grantable.contains_key(&ticket)
    }

    /// Returns `true` if a waiter could get its lock now, provided that its client is connected.
    pub(crate) fn is_open_for(&self, resource: &Resource, waiter: &Waiter) -> bool {
        let ticket = waiter.ticket;
        let Some(keys) = waiter.keys() else {
            let lock = self.get(resource);
            return lock.is_none_or(|lock| {
                // A free key may be kept for an earlier wait.
                let first = lock.queue.first_attached();
                let kept =
                    first.filter(|first| *first < ticket && lock.queue.key_count_of(*first) > 1);
                lock.grants.admits(waiter.mode()) && kept.is_none()
            });
        };
        resource.each(Some(keys)).all(|resource| {
            self.get(&resource).is_none_or(|lock| {
                let first = lock.queue.first_attached();
                lock.grants.is_empty() && first.is_none_or(|first| first >= ticket)
            })
        })
    }

    /// Copies a multi-key waiter's entry to the queues of its other keys.
    pub(super) fn copy_waiter(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.waiter(resource, ticket).cloned() else {
            return;
        };
        for other in resource.others(waiter.keys()) {
            self.change(&other, |lock| {
                lock.queue.change(ticket, |copy| *copy = waiter.clone())
            });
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
