//! The wait queue of a lock.

use evermind_lock::claim::LockMode;
use evermind_lock::command::OpId;
use evermind_lock::lock_event::{LockChange, WaitEnd};
use evermind_lock::names::{Holder, Resource};
use evermind_lock::outcome::{Event, HeldReason, Outcome, Refusal, RevokeReason};

use super::acquire::{Attempt, Terms};
use super::limits::{ANSWER_COST, DETACHED_MS};
use super::multi_key::queues_of;
use super::{Ends, Model, Subject, no};
use crate::records::{KeptAnswer, OptionsRecord, WaiterRecord, WaitingRequest};

impl WaiterRecord {
    /// The waiter's requests, including detached ones.
    pub(super) fn requests(&self) -> impl Iterator<Item = &WaitingRequest> {
        self.attached.iter().chain(&self.detached)
    }

    pub(super) fn request(&self, operation: OpId) -> Option<&WaitingRequest> {
        let mut all = self.requests();
        all.find(|request| request.operation == operation)
    }

    pub(super) fn ends_ms(&self) -> u64 {
        self.joined_ms + self.window_ms
    }

    /// `1 + min(retryAttempts, ceil(wait x retryAttempts / window))`. Retries that were made under earlier
    /// terms still count.
    pub(super) fn attempts(&self, now_ms: u64) -> u32 {
        self.terms.key_count() * (1 + self.polls(now_ms))
    }

    pub(super) fn polls(&self, now_ms: u64) -> u32 {
        let retries = u64::from(self.retry_attempts);
        let waited_ms = now_ms - self.joined_ms;
        let polls = match self.window_ms {
            0 => 0,
            window_ms => (waited_ms * retries).div_ceil(window_ms).min(retries),
        };
        let polls = u32::try_from(polls).expect("no more than retryAttempts");
        polls.max(self.polled)
    }

    pub(super) fn attempts_after_window(&self) -> u32 {
        self.terms.key_count() * (1 + self.retry_attempts.max(self.polled))
    }
}

impl Model {
    pub(super) fn waiting_request(&self, attempt: &Attempt) -> WaitingRequest {
        WaitingRequest {
            operation: attempt.operation,
            caller: attempt.caller.key,
            since_ms: self.now_ms.saturating_sub(attempt.waited_ms()),
            generation: self.generation(attempt.operation),
            name: attempt.name.clone(),
        }
    }

    /// A waiter with one request, which has no ticket yet.
    pub(super) fn waiter(
        &self,
        attempt: &Attempt,
        terms: Terms,
        claim: OptionsRecord,
    ) -> WaiterRecord {
        WaiterRecord {
            holder: attempt.holder.clone(),
            licence: attempt.caller.licence,
            ticket: 0,
            joined_ms: self.now_ms.saturating_sub(attempt.waited_ms()),
            window_ms: terms.window_ms,
            retry_attempts: terms.retry_attempts,
            polled: 0,
            credit: attempt.credit.saturating_sub(claim.key_count()),
            lease_ms: terms.lease_ms,
            fifo: terms.fifo,
            is_suspended: false,
            attached: vec![self.waiting_request(attempt)],
            detached: Vec::new(),
            position_ends_ms: None,
            names: attempt.name.iter().cloned().collect(),
            terms: claim,
        }
    }

    pub(super) fn join(&mut self, resource: &Resource, mut waiter: WaiterRecord) {
        self.tickets += 1;
        let ticket = self.tickets;
        waiter.ticket = ticket;
        waiter.is_suspended = self.must_suspend(resource, &waiter);
        let locks = queues_of(resource, &waiter.terms);
        let change = LockChange::Queued(ticket);
        self.tell_request(&locks, &waiter, change);
        *self.waiters_of.entry(resource.tenant.clone()).or_default() += locks.len();
        if waiter.terms.mode != LockMode::Exclusive || locks.len() > 1 {
            let sharing = self.sharing_of.entry(resource.tenant.clone());
            *sharing.or_default() += locks.len();
        }
        for request in waiter.requests() {
            let at = (resource.clone(), ticket);
            self.requests.insert(request.operation, at);
        }
        for lock in &locks {
            let holder = (lock.clone(), waiter.holder.clone());
            self.ticket_of.insert(holder, ticket);
            if lock != resource {
                let places = self.places.entry(lock.clone()).or_default();
                places.insert(ticket, resource.clone());
            }
        }
        let deadline = (Ends::Window, waiter.ends_ms(), ticket);
        self.deadlines
            .insert(deadline, Subject::Lock(resource.clone()));
        let queue = self.queues.entry(resource.clone()).or_default();
        queue.insert(ticket, waiter);
        self.set_connected(resource, ticket, true);
    }

    pub(super) fn leave(&mut self, resource: &Resource, ticket: u64) -> Option<WaiterRecord> {
        // Multi-key waiters for the same locks may now be grantable.
        let locks = queues_of(resource, &self.waiter_at(resource, ticket)?.terms);
        self.set_connected(resource, ticket, false);
        let queue = self.queues.get_mut(resource)?;
        let waiter = queue.remove(&ticket)?;
        if queue.is_empty() {
            self.queues.remove(resource);
        }
        if let Some(waiters) = self.waiters_of.get_mut(&resource.tenant) {
            *waiters -= locks.len();
        }
        if (waiter.terms.mode != LockMode::Exclusive || locks.len() > 1)
            && let Some(sharing) = self.sharing_of.get_mut(&resource.tenant)
        {
            *sharing -= locks.len();
        }
        for request in waiter.requests() {
            self.drop_request(request);
        }
        // A name whose request is gone costs as much as a notification.
        for _ in waiter.names.iter().skip(waiter.requests().count()) {
            self.left = self.left.saturating_sub(ANSWER_COST);
        }
        for lock in &locks {
            self.ticket_of
                .remove(&(lock.clone(), waiter.holder.clone()));
            if let Some(places) = self.places.get_mut(lock) {
                places.remove(&ticket);
                if places.is_empty() {
                    self.places.remove(lock);
                }
            }
            if self.queue_length(lock) == 0 {
                self.parked.remove(lock);
            }
            if locks.len() > 1 && self.connected.contains_key(lock) {
                self.free_since_ms.insert(lock.clone(), self.now_ms);
            }
        }
        self.deadlines
            .remove(&(Ends::Window, waiter.ends_ms(), ticket));
        if let Some(ends_ms) = waiter.position_ends_ms {
            self.deadlines.remove(&(Ends::Position, ends_ms, ticket));
        }
        Some(waiter)
    }

    pub(super) fn drop_request(&mut self, request: &WaitingRequest) {
        self.requests.remove(&request.operation);
        self.detach_processed(request);
    }

    /// Marks a request's detachment as applied to its waiter.
    pub(super) fn detach_processed(&mut self, request: &WaitingRequest) {
        let id = request.operation;
        if let Some(known) = self.nodes.get_mut(&id.node) {
            let detached = (request.generation, id.incarnation, id.sequence);
            known.unprocessed.remove(&detached);
        }
    }

    pub(super) fn set_connected(&mut self, resource: &Resource, ticket: u64, is_connected: bool) {
        let waiter = self.waiter_at(resource, ticket);
        let locks = waiter.map_or_else(Vec::new, |waiter| queues_of(resource, &waiter.terms));
        let is_suspended = waiter.is_some_and(|waiter| waiter.is_suspended);
        for (index, is_listed) in [
            (&mut self.connected, is_connected && !is_suspended),
            (&mut self.suspended, is_connected && is_suspended),
        ] {
            for lock in &locks {
                let tickets = index.entry(lock.clone()).or_default();
                if is_listed {
                    tickets.insert(ticket);
                } else {
                    tickets.remove(&ticket);
                }
                if tickets.is_empty() {
                    index.remove(lock);
                }
            }
        }
        for lock in &locks {
            self.schedule(lock);
        }
    }

    pub(super) fn waiter_at(&self, resource: &Resource, ticket: u64) -> Option<&WaiterRecord> {
        let places = self.places.get(resource);
        let first = places.and_then(|places| places.get(&ticket));
        self.queues.get(first.unwrap_or(resource))?.get(&ticket)
    }

    pub(super) fn waiter_mut(
        &mut self,
        resource: &Resource,
        ticket: u64,
    ) -> Option<&mut WaiterRecord> {
        self.queues.get_mut(resource)?.get_mut(&ticket)
    }

    pub(super) fn ticket_of(&self, resource: &Resource, holder: &Holder) -> Option<u64> {
        let holder = (resource.clone(), holder.clone());
        self.ticket_of.get(&holder).copied()
    }

    /// Reports the outcome of a wait to one of its requests.
    pub(super) fn end_request(
        &mut self,
        request: &WaitingRequest,
        resource: &Resource,
        outcome: &Outcome,
    ) {
        self.notify(Event::WaitEnded {
            operation: request.operation,
            resource: resource.clone(),
            outcome: outcome.clone(),
        });
    }

    /// Ends a wait without the lock.
    pub(super) fn end_wait(&mut self, resource: &Resource, ticket: u64, reason: HeldReason) {
        let resource = &self.waits_under(resource, ticket);
        let Some(waiter) = self.give_up(resource, ticket, WaitEnd::Refused(reason)) else {
            return;
        };
        let (attempts, due_ms) = match reason {
            HeldReason::WindowPassed => (
                waiter.attempts_after_window(),
                self.now_ms.min(waiter.ends_ms() + 1),
            ),
            _ => (waiter.attempts(self.now_ms), self.now_ms),
        };
        self.charge_rest(&waiter, attempts);
        let locks = queues_of(resource, &waiter.terms);
        let refusal = self.held(&locks, waiter.terms.pool.is_some(), reason, attempts);
        let outcome = no(refusal.clone());
        for request in waiter.requests() {
            self.due_ms.insert(request.operation, due_ms);
            self.end_request(request, resource, &outcome);
        }
        for name in &waiter.names {
            let answer = KeptAnswer::Refused(refusal.clone());
            self.resolve(resource, name, answer);
        }
    }

    /// No client reconnected in time: the waiter loses its position.
    pub(super) fn end_position(&mut self, resource: &Resource, ticket: u64) {
        let why = WaitEnd::Refused(HeldReason::Detached);
        let Some(waiter) = self.give_up(resource, ticket, why) else {
            return;
        };
        let ended_ms = waiter.position_ends_ms.unwrap_or(self.now_ms);
        let attempts = waiter.attempts(ended_ms);
        self.charge_rest(&waiter, attempts);
        let locks = queues_of(resource, &waiter.terms);
        let is_pool = waiter.terms.pool.is_some();
        let outcome = no(self.held(&locks, is_pool, HeldReason::Detached, attempts));
        for request in &waiter.detached {
            self.end_request(request, resource, &outcome);
        }
        self.drop_kept_of(resource, &waiter);
    }

    /// The API key of a request became invalid at `at_ms`. The wait ends with its last request,
    /// unless a trust rule was deleted: that counts as a disconnect.
    pub(super) fn revoke_request(&mut self, operation: OpId, at_ms: u64, reason: RevokeReason) {
        let Some((resource, ticket)) = self.requests.get(&operation).cloned() else {
            return;
        };
        let waiter = self.waiter_at(&resource, ticket);
        let request = waiter.and_then(|waiter| waiter.request(operation)).cloned();
        if let Some(request) = &request {
            self.drop_request(request);
        }
        let Some(waiter) = self.waiter_mut(&resource, ticket) else {
            return;
        };
        let attempts = waiter.attempts(at_ms);
        waiter.attached.retain(|other| other.operation != operation);
        waiter.detached.retain(|other| other.operation != operation);
        let is_over = waiter.requests().next().is_none() && reason == RevokeReason::LicenceInactive;
        // It can be sent again with another API key, even if the wait continues.
        let name = request.and_then(|request| request.name);
        let name = name.filter(|name| waiter.requests().all(|r| r.name.as_ref() != Some(name)));
        waiter.names.retain(|other| Some(other) != name.as_ref());
        if let Some(name) = name {
            self.drop_kept(&resource, &name);
        }
        self.due_ms.insert(operation, at_ms);
        self.notify(Event::WaitEnded {
            operation,
            resource: resource.clone(),
            outcome: no(Refusal::KeyRevoked { reason, attempts }),
        });
        if !is_over {
            self.keep_position(&resource, ticket, at_ms + DETACHED_MS);
        } else if let Some(waiter) = self.give_up(&resource, ticket, WaitEnd::KeyRevoked(reason)) {
            self.charge_rest(&waiter, attempts);
            self.drop_kept_of(&resource, &waiter);
        }
    }

    /// A wait is charged for one attempt when it begins, and for the rest when it ends.
    pub(super) fn charge_rest(&mut self, waiter: &WaiterRecord, attempts: u32) {
        self.charge(
            waiter.licence,
            (attempts - waiter.terms.key_count()).saturating_sub(waiter.credit),
        );
    }

    pub(super) fn drop_kept_of(&mut self, resource: &Resource, waiter: &WaiterRecord) {
        for name in &waiter.names {
            self.drop_kept(resource, name);
        }
    }
}
