//! The store of all locks that are held or waited for, with their deadlines.

use std::sync::Arc;

use self::grant::Grant;
use self::lock::Lock;
use self::waiter::Waiter;
use super::changed::Changed;
use crate::claim::{Claim, LockMode};
use crate::collections::{CowMap, HashKey};
use crate::ids::SessionId;
use crate::key_set::KeySet;
use crate::limits::{
    FENCING_TOKEN_MAX, LOCKS_MAX, LOCKS_PER_IDENTITY_MAX, WAITERS_PER_IDENTITY_MAX,
    WAITERS_PER_RESOURCE_MAX,
};
use crate::names::{Holder, Resource};
use crate::outcome::Limit;

pub(crate) mod attachments;
pub(crate) mod descriptions;
pub(crate) mod forced_releases;
pub(crate) mod grant;
pub(crate) mod grants;
pub(crate) mod hold_off;
pub(crate) mod holders;
mod index;
mod invariants;
pub(crate) mod lock;
mod multi_key;
pub(crate) mod pinned_limits;
pub(crate) mod queue;
pub(crate) mod waiter;

pub(crate) use index::Due;
use index::{Index, Indexed};

#[derive(Debug)]
pub(crate) struct Locks {
    /// Locks are in `Arc`s, so that copying a shard during a snapshot does not copy them.
    records: CowMap<Resource, Arc<Lock>>,
    next_token: u64,
    next_ticket: u64,
    index: Index,
    pub(crate) changed: Changed<Resource>,
}

impl Locks {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key), 1, 1)
    }

    pub(crate) fn restore(
        records: CowMap<Resource, Arc<Lock>>,
        next_token: u64,
        next_ticket: u64,
    ) -> Self {
        Self {
            index: Index::of(&records),
            records,
            next_token,
            next_ticket,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<Resource, Arc<Lock>> {
        &self.records
    }

    pub(crate) fn next_token(&self) -> u64 {
        self.next_token
    }

    pub(crate) fn next_ticket(&self) -> u64 {
        self.next_ticket
    }

    pub(crate) fn leases(&self) -> usize {
        self.index.total.leases
    }

    pub(crate) fn waiters(&self) -> usize {
        self.index.total.waiters
    }

    pub(crate) fn get(&self, resource: &Resource) -> Option<&Lock> {
        self.records.get(resource).map(AsRef::as_ref)
    }

    pub(crate) fn waiter(&self, resource: &Resource, ticket: u64) -> Option<&Waiter> {
        self.records.get(resource)?.queue.at(ticket)
    }

    /// Returns the limit that granting `key_count` more keys would exceed, if any.
    pub(crate) fn lease_limit(&self, resource: &Resource, key_count: u32) -> Option<Limit> {
        // Leases that are about to be granted count already, and expired ones until they are
        // removed. Those that wait for a shared lock, a semaphore or several keys can be granted
        // together, so they count too.
        let to_come = self.index.grantable.len() + key_count as usize - 1;
        let (total, own) = (&self.index.total, self.index.counts(&resource.identity));
        if total.leases + total.sharing + to_come >= LOCKS_MAX {
            Some(Limit::Locks)
        } else if own.leases + own.sharing + to_come >= LOCKS_PER_IDENTITY_MAX {
            Some(Limit::LocksPerIdentity)
        } else {
            None
        }
    }

    /// Returns the limit that one more waiter would exceed, if any. `waiting` is the queue length.
    pub(crate) fn waiter_limit(
        &self,
        resource: &Resource,
        waiting: usize,
        claim: &Claim,
    ) -> Option<Limit> {
        let key_count = claim.keys.count();
        let own = self.index.counts(&resource.identity).waiters;
        if (claim.mode != LockMode::Exclusive || key_count > 1)
            && let Some(limit) = self.lease_limit(resource, key_count)
        {
            Some(limit)
        } else if waiting >= WAITERS_PER_RESOURCE_MAX {
            Some(Limit::WaitersPerResource)
        } else if own + key_count as usize > WAITERS_PER_IDENTITY_MAX {
            Some(Limit::WaitersPerIdentity)
        } else {
            None
        }
    }

    /// Issues the next fencing token.
    ///
    /// # Panics
    /// If the tokens exceed 2^53 - 1, the largest exact integer in JavaScript.
    pub(crate) fn mint_token(&mut self) -> u64 {
        let token = self.next_token;
        assert!(token <= FENCING_TOKEN_MAX, "the fencing tokens are used up");
        self.next_token += 1;
        token
    }

    /// Grants a waiter all the keys that it requested. Returns `true` if the next waiter can be
    /// granted as well.
    pub(crate) fn grant(
        &mut self,
        resource: &Resource,
        grant: Grant,
        waiter: &Waiter,
        now_ms: u64,
    ) -> bool {
        self.index.multi_key += usize::from(waiter.keys().is_some());
        for other in resource.others(waiter.keys()) {
            self.grant_one(&other, grant.clone(), waiter, now_ms);
        }
        self.grant_one(resource, grant, waiter, now_ms)
    }

    fn grant_one(
        &mut self,
        resource: &Resource,
        grant: Grant,
        waiter: &Waiter,
        now_ms: u64,
    ) -> bool {
        self.index
            .count(&resource.identity, |counts| counts.leases += 1);
        let next_ticket = self.next_ticket;
        self.change(resource, |lock| {
            lock.grants.add(grant, waiter, now_ms, next_ticket);
            lock.grants.may_be_shared() && lock.grantable().is_some()
        })
    }

    /// Shortens a lease so that it expires no later than `end_ms`.
    pub(crate) fn end_by(&mut self, resource: &Resource, fencing_token: u64, end_ms: u64) {
        let lock = self.get(resource);
        let holder = lock.and_then(|lock| lock.grants.with_token(fencing_token));
        if let Some(holder) = holder.map(|grant| grant.holder.clone()) {
            self.change_grant(resource, &holder, |grant| {
                grant.expires_at_ms = grant.expires_at_ms.min(end_ms);
            });
        }
    }

    /// Downgrades a lock's exclusive holder to shared mode.
    pub(crate) fn downgrade(&mut self, resource: &Resource, now_ms: u64) {
        let next_ticket = self.next_ticket;
        self.change(resource, |lock| lock.grants.downgrade(now_ms, next_ticket));
    }

    /// Ends the delay that blocks a lock after this token's lease expired. Returns `false` if none.
    pub(crate) fn end_delay(&mut self, resource: &Resource, fencing_token: u64) -> bool {
        let has_ended = self.change(resource, |lock| lock.grants.end_delay(fencing_token));
        if has_ended {
            self.index
                .count(&resource.identity, |counts| counts.leases -= 1);
        }
        has_ended
    }

    /// Removes a grant from `resource` and, for a multi-key grant, from the other `keys`. Returns
    /// its holder and mode, or `None` if no grant has this token. `expired_ms` is the current
    /// cluster time if the lease expired, and `None` for a release.
    pub(crate) fn end_grant(
        &mut self,
        resource: &Resource,
        keys: Option<&KeySet>,
        token: u64,
        expired_ms: Option<u64>,
    ) -> Option<(Holder, LockMode)> {
        self.index.multi_key -= usize::from(keys.is_some());
        for other in resource.others(keys) {
            self.end_one_grant(&other, token, expired_ms);
        }
        self.end_one_grant(resource, token, expired_ms)
    }

    fn end_one_grant(
        &mut self,
        resource: &Resource,
        token: u64,
        expired_ms: Option<u64>,
    ) -> Option<(Holder, LockMode)> {
        let mut is_delayed = false;
        let removed = self.change(resource, |lock| {
            let removed = lock.grants.remove(token, expired_ms);
            is_delayed = lock.grants.delay().is_some();
            removed
        });
        if removed.is_some() && !is_delayed {
            self.index
                .count(&resource.identity, |counts| counts.leases -= 1);
        }
        removed
    }

    /// Sets a lease's expiry. An extension proves that the client received the grant, so a
    /// disconnect of the acquire request no longer releases the lock.
    pub(crate) fn extend(
        &mut self,
        resource: &Resource,
        holder: &Holder,
        expires_at_ms: u64,
        now_ms: u64,
    ) {
        crate::mutant!(ExtensionNotKept: return self.extend_unmarked(resource, holder, expires_at_ms));
        self.change_grant(resource, holder, |grant| {
            grant.expires_at_ms = expires_at_ms;
            grant.length_ms = length(expires_at_ms - now_ms);
            grant.release_on_disconnect = None;
        });
    }

    /// Applies `change` to a holder's grant, on every key of a multi-key grant.
    fn change_grant(&mut self, resource: &Resource, holder: &Holder, change: impl Fn(&mut Grant)) {
        let keys = self.keys_of_holder(resource, holder);
        for resource in resource.each(keys.as_ref()) {
            self.change(&resource, |lock| lock.grants.change(holder, &change));
        }
    }

    /// Keeps a grant even if its first request disconnects, because another request received it.
    pub(crate) fn keep_on_disconnect(&mut self, resource: &Resource, holder: &Holder) {
        self.change_grant(resource, holder, |grant| grant.release_on_disconnect = None);
    }

    /// Appends a waiter to the queue of each of its keys, and assigns its queue sequence number.
    pub(crate) fn join(&mut self, resource: &Resource, mut waiter: Waiter) {
        waiter.ticket = self.next_ticket;
        self.next_ticket += 1;
        self.index.multi_key += usize::from(waiter.keys().is_some());
        for other in resource.others(waiter.keys()) {
            self.join_one(&other, waiter.clone());
        }
        self.join_one(resource, waiter);
    }

    fn join_one(&mut self, resource: &Resource, waiter: Waiter) {
        let sharing = usize::from(waiter.adds_lease());
        self.index.count(&resource.identity, |counts| {
            counts.waiters += 1;
            counts.sharing += sharing;
        });
        if waiter.leads(resource) {
            self.index
                .add_waiter(resource, waiter.ticket, waiter.deadlines());
        }
        self.change(resource, |lock| lock.queue.join(waiter));
    }

    pub(crate) fn leave(&mut self, resource: &Resource, ticket: u64) -> Option<Waiter> {
        let waiter = self.leave_one(resource, ticket)?;
        self.index.multi_key -= usize::from(waiter.keys().is_some());
        for other in resource.others(waiter.keys()) {
            self.leave_one(&other, ticket);
        }
        Some(waiter)
    }

    fn leave_one(&mut self, resource: &Resource, ticket: u64) -> Option<Waiter> {
        let waiter = self.change(resource, |lock| lock.queue.remove(ticket))?;
        let sharing = usize::from(waiter.adds_lease());
        self.index.count(&resource.identity, |counts| {
            counts.waiters -= 1;
            counts.sharing -= sharing;
        });
        if waiter.leads(resource) {
            self.index.remove_waiter(ticket, waiter.deadlines());
        }
        Some(waiter)
    }

    /// Modifies a waiter. `change` must not alter the holder or the ticket.
    pub(crate) fn change_waiter<T>(
        &mut self,
        resource: &Resource,
        ticket: u64,
        change: impl FnOnce(&mut Waiter) -> T,
    ) -> Option<T> {
        let (changed, before, after) = self.change(resource, |lock| {
            lock.queue.change(ticket, |waiter| {
                let before = waiter.deadlines();
                (change(waiter), before, waiter.deadlines())
            })
        })?;
        self.index.move_waiter(resource, ticket, before, after);
        if self.index.multi_key > 0 {
            self.copy_waiter(resource, ticket);
        }
        Some(changed)
    }

    /// Sets a semaphore's limit. Holders keep their permits; waits that exceed the limit expire.
    pub(crate) fn set_limit(&mut self, resource: &Resource, limit: u32, now_ms: u64) {
        let ended = self.change(resource, |lock| {
            for options in lock.grants.options_mut() {
                options.mode = options.mode.with_limit(limit);
            }
            lock.queue.set_limit(limit, now_ms)
        });
        for (ticket, before_ms, after_ms) in ended {
            let (before, after) = ((before_ms, None), (after_ms, None));
            self.index.move_waiter(resource, ticket, before, after);
        }
    }

    /// Modifies a lock, creating it if absent and removing it if it is empty afterwards.
    fn change<T>(&mut self, resource: &Resource, change: impl FnOnce(&mut Lock) -> T) -> T {
        let (mut session_before, mut session_after) = (None, None);
        let ((changed, before, after), was_there, is_there) =
            self.records.alter(resource, |lock| {
                let lock = Arc::make_mut(lock);
                let before = Indexed::of(lock, resource);
                session_before = lock.contended_session(resource);
                let changed = change(lock);
                let after = Indexed::of(lock, resource);
                session_after = lock.contended_session(resource);
                ((changed, before, after), !lock.is_empty())
            });
        if session_before.is_some() || session_after.is_some() {
            self.index
                .move_session(resource, session_before, session_after);
        }
        match (was_there, is_there) {
            (false, false) => {}
            (false, true) => self.changed.added(resource.clone()),
            (true, false) => self.changed.dropped(resource.clone()),
            (true, true) => self.changed.insert(resource.clone()),
        }
        // Most changes leave the deadlines as they are, and cost the index nothing.
        if before != after {
            self.index.remove(&before, resource);
            self.index.add(&after, resource);
        }
        changed
    }

    pub(crate) fn first_grantable(&self) -> Option<&Resource> {
        let (_, resource) = self.index.grantable.first_key_value()?;
        Some(resource)
    }

    /// Returns a lock that this session holds and others wait for, with the grant's fencing token.
    pub(crate) fn contended_of(&self, session: SessionId) -> Option<(&Resource, u64)> {
        let held = self.index.with_session.range((session, 0)..).next();
        let ((of, token), resource) = held?;
        (*of == session).then_some((resource, *token))
    }

    /// Returns the first timed-out waiter, or else the first expired lease that blocks a waiter.
    pub(crate) fn due_contended(&self, now_ms: u64) -> Option<Due> {
        self.index.due_contended(now_ms)
    }

    /// Returns the first waiter disconnected for too long, or else an uncontended expired lease.
    pub(crate) fn due_uncontended(&self, now_ms: u64) -> Option<Due> {
        self.index.due_uncontended(now_ms)
    }

    pub(crate) fn first_deadline_ms(&self) -> Option<u64> {
        self.index.first_deadline_ms()
    }
}

pub(crate) fn length(lease_ms: u64) -> u32 {
    u32::try_from(lease_ms).expect("a lease is at most LEASE_MS_MAX")
}

#[cfg(evermind_mutants)]
impl Locks {
    /// Seeded bug: extends a lease without marking the lock as changed for the next checkpoint.
    fn extend_unmarked(&mut self, resource: &Resource, holder: &Holder, expires_at_ms: u64) {
        let was_marked = self.changed.has(resource);
        self.change(resource, |lock| {
            lock.grants.change(holder, |grant| {
                grant.expires_at_ms = expires_at_ms;
                grant.release_on_disconnect = None;
            });
        });
        if !was_marked {
            self.changed.forget(resource);
        }
    }
}
