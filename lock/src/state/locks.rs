//! The store of all locks that are held or waited for, with their deadlines.

use std::sync::Arc;

use self::grant::{Grant, Origin, length};
use self::lock::{Lock, SharedLock};
use self::waiter::Waiter;
use super::changed::Changed;
use crate::claim::LockMode;
use crate::collections::{CowMap, HashKey};
use crate::ids::SessionId;
use crate::key_set::KeySet;
use crate::limits::FENCING_TOKEN_MAX;
use crate::names::{Holder, LockValue, Resource};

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
pub(crate) mod multi_key;
pub(crate) mod pinned_limits;
mod pool_grants;
mod pools;
pub(crate) mod queue;
mod usage;
pub(crate) mod waiter;

pub(crate) use index::{Due, LockQueue};
use index::{Index, Indexed};
use pool_grants::PoolGrant;
use usage::Usage;

/// Records that a session's grant has started or stopped blocking a connected waiter. Only the
/// oldest grant of each lock is tracked.
#[derive(Debug)]
pub(crate) struct Contention {
    pub(crate) session: SessionId,
    pub(crate) grant: (u64, Resource),
    pub(crate) is_contended: bool,
}

#[derive(Debug)]
pub(crate) struct Locks {
    records: CowMap<Resource, SharedLock>,
    next_token: u64,
    next_ticket: u64,
    pub(crate) index: Index,
    pub(crate) changed: Changed<Resource>,
    /// Grants that have started or stopped blocking a waiter, and are not yet updated in the
    /// session index. Emptied before the next log entry is applied.
    pub(crate) contentions: Vec<Contention>,
}

impl Locks {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key), 1, 1)
    }

    pub(crate) fn restore(
        records: CowMap<Resource, SharedLock>,
        next_token: u64,
        next_ticket: u64,
    ) -> Self {
        Self {
            index: Index::of(&records),
            records,
            next_token,
            next_ticket,
            changed: Changed::default(),
            contentions: Vec::new(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<Resource, SharedLock> {
        &self.records
    }

    pub(crate) fn next_token(&self) -> u64 {
        self.next_token
    }

    /// Skips the fencing tokens below `floor`.
    pub(crate) fn skip_tokens(&mut self, floor: u64) {
        self.next_token = self.next_token.max(floor.min(FENCING_TOKEN_MAX));
    }

    pub(crate) fn next_ticket(&self) -> u64 {
        self.next_ticket
    }

    pub(crate) fn leases(&self) -> usize {
        self.index.usages.total.leases
    }

    pub(crate) fn waiters(&self) -> usize {
        self.index.usages.total.waiters
    }

    pub(crate) fn get(&self, resource: &Resource) -> Option<&Lock> {
        self.records.get(resource).map(|lock| &**lock)
    }

    pub(crate) fn waiter(&self, resource: &Resource, ticket: u64) -> Option<&Waiter> {
        self.records.get(resource)?.queue.at(ticket)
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

    /// Issues a new queue ticket or session number. Both come from the same counter.
    pub(crate) fn mint_ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket - 1
    }

    /// Grants a waiter `resource`, and the other keys of a multi-key request. Returns `true` if the
    /// next waiter can be granted as well.
    pub(crate) fn grant(&mut self, resource: &Resource, grant: Grant, waiter: &Waiter) -> bool {
        let keys = waiter.granted_keys();
        self.index.multi_key += usize::from(keys.is_some());
        for other in resource.others(keys) {
            self.grant_one(&other, grant.clone(), waiter);
        }
        self.grant_one(resource, grant, waiter)
    }

    fn grant_one(&mut self, resource: &Resource, grant: Grant, waiter: &Waiter) -> bool {
        let next_ticket = self.next_ticket;
        self.change(resource, |lock| {
            lock.grants.add(grant, waiter, next_ticket);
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

    /// Converts an exclusive grant to a shared grant.
    pub(crate) fn downgrade(&mut self, resource: &Resource) {
        let next_ticket = self.next_ticket;
        self.change(resource, |lock| lock.grants.downgrade(next_ticket));
    }

    /// Releases a lock with a delay: transfers the grant to a placeholder holder, whose lease ends
    /// at the cluster time `until_ms`.
    pub(crate) fn release_after(
        &mut self,
        resource: &Resource,
        holder: &Holder,
        until_ms: u64,
        now_ms: u64,
    ) {
        self.change_grant(resource, holder, |grant| {
            grant.pass_to(Holder::released(grant.fencing_token), until_ms, now_ms);
        });
    }

    /// Force-releases a grant without opening its lock: transfers it to a placeholder holder, whose lease
    /// ends at the cluster time `until_ms`, and on which no session, value or other time has an effect.
    pub(crate) fn release_by_force(
        &mut self,
        resource: &Resource,
        holder: &Holder,
        until_ms: u64,
        now_ms: u64,
    ) {
        let keys = self.keys_of_holder(resource, holder);
        for resource in resource.each(keys.as_ref()) {
            self.change(&resource, |lock| {
                lock.grants.keep_only_keys_and_mode(holder);
                lock.grants.change(holder, |grant| {
                    grant.pass_to(Holder::forced(grant.fencing_token), until_ms, now_ms);
                });
            });
        }
    }

    /// Ends the lock delay that followed the expiry of the grant with `fencing_token`. Returns
    /// `false` if there is no such delay.
    pub(crate) fn end_delay(&mut self, resource: &Resource, fencing_token: u64) -> bool {
        self.change(resource, |lock| lock.grants.end_delay(fencing_token))
    }

    /// Removes the grant with fencing token `token` from all its `keys`; `resource` is the first
    /// key. Returns the grant's holder, mode and [`Origin`], or `None` if there is no such grant.
    pub(crate) fn end_grant(
        &mut self,
        resource: &Resource,
        keys: Option<&KeySet>,
        token: u64,
        is_expired: bool,
        now_ms: u64,
    ) -> Option<(Holder, LockMode, Origin)> {
        self.index.multi_key -= usize::from(keys.is_some());
        for other in resource.others(keys) {
            self.change(&other, |lock| lock.grants.remove(token, is_expired, now_ms));
        }
        self.change(resource, |lock| {
            lock.grants.remove(token, is_expired, now_ms)
        })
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

    /// Replaces the value of a grant that has one.
    pub(crate) fn set_value(&mut self, resource: &Resource, holder: &Holder, value: &LockValue) {
        self.change(resource, |lock| lock.grants.set_value(holder, value));
    }

    /// Applies `change` to a holder's grant, on every key of a multi-key grant.
    fn change_grant(&mut self, resource: &Resource, holder: &Holder, change: impl Fn(&mut Grant)) {
        let keys = self.keys_of_holder(resource, holder);
        for resource in resource.each(keys.as_ref()) {
            self.change(&resource, |lock| lock.grants.change(holder, &change));
        }
    }

    /// Keeps a lock held even if the client that acquired it disconnects. Called when the same
    /// grant is also returned to a second request.
    pub(crate) fn keep_on_disconnect(&mut self, resource: &Resource, holder: &Holder) {
        self.change_grant(resource, holder, |grant| grant.release_on_disconnect = None);
    }

    /// Appends a waiter to the queue of each of its keys, and assigns its queue sequence number.
    pub(crate) fn join(&mut self, resource: &Resource, mut waiter: Waiter) {
        let (ticket, is_multi_key) = (self.mint_ticket(), waiter.keys().is_some());
        waiter.ticket = ticket;
        self.index.add_waiter(resource, ticket, waiter.deadlines());
        self.index.add_multi_key_wait(resource, &waiter);
        self.change(resource, |lock| lock.queue.put(Arc::new(waiter)));
        if is_multi_key {
            self.copy_waiter(resource, ticket);
        }
    }

    /// Removes a waiter from the queues of all its keys, of which `resource` is the first.
    pub(crate) fn leave(&mut self, resource: &Resource, ticket: u64) -> Option<Arc<Waiter>> {
        let waiter = self.leave_queue(resource, ticket)?;
        (self.index).remove_waiter(resource, ticket, waiter.deadlines());
        self.index.remove_multi_key_wait(resource, &waiter);
        for other in resource.others(waiter.keys()) {
            self.leave_queue(&other, ticket);
        }
        Some(waiter)
    }

    /// Removes a waiter from one queue. An empty queue is no longer parked.
    fn leave_queue(&mut self, resource: &Resource, ticket: u64) -> Option<Arc<Waiter>> {
        let (waiter, is_unparked) = self.change(resource, |lock| {
            let was_parked = lock.queue.is_parked();
            let waiter = lock.queue.remove(ticket);
            (waiter, was_parked && lock.queue.is_empty())
        });
        if is_unparked {
            self.index.parked.remove(resource);
        }
        waiter
    }

    /// Parks or unparks the queue of a lock that has waiters.
    pub(crate) fn set_parked(&mut self, resource: &Resource, is_parked: bool) {
        self.change(resource, |lock| lock.queue.set_parked(is_parked));
        if is_parked {
            self.index.parked.insert(resource.clone());
        } else {
            self.index.parked.remove(resource);
        }
    }

    /// Modifies a waiter. `change` must not alter the holder or the ticket.
    pub(crate) fn change_waiter<T>(
        &mut self,
        resource: &Resource,
        ticket: u64,
        change: impl FnOnce(&mut Waiter) -> T,
    ) -> Option<T> {
        let changed = self.change_lead_waiter(resource, ticket, change)?;
        self.copy_waiter(resource, ticket);
        Some(changed)
    }

    /// Modifies a waiter only in the queue of its first key. After a series of such changes, the
    /// caller must remove the waiter or call [`Self::copy_waiter`].
    #[inline]
    pub(crate) fn change_lead_waiter<T>(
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
        Some(changed)
    }

    /// Sets a semaphore's limit. Current holders keep their permits. Waiters that need more permits
    /// than the new limit time out.
    pub(crate) fn set_limit(&mut self, resource: &Resource, limit: u32, now_ms: u64) {
        let ended = self.change(resource, |lock| {
            lock.grants.set_limit(limit);
            lock.queue.set_limit(limit, now_ms)
        });
        for (ticket, before_ms, after_ms) in ended {
            let (before, after) = ((before_ms, None), (after_ms, None));
            self.index.move_waiter(resource, ticket, before, after);
        }
    }

    /// Modifies a lock, creating it if absent and removing it if it is empty afterwards.
    fn change<T>(&mut self, resource: &Resource, change: impl FnOnce(&mut Lock) -> T) -> T {
        let (mut sessions, mut usage) = ([None; 2], [Usage::default(); 2]);
        // The indexes share the stored key's text. Each request has its own copy of it.
        let ((changed, before, after, stored), was_there, is_there) =
            self.records.alter(resource, |stored, lock| {
                let lock = SharedLock::make_mut(lock);
                let before = Indexed::of(lock, resource);
                (sessions[0], usage[0]) = (lock.contended_session(), Usage::of(lock, resource));
                let pool_before = PoolGrant::of(lock);
                let changed = change(lock);
                let pool_after = PoolGrant::of(lock);
                if pool_before.is_some() || pool_after.is_some() {
                    self.index.pool_grants.change(
                        stored,
                        pool_before.as_ref(),
                        pool_after.as_ref(),
                    );
                }
                let after = Indexed::of(lock, resource);
                (sessions[1], usage[1]) = (lock.contended_session(), Usage::of(lock, resource));
                ((changed, before, after, stored.clone()), !lock.is_empty())
            });
        (self.index.usages).change(&resource.tenant, usage[0], usage[1]);
        if sessions[0] != sessions[1] {
            self.note_contention(&stored, sessions);
        }
        // Most changes leave the deadlines as they are, and cost the index nothing.
        if before != after {
            self.index.remove(&before, &stored);
            self.index.add(&after, &stored);
        }
        match (was_there, is_there) {
            (false, false) => {}
            (false, true) => self.changed.added(stored),
            (true, false) => self.changed.dropped(stored),
            (true, true) => self.changed.insert(stored),
        }
        changed
    }

    /// Queues an update of the session index after a lock has changed. `sessions` holds the results
    /// of [`Lock::contended_session`] before and after that change.
    #[cold]
    fn note_contention(&mut self, resource: &Resource, sessions: [Option<(SessionId, u64)>; 2]) {
        for (held, is_contended) in sessions.into_iter().zip([false, true]) {
            self.contentions
                .extend(held.map(|(session, token)| Contention {
                    session,
                    grant: (token, resource.clone()),
                    is_contended,
                }));
        }
    }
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
