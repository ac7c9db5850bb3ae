//! Granting a lock, and ending a grant.

use evermind_lock::claim::LockMode;
use evermind_lock::command::OpId;
use evermind_lock::lock_event::LockChange;
use evermind_lock::names::Resource;
use evermind_lock::outcome::{CurrentGrant, Event, Granted, HeldReason, Outcome, Refusal};

use super::long_locks::length;
use super::multi_key::{locks_of, queues_of};
use super::pools::member_of;
use super::{Model, no};
use crate::records::{GrantRecord, KeptAnswer, OriginRecord, WaiterRecord, WaitingRequest};

impl Model {
    /// Grants a free lock. Returns the grant for the request `answering`; all others get an event.
    pub(super) fn grant(
        &mut self,
        resource: &Resource,
        waiter: &WaiterRecord,
        answering: Option<OpId>,
    ) -> Option<Outcome> {
        self.tokens += 1;
        let (token, now_ms) = (self.tokens, self.now_ms);
        let locks = locks_of(resource, &waiter.terms);
        let free = locks
            .iter()
            .filter_map(|lock| self.free_since_ms.remove(lock));
        let free_ms = free.max().unwrap_or(now_ms);
        let attempts = waiter.attempts(now_ms);
        // Requests that were detached for too long have lost their wait.
        let is_lost =
            |request: &&WaitingRequest| waiter.detached.contains(request) && self.is_lost(request);
        let (lost, notified): (Vec<_>, Vec<_>) = waiter.requests().partition(is_lost);
        let only = match notified.as_slice() {
            [only] => {
                let own = only.name.as_ref();
                let mut names = waiter.names.clone();
                names.sort_by_key(|name| Some(name) != own);
                Some((only.operation, names))
            }
            _ => None,
        };
        // A lease that belongs to a session lasts as long as the session.
        let (mut expires_ms, mut left_ms) =
            (now_ms.saturating_add(waiter.lease_ms), waiter.lease_ms);
        if let Some(session) = waiter.terms.session {
            let max_ms = waiter.terms.max_hold_ms;
            expires_ms = max_ms.map_or(u64::MAX, |max_ms| now_ms + max_ms);
            left_ms = expires_ms.min(self.over_since_ms(session) - 1) - now_ms;
        }
        let grant = GrantRecord {
            holder: waiter.holder.clone(),
            token,
            expires_ms,
            release_on_disconnect: only,
            fifo: waiter.fifo,
            attempts,
            length_ms: length(waiter.lease_ms),
            origin: OriginRecord {
                api_key: waiter.attached.last().expect("it is connected").caller,
                granted_ms: now_ms,
            },
        };
        self.note_grant(left_ms, &waiter.terms);
        self.hold(resource, grant, waiter);
        let ticket = (waiter.ticket > 0).then_some(waiter.ticket);
        let change = LockChange::Granted(token, ticket);
        self.tell_request(&locks, waiter, change);
        let leases = self.leases_of.entry(resource.tenant.clone());
        *leases.or_default() += locks.len();
        for lock in &locks {
            self.schedule(lock);
        }
        self.charge_rest(waiter, attempts);
        let mut answer = None;
        for request in &notified {
            // A request that came after the lock was free could not be granted earlier.
            let due_ms = free_ms.max(request.since_ms).min(now_ms);
            self.due_ms.insert(request.operation, due_ms);
            let granted = Outcome::Granted(Granted {
                holder: waiter.holder.clone(),
                fencing_token: token,
                expires_in_ms: left_ms,
                waited_ms: now_ms - request.since_ms,
                attempts,
                member: member_of(resource, &waiter.terms),
            });
            if answering == Some(request.operation) {
                answer = Some(granted);
            } else {
                self.notify(Event::WaitEnded {
                    operation: request.operation,
                    resource: resource.clone(),
                    outcome: granted,
                });
            }
        }
        for request in &lost {
            let outcome = no(self.held(
                &queues_of(resource, &waiter.terms),
                waiter.terms.pool.is_some(),
                HeldReason::Detached,
                attempts,
            ));
            self.end_request(request, resource, &outcome);
        }
        // A request that gets no event now gets this outcome when it is retried.
        for name in &waiter.names {
            let answer = KeptAnswer::Granted {
                holder: waiter.holder.clone(),
                token,
                attempts,
            };
            self.resolve(resource, name, answer);
        }
        answer
    }

    /// Grants a resource to its waiters for as long as they are compatible with its holders.
    pub(super) fn grant_next(
        &mut self,
        resource: &Resource,
        answering: Option<OpId>,
    ) -> Option<Outcome> {
        let mut answer = None;
        while self.left > 0
            && let Some(ticket) = self.next_in_queue(resource)
        {
            if self.is_frozen(resource) {
                self.park(resource);
                break;
            }
            if !self.can_be_granted(resource, ticket) {
                self.process_waiter(resource, ticket);
                continue;
            }
            if self.update_suspension(resource, ticket) {
                continue;
            }
            if !self.is_free_elsewhere(resource, ticket) {
                if !self.is_too_late(resource, ticket) {
                    break;
                }
                self.process_waiter(resource, ticket);
                continue;
            }
            let first = self.waits_under(resource, ticket);
            let waiter = self.leave(&first, ticket)?;
            let left = self.left;
            for _ in 0..waiter.queue_count() {
                self.spend();
            }
            if waiter.terms.pool.is_some() {
                let member = self.pick_member(&queues_of(&first, &waiter.terms), ticket)?;
                return answer.or(self.grant_member(&first, &member, &waiter, answering));
            }
            answer = answer.or(self.grant(&first, &waiter, answering));
            if self.readers_left > 0 && waiter.terms.mode == LockMode::Shared {
                (self.left, self.readers_left) = (left, self.readers_left - 1);
            }
        }
        answer
    }

    /// Returns `true` if a waiter's window has passed while one of its locks is still held.
    fn is_too_late(&self, resource: &Resource, ticket: u64) -> bool {
        let waiter = self.waiter_at(resource, ticket);
        let late = waiter.filter(|waiter| waiter.ends_ms() < self.now_ms);
        let locks = late.map_or_else(Vec::new, |waiter| locks_of(resource, &waiter.terms));
        locks
            .iter()
            .any(|lock| self.named_in_refusals(lock).is_some())
    }

    /// Ends the grant with this token. `how` is the event: released or force-released.
    pub(super) fn end_grant(
        &mut self,
        resource: &Resource,
        token: u64,
        how: fn(u64) -> LockChange,
    ) {
        self.remove_grant(resource, token, how(token), false);
    }

    /// Removes the grant with this token. Only an expiry begins its lock delay.
    pub(super) fn remove_grant(
        &mut self,
        resource: &Resource,
        token: u64,
        change: LockChange,
        is_expired: bool,
    ) {
        let resource = &self.kept_under(resource);
        let now_ms = self.now_ms;
        let mut locks = vec![resource.clone()];
        let Some(holding) = self.holdings.get_mut(resource) else {
            self.spend();
            return;
        };
        let mut free_ms = now_ms;
        let mut former = None;
        if let Some(held) = holding.held.remove(&token) {
            locks = locks_of(resource, &held.terms);
            let expires_ms = held.grant.expires_ms;
            if is_expired && held.terms.lock_delay_ms > 0 {
                holding.delay = Some((expires_ms + held.terms.lock_delay_ms, token));
            }
            if holding.held.is_empty() {
                holding.closed = holding.delay.take().filter(|(ms, _)| *ms >= now_ms);
            }
            if holding.closed.is_none()
                && let Some(leases) = self.leases_of.get_mut(&resource.tenant)
            {
                *leases -= locks.len();
            }
            // A lease that has run out ended at its last ms, however late it is processed.
            free_ms = now_ms.min(expires_ms.saturating_add(1));
            former = Some(held);
        } else if let Some((ends_ms, _)) = holding.closed.take() {
            free_ms = now_ms.min(ends_ms + 1);
            if let Some(leases) = self.leases_of.get_mut(&resource.tenant) {
                *leases -= 1;
            }
        }
        if holding.held.is_empty() && holding.closed.is_none() {
            self.holdings.remove(resource);
        }
        self.pooled.remove(resource);
        let mut members = 0;
        if let Some(held) = former {
            if let Some(pool) = held
                .terms
                .pool
                .as_ref()
                .filter(|_| !held.grant.holder.is_released())
            {
                members = pool.count();
            }
            let (change, held_ms) = if held.grant.holder.is_forced() {
                (LockChange::DelayEnded(token), None)
            } else {
                (change, Some(now_ms - held.grant.origin.granted_ms))
            };
            for event in self.tell(&locks, &held.grant.holder, held.terms.mode, change) {
                event.held_ms = held_ms;
            }
            self.descriptions
                .remove(&(resource.clone(), held.grant.holder));
        } else {
            self.tell_of(resource.clone(), LockChange::DelayEnded(token), None);
        }
        for lock in &locks {
            self.spend();
            self.taken.remove(lock);
            self.free_since_ms.insert(lock.clone(), free_ms);
        }
        self.hand_off(&locks);
        self.left = self.left.saturating_sub(members);
    }

    /// Offers the locks of a grant that has ended to their waiters.
    fn hand_off(&mut self, locks: &[Resource]) {
        for lock in locks {
            self.schedule(lock);
        }
        if let [only] = locks {
            self.grant_next(only, None);
        } else {
            // Each lock goes to its next waiter, in ticket order. A few per entry need no budget.
            let turns = locks.iter().map(|lock| (self.next_in_queue(lock), lock));
            let mut turns: Vec<_> = turns.filter(|(next, _)| next.is_some()).collect();
            turns.sort_by_key(|(next, _)| *next);
            let left = self.left;
            if left == 0 && self.hand_offs_left > 0 {
                (self.left, self.hand_offs_left) = (1, self.hand_offs_left - 1);
            }
            for (_, lock) in turns {
                self.grant_next(lock, None);
            }
            self.left = self.left.min(left);
        }
        for lock in locks {
            if !self.connected.contains_key(lock) {
                self.free_since_ms.remove(lock);
            }
        }
    }

    /// Releases a grant whose only client disconnected before it got the reply.
    pub(super) fn release_undelivered(&mut self, resource: &Resource, operation: OpId) {
        let held = self.holding(resource).into_iter();
        let mut undelivered = held
            .flat_map(|holding| holding.held.values())
            .filter_map(|held| {
                let (only, names) = held.grant.release_on_disconnect.clone()?;
                (only == operation).then_some((held.grant.token, names))
            });
        if let Some((token, names)) = undelivered.next() {
            // The wait was charged once, so that only one retry is free.
            for (at, name) in names.iter().enumerate() {
                self.reset(resource, name, token, at == 0);
            }
            self.end_grant(resource, token, LockChange::Released);
        }
    }

    /// The refusal of a request for these locks. It reports the first one that is held, or for a
    /// pool the member whose lease ends first.
    pub(super) fn held(
        &self,
        locks: &[Resource],
        is_pool: bool,
        reason: HeldReason,
        attempts: u32,
    ) -> Refusal {
        let grants = locks.iter().filter_map(|lock| self.current(lock));
        let mut grants: Vec<_> = grants.collect();
        if is_pool {
            grants.sort_by_key(|grant| grant.expires_in_ms);
        }
        Refusal::LockHeld {
            reason,
            attempts,
            current: grants.first().copied(),
        }
    }

    fn current(&self, resource: &Resource) -> Option<CurrentGrant> {
        // The first lease to expire. A session's leases last as long as the session.
        let holding = self.holding(resource);
        let first = holding.and_then(|holding| {
            let (_, token) = holding.next_end()?;
            Some((token, self.last_ms(holding.held.get(&token)?)))
        });
        let first = first.filter(|(_, ends_ms)| *ends_ms >= self.now_ms);
        let seen = first.or_else(|| self.named_in_refusals(resource));
        seen.map(|(fencing_token, ends_ms)| CurrentGrant {
            fencing_token,
            expires_in_ms: self.until(ends_ms),
            waiting: self.waiting(resource),
        })
    }
}
