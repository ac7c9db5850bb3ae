//! Pools: a request waits in the queue of every member, and is granted one.
//!
//! The wait is stored under the first member, and the grant under the granted one.

use std::collections::BTreeMap;
use std::slice;

use evermind_lock::command::OpId;
use evermind_lock::lock_event::{LockChange, WaitEnd};
use evermind_lock::names::{Holder, Key, Resource};
use evermind_lock::outcome::Outcome;

use super::Model;
use super::multi_key::queues_of;
use crate::records::{HeldRecord, OptionsRecord, WaiterRecord};

/// The fractional part of the golden ratio, in units of 2^-64.
const GOLDEN: u128 = 11_400_714_819_323_198_485;

/// The member that a grant of `lock` reports.
pub(super) fn member_of(lock: &Resource, terms: &OptionsRecord) -> Option<Key> {
    terms.pool.as_ref().map(|_| lock.key.clone())
}

impl Model {
    /// The member that a request with this ticket gets now. The free members divide the interval
    /// from 0 to 1, and the fractional part of the new token times the golden ratio selects one.
    pub(super) fn pick_member(&self, members: &[Resource], ticket: u64) -> Option<Resource> {
        let is_free = |member: &&Resource| {
            self.all_free_for(slice::from_ref(member), ticket) && !self.is_frozen(member)
        };
        let free = members.iter().filter(is_free);
        let count = free.clone().count() as u128;
        let point = u128::from(self.tokens + 1) * GOLDEN % (1 << 64);
        let (member, _) = free
            .zip(1_u128..)
            .find(|(_, nth)| point * count < nth << 64)?;
        Some(member.clone())
    }

    /// Grants a member to a waiter that has left its queues, of which `first` is the first.
    pub(super) fn grant_member(
        &mut self,
        first: &Resource,
        member: &Resource,
        waiter: &WaiterRecord,
        answering: Option<OpId>,
    ) -> Option<Outcome> {
        let holder = &waiter.holder;
        let is_longer = member.key.as_str().len() > first.key.as_str().len();
        if let Some(says) = self.descriptions.remove(&(first.clone(), holder.clone()))
            && !(is_longer && self.description_limit(member, &says).is_some())
        {
            self.descriptions
                .insert((member.clone(), holder.clone()), says);
        }
        let answer = self.grant(member, waiter, answering);
        let details = self.details(member, holder, waiter.terms.mode);
        let change = LockChange::WaitEnded(waiter.ticket, WaitEnd::OtherMember);
        let first_event = self.lock_events.len();
        for other in queues_of(first, &waiter.terms) {
            if other != *member {
                self.tell_of(other, change, details.clone());
            }
        }
        for event in &mut self.lock_events[first_event..] {
            event.asked.since_ms = waiter.joined_ms;
        }
        answer
    }

    /// Finds the lock of a grant from a pool.
    pub(super) fn find_member(
        &self,
        is_it: impl Fn(&Resource, &HeldRecord) -> bool,
    ) -> Option<Resource> {
        let has_it = |lock: &&Resource| {
            self.holdings[*lock]
                .held
                .values()
                .any(|held| is_it(lock, held))
        };
        self.pooled.iter().find(has_it).cloned()
    }

    /// The lock that a uuid holds from a pool with the member `named`.
    pub(super) fn member_of(&self, named: &Resource, holder: &Holder) -> Option<Resource> {
        self.find_member(|lock, held| {
            held.grant.holder == *holder && queues_of(lock, &held.terms).contains(named)
        })
    }

    /// As [`Self::member_of`], but `named` itself if there is none.
    pub(super) fn own_lock(&self, named: &Resource, holder: &Holder) -> Resource {
        self.member_of(named, holder)
            .unwrap_or_else(|| named.clone())
    }

    /// The tickets of the pool waiters with a connected client, by member.
    pub(crate) fn pool_waits(&self) -> BTreeMap<Resource, Vec<u64>> {
        let mut waits: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (first, queue) in &self.queues {
            let pools = queue.values().filter(|waiter| waiter.terms.pool.is_some());
            for waiter in pools.filter(|waiter| !waiter.attached.is_empty()) {
                for member in queues_of(first, &waiter.terms) {
                    waits.entry(member).or_default().push(waiter.ticket);
                }
            }
        }
        waits
    }
}
