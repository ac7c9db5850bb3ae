//! Multi-key requests, which are granted all their keys at once or none.
//!
//! The grant and the wait are stored under the first key.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::claim::LockMode;
use evermind_lock::key_set::KeySet;
use evermind_lock::names::{Holder, Resource};
use evermind_lock::outcome::Refusal;

use super::Model;
use crate::records::{OptionsRecord, WaiterRecord};

/// Every lock of a grant that is stored under `first`.
pub(super) fn locks_of(first: &Resource, terms: &OptionsRecord) -> Vec<Resource> {
    each(first, terms.keys.as_ref())
}

/// Every lock in whose queue a request waits.
pub(super) fn queues_of(first: &Resource, terms: &OptionsRecord) -> Vec<Resource> {
    each(first, terms.named())
}

fn each(first: &Resource, keys: Option<&KeySet>) -> Vec<Resource> {
    let Some(keys) = keys else {
        return vec![first.clone()];
    };
    let lock = |key: &evermind_lock::names::Key| Resource {
        tenant: first.tenant.clone(),
        key: key.clone(),
    };
    keys.iter().map(lock).collect()
}

impl WaiterRecord {
    pub(super) fn queue_count(&self) -> u32 {
        self.terms.named().map_or(1, KeySet::count)
    }
}

impl Model {
    /// The lock under which the grant of `resource` is stored.
    pub(super) fn kept_under(&self, resource: &Resource) -> Resource {
        self.taken.get(resource).unwrap_or(resource).clone()
    }

    /// The lock under which a waiter is stored.
    pub(super) fn waits_under(&self, resource: &Resource, ticket: u64) -> Resource {
        let places = self.places.get(resource);
        let first = places.and_then(|places| places.get(&ticket));
        first.unwrap_or(resource).clone()
    }

    /// The number of waiters for a lock, connected or not.
    pub(super) fn queue_length(&self, resource: &Resource) -> usize {
        let own = self.queues.get(resource).map_or(0, BTreeMap::len);
        own + self.places.get(resource).map_or(0, BTreeMap::len)
    }

    /// Returns `true` if all these locks are free, with no connected waiter before this ticket.
    pub(super) fn all_free_for(&self, locks: &[Resource], ticket: u64) -> bool {
        locks.iter().all(|lock| {
            let first = self.connected.get(lock).and_then(BTreeSet::first);
            self.holding(lock).is_none() && first.is_none_or(|first| *first >= ticket)
        })
    }

    /// The lock, or the member, that a waiter would be granted once a client is connected.
    pub(super) fn open_for(&self, resource: &Resource, ticket: u64) -> Option<Resource> {
        let waiter = self.waiter_at(resource, ticket)?;
        if waiter.terms.pool.is_some() {
            let member = self.pick_member(&queues_of(resource, &waiter.terms), ticket);
            return member.filter(|member| !self.parked.contains(member));
        }
        self.is_open_for(resource, waiter).then(|| resource.clone())
    }

    fn is_open_for(&self, resource: &Resource, waiter: &WaiterRecord) -> bool {
        let ticket = waiter.ticket;
        let locks = locks_of(resource, &waiter.terms);
        let is_parked = locks.iter().any(|lock| self.parked.contains(lock));
        if waiter.is_suspended || is_parked || self.is_any_frozen(&locks) {
            return false;
        }
        if waiter.terms.keys.is_some() {
            return self.all_free_for(&locks, ticket);
        }
        let connected = self.connected.get(resource).into_iter().flatten();
        let others = connected.filter_map(|other| self.waiter_at(resource, *other));
        let others: Vec<_> = others.collect();
        let mut earlier = others.iter().filter(|other| other.ticket < ticket);
        let is_first = earlier.clone().next().is_none();
        let may_overtake = waiter.terms.mode == LockMode::Shared
            && self.is_before_phase(resource, ticket)
            && !waiter.fifo
            && others.iter().all(|other| !other.fifo)
            && earlier.all(|other| other.terms.keys.is_none());
        self.fits(resource, waiter.terms.mode) && (is_first || may_overtake)
    }

    /// Checks that a uuid always uses a lock with the same set of keys.
    pub(super) fn check_same_keys(
        &self,
        locks: &[Resource],
        holder: &Holder,
        requested: &OptionsRecord,
    ) -> Result<(), Refusal> {
        let mut own = locks
            .iter()
            .filter_map(|lock| self.terms_of(&self.own_lock(lock, holder), holder));
        if own.any(|own| own.keys != requested.keys || own.pool != requested.pool) {
            return Err(Refusal::UuidInUse);
        }
        Ok(())
    }

    /// Returns `true` if a uuid holds or waits for this lock with a different set of keys, or
    /// holds a member of a pool that contains it.
    pub(super) fn has_others(
        &self,
        lock: &Resource,
        holder: &Holder,
        keys: Option<&KeySet>,
    ) -> bool {
        let own = self.terms_of(lock, holder);
        own.is_some_and(|own| own.named() != keys) || self.member_of(lock, holder).is_some()
    }

    /// The options with which a uuid holds or waits for a lock.
    pub(super) fn terms_of(&self, lock: &Resource, holder: &Holder) -> Option<&OptionsRecord> {
        match self.held_by(lock, holder) {
            Some(held) => Some(&held.terms),
            None => Some(&self.waiter_at(lock, self.ticket_of(lock, holder)?)?.terms),
        }
    }
}
