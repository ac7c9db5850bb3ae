//! The store of all locks that are held or waited for, with their deadlines.
//!
//! # Multi-key locks
//! A multi-key lock is a set of keys that are acquired atomically. Its grant or waiter is stored
//! once, in the record of its first key, which the code calls the *lead*. In memory, each other key
//! has a copy with the same fencing token or ticket. For example, a waiter for `a` and `b` is in
//! both queues, but a snapshot has it only under `a`. The copies share the key names and the whole
//! waiter, and a table without such locks pays nothing for them.
//!
//! # Pools
//! A pool is a request for any one of several keys. Its waiter is stored like a multi-key waiter,
//! but each queue treats it as a request for that key alone. The grant is an exclusive grant of one
//! member.

pub(crate) mod attachments;
pub(crate) mod descriptions;
pub(crate) mod forced_releases;
pub(crate) mod grant;
pub(crate) mod grants;
pub(crate) mod hold_off;
pub(crate) mod holders;
mod index;
pub(crate) mod lock;
pub(crate) mod pinned_limits;
mod pool_grants;
pub(crate) mod queue;
mod usage;
pub(crate) mod waiter;

use std::sync::Arc;

use self::grant::{Grant, Origin, length};
use self::grants::Grants;
use self::index::{Index, Indexed};
use self::lock::{Lock, LockMap, SharedLock};
use self::pool_grants::PoolGrant;
use self::queue::Queue;
use self::usage::Usage;
use self::waiter::Waiter;
use super::changed::Changed;
use crate::claim::LockMode;
use crate::ensure::ensure;
use crate::ids::SessionId;
use crate::key_set::KeySet;
use crate::limits::{
    ATTACHMENTS_PER_WAITER_MAX, FENCING_TOKEN_MAX, IDEMPOTENCY_KEYS_PER_WAITER_MAX, LEASE_MS_MAX,
    LOCKS_MAX, LOCKS_PER_TENANT_MAX, LONG_LEASE_MS_MAX, WAITERS_PER_RESOURCE_MAX,
    WAITERS_PER_TENANT_MAX,
};
use crate::names::{Holder, LockValue, Resource};
use crate::stage::Stage;
pub(crate) use index::{Due, LockQueue};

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
    records: LockMap,
    next_token: u64,
    next_ticket: u64,
    pub(crate) index: Index,
    pub(crate) changed: Changed<Resource>,
    /// Grants that have started or stopped blocking a waiter, and are not yet updated in the
    /// session index. Emptied before the next log entry is applied.
    pub(crate) contentions: Vec<Contention>,
}

impl Locks {
    pub(crate) fn new() -> Self {
        Self::restore(LockMap::default(), 1, 1)
    }

    pub(crate) fn restore(records: LockMap, next_token: u64, next_ticket: u64) -> Self {
        Self {
            index: Index::of(&records),
            records,
            next_token,
            next_ticket,
            changed: Changed::default(),
            contentions: Vec::new(),
        }
    }

    pub(crate) fn records(&self) -> &LockMap {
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
    pub(crate) fn issue_token(&mut self) -> u64 {
        let token = self.next_token;
        assert!(token <= FENCING_TOKEN_MAX, "the fencing tokens are used up");
        self.next_token += 1;
        token
    }

    /// Issues a new queue ticket or session number. Both come from the same counter.
    pub(crate) fn issue_ticket(&mut self) -> u64 {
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
    /// key. Returns the grant's holder, mode and [`Origin`], or `None` if there is no such grant. Also
    /// returns `true` if the first key has waiters.
    pub(crate) fn end_grant(
        &mut self,
        resource: &Resource,
        keys: Option<&KeySet>,
        token: u64,
        is_expired: bool,
        now_ms: u64,
    ) -> (Option<(Holder, LockMode, Origin)>, bool) {
        self.index.multi_key -= usize::from(keys.is_some());
        for other in resource.others(keys) {
            self.change(&other, |lock| lock.grants.remove(token, is_expired, now_ms));
        }
        self.change(resource, |lock| {
            let removed = lock.grants.remove(token, is_expired, now_ms);
            (removed, !lock.queue.is_empty())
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

    /// Replaces the latest stage of a holder's grant, on every key of a multi-key grant.
    pub(crate) fn set_stage(&mut self, resource: &Resource, holder: &Holder, stage: &Stage) {
        let keys = self.keys_of_holder(resource, holder);
        for resource in resource.each(keys.as_ref()) {
            self.change(&resource, |lock| lock.grants.set_stage(holder, stage));
        }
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
        let (ticket, is_multi_key) = (self.issue_ticket(), waiter.keys().is_some());
        waiter.ticket = ticket;
        self.index.add_waiter(resource, ticket, waiter.deadlines());
        self.index.add_arrival(resource, &waiter);
        self.change(resource, |lock| lock.queue.put(Arc::new(waiter)));
        if is_multi_key {
            self.copy_waiter(resource, ticket);
        }
    }

    /// Removes a waiter from the queues of all its keys, of which `resource` is the first.
    pub(crate) fn leave(&mut self, resource: &Resource, ticket: u64) -> Option<Arc<Waiter>> {
        let waiter = self.leave_queue(resource, ticket)?;
        (self.index).remove_waiter(resource, ticket, waiter.deadlines());
        self.index.remove_arrival(resource, &waiter);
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

    /// Modifies a waiter. `change` must not alter the holder, the ticket or the start of the wait.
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
        for (ticket, [before, after]) in ended {
            (self.index).move_waiter(resource, ticket, (before.end, None), (after.end, None));
            // A wait that began in this very millisecond is backdated.
            if before.start != after.start {
                let (arrivals, Resource { tenant, key }) = (&mut self.index.arrivals, resource);
                arrivals.remove(tenant, (before.start, ticket));
                arrivals.insert(tenant, (after.start, ticket), key.clone());
            }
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
                        &stored,
                        pool_before.as_ref(),
                        pool_after.as_ref(),
                    );
                }
                let after = Indexed::of(lock, resource);
                (sessions[1], usage[1]) = (lock.contended_session(), Usage::of(lock, resource));
                ((changed, before, after, stored), !lock.is_empty())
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

    /// Returns all keys of a holder's multi-key grant; `None` for a single key.
    fn keys_of_holder(&self, resource: &Resource, holder: &Holder) -> Option<KeySet> {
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
    pub(crate) fn available_for(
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
    fn check_copies(&self, resource: &Resource, lock: &Lock) -> bool {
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

    /// Returns the member that a request with this queue ticket would get now; `None` if no member
    /// is free for it. `lead` is any lock of the tenant.
    ///
    /// The next fencing token selects among the free members. A plain remainder would select the
    /// same member each time if a job takes as many locks as its pool has members.
    pub(crate) fn choose_member(
        &self,
        lead: &Resource,
        pool: &KeySet,
        ticket: u64,
        is_frozen: impl Fn(&Resource) -> bool,
    ) -> Option<Resource> {
        crate::mutant!(PoolTakesReservedMember: let ticket = 0);
        let is_free = |member: &Resource| {
            self.get(member).is_none_or(|lock| lock.is_free_for(ticket))
                && (!is_frozen(member) || crate::mutant!(PoolTakesFrozenMember))
        };
        let members = pool.iter().map(|key| lead.with_key(key));
        let free: Vec<_> = members.filter(is_free).collect();
        let fraction = u128::from(self.next_token().wrapping_mul(GOLDEN));
        let at = usize::try_from((fraction * free.len() as u128) >> 64).ok()?;
        free.into_iter().nth(at)
    }

    /// Returns the number of members if a client holds this lock from a pool, and otherwise 0.
    pub(crate) fn pool_size(&self, resource: &Resource) -> u32 {
        if self.index.pool_grants.is_empty() {
            return 0;
        }
        let grant = self.get(resource).and_then(PoolGrant::of);
        grant.map_or(0, |grant| grant.pool.count())
    }

    pub(crate) fn is_index_consistent(&self) -> bool {
        Index::of(&self.records) == self.index
    }

    /// Checks all limits, and that grants are compatible, tokens and tickets are unique and already
    /// issued, and no holder waits for its own lock.
    pub(crate) fn check(&self, now_ms: u64) -> Result<(), String> {
        ensure!(self.leases() <= LOCKS_MAX, "too many locks");
        for (tenant, counts) in &self.index.usages.of_tenant {
            ensure!(
                counts.leases <= LOCKS_PER_TENANT_MAX && counts.waiters <= WAITERS_PER_TENANT_MAX,
                "{tenant} has too many locks or waiters"
            );
        }
        let (mut tokens, mut tickets) = (Vec::with_capacity(self.leases()), Vec::new());
        for (ref resource, lock) in self.records.iter() {
            let name = &resource.key;
            ensure!(!lock.is_empty(), "lock {name} has no holder or waiter");
            ensure!(
                lock.queue.is_empty() || lock.queue.iter().next().is_some(),
                "lock {name} is parked without a waiter"
            );
            lock.grants.check()?;
            ensure!(
                self.check_copies(resource, lock),
                "a multi-key lock or wait on {name} differs between its keys"
            );
            let mut modes = lock.queue.iter().map(Waiter::mode);
            ensure!(
                modes.all(|mode| lock.check_kind(mode).is_ok()),
                "a waiter for {name} has an incompatible lock type or permit limit"
            );
            let is_exclusive = lock.grants.mode() == Some(LockMode::Exclusive);
            ensure!(
                lock.grants
                    .pool()
                    .is_none_or(|pool| is_exclusive && pool.contains(name)),
                "{name} is not an exclusive member of its grant's pool"
            );
            for grant in lock.grants.iter() {
                let token = grant.fencing_token;
                let leads = lock.grants.keys().is_none_or(|keys| *keys.first() == *name);
                tokens.extend(leads.then_some(token));
                ensure!(token < self.next_token, "token {token} was not granted yet");
                ensure!(token <= FENCING_TOKEN_MAX, "token {token} is too high");
                ensure!(
                    lock.grants.value().is_none()
                        || is_exclusive && grant.holder == Holder::of_value(token),
                    "the grant with a value on {name} is shared, or has a client's holder id"
                );
                // The expiry of a session's lock is its `maxHold`, which may be long in any mode.
                let has_session = lock.grants.options_of(token).session.is_some();
                let lease_ms_max = if is_exclusive || has_session {
                    LONG_LEASE_MS_MAX
                } else {
                    LEASE_MS_MAX
                };
                ensure!(
                    grant.expires_at_ms == u64::MAX
                        || grant.expires_at_ms.saturating_sub(now_ms) <= lease_ms_max,
                    "the lease on {name} is too long"
                );
                ensure!(
                    lock.queue.of(&grant.holder).is_none(),
                    "a holder of lock {name} is also in its wait queue"
                );
            }
            ensure!(
                lock.queue.len() <= WAITERS_PER_RESOURCE_MAX,
                "{name} has too many waiters"
            );
            for waiter in lock.queue.iter() {
                let (holder, ticket) = (&waiter.holder, waiter.ticket);
                tickets.extend(waiter.leads(resource).then_some(ticket));
                ensure!(
                    ticket < self.next_ticket,
                    "ticket {ticket} was not issued yet"
                );
                ensure!(
                    lock.queue.of(holder) == Some(waiter),
                    "{holder} waits twice for {name}"
                );
                ensure!(
                    waiter.attached.is_empty() == waiter.ticket_expires_ms.is_some(),
                    "waiter {holder} must have a removal deadline if and only if it is disconnected"
                );
                ensure!(
                    waiter.attached.len() <= ATTACHMENTS_PER_WAITER_MAX
                        && waiter.detached.len() <= ATTACHMENTS_PER_WAITER_MAX
                        && waiter.request_ids.len() <= IDEMPOTENCY_KEYS_PER_WAITER_MAX,
                    "{holder} has too many requests or idempotency keys"
                );
            }
        }
        check_unique(tokens, "token")?;
        check_unique(tickets, "queue ticket")
    }
}

fn check_unique(mut numbers: Vec<u64>, noun: &str) -> Result<(), String> {
    numbers.sort_unstable();
    let repeated = numbers.array_windows().find(|[one, next]| one == next);
    repeated.map_or(Ok(()), |[number, _]| {
        Err(format!("duplicate {noun} {number}"))
    })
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
    locks: &mut LockMap,
    leads: Vec<(Resource, SharedLock)>,
) -> Result<(), String> {
    for (lead, lock) in leads {
        let mut change = |other: &Resource, add: &dyn Fn(&mut Lock) -> bool| {
            let add = |_, other: &mut SharedLock| (add(SharedLock::make_mut(other)), true);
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

/// 2^64 divided by the golden ratio (Knuth, TAOCP vol. 3, section 6.4: Fibonacci hashing).
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;
