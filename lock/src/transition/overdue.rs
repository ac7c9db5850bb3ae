//! Removes waiters that have timed out, and requests that are disconnected or revoked.
//!
//! A node that fails, or an API key that is deleted, can have thousands of waiting requests. That
//! is too many for one log entry, so the entry only records the event and its time. Commands and
//! reads take that record into account at once. Each waiter is updated later, by a command that
//! depends on it or by the [backlog](super::backlog), with the outcome that an immediate update
//! would have had.

use super::Transition;
use crate::ids::{KeyId, OpId};
use crate::limits::{ATTACHMENTS_PER_WAITER_MAX, DETACHED_MS};
use crate::lock_event::WaitEnd;
use crate::names::Resource;
use crate::outcome::{Event, HeldReason, Outcome, Refusal, RevokeReason};
use crate::state::State;
use crate::state::accounts::revocations::Revocation;
use crate::state::locks::lock::Lock;
use crate::state::locks::waiter::{Waiter, WaitingRequest};

impl State {
    /// Returns `true` if a queued request is still connected: its node has not failed or restarted
    /// since the request was queued.
    pub(crate) fn is_connected(&self, request: &WaitingRequest) -> bool {
        let record = self.node_records.get(request.operation.node);
        record.is_some_and(|record| record.generation() == request.generation)
    }
}

impl Transition<'_> {
    /// Returns `true` if a waiter can be given the lock without prior cleanup: its session is open,
    /// and none of its requests has a pending disconnect or cancellation.
    ///
    /// The waiter qualifies even if its timeout has passed. Timeouts and lease expiries are
    /// processed in time order, so a waiter that is still queued had not timed out when the lock
    /// became free.
    pub(super) fn is_current(&self, resource: &Resource, ticket: u64) -> bool {
        let waiter = self.state.locks.waiter(resource, ticket);
        waiter.is_some_and(|waiter| self.is_waiter_current(resource, waiter))
    }

    fn is_waiter_current(&self, resource: &Resource, waiter: &Waiter) -> bool {
        let state = &*self.state;
        let is_settled = |name| state.requests.is_settled(resource, name);
        self.is_waiter_valid(waiter, |key| state.revocations.get(key).is_some())
            && !(state.has_settled_waits() && waiter.request_ids.iter().any(is_settled))
    }

    /// Does the checks of [`Self::is_current`], except for requests that their clients abandoned.
    #[inline]
    fn is_waiter_valid(&self, waiter: &Waiter, is_revoked: impl Fn(KeyId) -> bool) -> bool {
        let state = &*self.state;
        let has_revoked =
            |requests: &[WaitingRequest]| requests.iter().any(|request| is_revoked(request.caller));
        (waiter.ends_ms() >= state.now_ms || !waiter.mode().is_above_limit())
            && waiter
                .session()
                .is_none_or(|id| state.sessions.waits_over_ms(id) > state.now_ms)
            && !(state.attachments.has_stale()
                && waiter.attached.iter().any(|a| !state.is_connected(a)))
            && (state.revocations.is_empty()
                || !has_revoked(&waiter.attached) && !has_revoked(&waiter.detached))
    }

    /// Returns `true` if [`Self::expire_due_wait`] would change or remove a wait.
    pub(super) fn is_overdue(&self, resource: &Resource, ticket: u64) -> bool {
        let waiter = self.state.locks.waiter(resource, ticket);
        waiter.is_some_and(|waiter| {
            self.has_timed_out(waiter) || !self.is_waiter_current(resource, waiter)
        })
    }

    fn has_timed_out(&self, waiter: &Waiter) -> bool {
        let ticket_ms = waiter.ticket_expires_ms.unwrap_or(u64::MAX);
        waiter.ends_ms().min(ticket_ms) < self.now_ms()
    }

    /// Returns the tickets of a lock's overdue waits for more than `limit` permits. Abandoned
    /// requests do not count: no client reads their outcome, and each costs a lookup.
    pub(super) fn overdue_above(&self, resource: &Resource, limit: u32) -> Vec<u64> {
        let locks = &self.state.locks;
        let revocations = &self.state.revocations;
        let Some(Lock { queue, .. }) = locks.get(resource) else {
            return Vec::new();
        };
        let requests_max = queue.len() * 2 * ATTACHMENTS_PER_WAITER_MAX;
        let hash_key = self.state.accounts.api_keys().hash_key();
        let is_revoked = revocations.bulk_lookup(requests_max, hash_key);
        let above = queue
            .iter()
            .filter(|waiter| waiter.mode().permits() > limit);
        above
            .filter(|w| self.has_timed_out(w) || !self.is_waiter_valid(w, &is_revoked))
            .map(|waiter| waiter.ticket)
            .collect()
    }

    /// Processes a waiter's pending timeouts, disconnects and revocations, which may remove it.
    pub(crate) fn expire_due_wait(&mut self, resource: &Resource, ticket: u64) {
        let lead = self.state.locks.lead_of_wait(resource, ticket);
        let resource = lead.as_ref().unwrap_or(resource);
        self.spend_units(self.state.locks.key_count_of_wait(resource, ticket));
        // 1. Detach requests of unresponsive nodes first: the ticket may have expired since.
        if self.state.attachments.has_stale() {
            self.detach_stale(resource, ticket);
        }
        // 2. End the whole wait if its time is up.
        if self.end_if_due(resource, ticket) {
            return;
        }
        // 3. End the requests whose API key is refused. That may leave a ticket that has expired.
        if !self.state.revocations.is_empty() {
            self.revoke_requests(resource, ticket);
            self.end_if_due(resource, ticket);
        }
        // 4. End the requests that their clients have abandoned.
        if self.state.has_settled_waits() {
            self.end_settled_requests(resource, ticket);
        }
    }

    /// Refuses those requests of a waiter whose sequence numbers the client has abandoned. The
    /// waiter keeps its queue position for a short time, as it does after a disconnect, so that a
    /// new request with the same holder id can take over the position.
    fn end_settled_requests(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.state.locks.waiter(resource, ticket) else {
            return;
        };
        let names = waiter.request_ids.iter();
        let names = names.filter(|name| self.state.requests.is_settled(resource, name));
        let names: Vec<_> = names.cloned().collect();
        if names.is_empty() {
            return;
        }
        let is_settled = |r: &WaitingRequest| r.name.as_ref().is_some_and(|n| names.contains(n));
        let ended = waiter.requests().filter(|request| is_settled(request));
        let ended: Vec<_> = ended.map(|r| (r.caller, r.operation)).collect();
        let now_ms = self.now_ms();
        self.state.locks.change_waiter(resource, ticket, |waiter| {
            waiter.attached.retain(|request| !is_settled(request));
            waiter.detached.retain(|request| !is_settled(request));
            waiter.request_ids.retain(|name| !names.contains(name));
            if waiter.attached.is_empty() && waiter.ticket_expires_ms.is_none() {
                waiter.ticket_expires_ms = Some(now_ms.saturating_add(DETACHED_MS));
            }
        });
        for name in &names {
            self.state.requests.remove(resource, name, now_ms);
        }
        for (caller, operation) in ended {
            self.state.attachments.remove(caller, operation);
            self.end_wait(
                resource,
                operation,
                Outcome::Refused(Refusal::OperationStale),
            );
        }
    }

    /// Removes a waiter that timed out, lost its session or stayed disconnected for too long,
    /// unless one of the waiter's API keys became invalid first. Returns `true` if the waiter is no
    /// longer queued.
    fn end_if_due(&mut self, resource: &Resource, ticket: u64) -> bool {
        let Some(waiter) = self.state.locks.waiter(resource, ticket) else {
            return true;
        };
        let revocations = &self.state.revocations;
        let revocations = waiter.requests().filter_map(|r| revocations.get(r.caller));
        let revoked_ms = revocations.map(|revocation| revocation.at_ms).min();
        let window_ms = waiter.ends_ms();
        let ticket_ms = waiter.ticket_expires_ms.unwrap_or(u64::MAX);
        // By now, several reasons to end the wait may apply: for example, it timed out at 100 ms,
        // and its session expired at 120 ms. The outcome must not depend on when an entry gets to
        // the wait, so only the earliest reason counts.
        let over_ms = waiter
            .session()
            .map(|id| self.state.sessions.waits_over_ms(id));
        let session_ms = over_ms.map_or(u64::MAX, |over_ms| over_ms.saturating_sub(1));
        let first_ms = window_ms.min(ticket_ms).min(session_ms);
        if first_ms >= self.now_ms() || revoked_ms.is_some_and(|ms| ms <= first_ms) {
            return false;
        }
        if session_ms < window_ms.min(ticket_ms) {
            self.end_with_session(resource, ticket, session_ms + 1);
        } else if window_ms <= ticket_ms && waiter.mode().is_above_limit() {
            self.end_above_limit(resource, ticket);
        } else if window_ms <= ticket_ms {
            self.refuse_wait(resource, ticket, HeldReason::WindowPassed);
        } else {
            self.expire_ticket(resource, ticket);
        }
        true
    }

    /// Marks a waiter's requests as disconnected if their nodes have failed or restarted.
    fn detach_stale(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.state.locks.waiter(resource, ticket) else {
            return;
        };
        let key_count = waiter.key_count();
        let mut stale = Vec::new();
        for request in &waiter.attached {
            let OpId {
                node, incarnation, ..
            } = request.operation;
            if let Some(record) = self.state.node_records.get(node)
                && record.generation() != request.generation
            {
                // A node that was restarted has lost its clients.
                let may_return = incarnation == record.incarnation();
                stale.push((request.operation, may_return, record.detached_ms()));
            }
        }
        // The last request to be detached sets the expiry of the ticket, which must count from the
        // latest disconnect. So detach the requests in the order of their disconnects.
        stale.sort_by_key(|(operation, _, at_ms)| (*at_ms, *operation));
        let last = stale.last().map(|(operation, ..)| *operation);
        for (operation, may_return, at_ms) in stale {
            self.spend_units(key_count);
            let expires_ms = at_ms.saturating_add(DETACHED_MS);
            let displaced = self.detach(operation, may_return, expires_ms);
            // A multi-key waiter has a copy in the queue of each key, and a refusal reports the
            // connected waiters of any of those queues. Only the last request can leave the waiter
            // disconnected, so the copies need an update only then.
            if Some(operation) == last {
                self.state.locks.copy_waiter(resource, ticket);
            }
            if let Some(displaced) = displaced {
                self.refuse_displaced(resource, ticket, displaced.operation);
            }
            self.events.push(Event::Detached { operation });
        }
    }

    /// Refuses a disconnected request that was dropped from its queue entry because the entry had
    /// too many disconnected requests.
    fn refuse_displaced(&mut self, resource: &Resource, ticket: u64, operation: OpId) {
        let waiter = self.state.locks.waiter(resource, ticket);
        let attempts = waiter.map_or(1, |waiter| waiter.attempts(self.now_ms()));
        let keys = waiter.map(|waiter| &waiter.options().keys);
        let refusal = self.lock_held(resource, keys, HeldReason::Detached, attempts);
        self.end_wait(resource, operation, Outcome::Refused(refusal));
    }

    /// Refuses a waiter's requests whose API keys are invalid. Removes the waiter if none remain,
    /// unless its client may return with another API key.
    fn revoke_requests(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.state.locks.waiter(resource, ticket) else {
            return;
        };
        let key_count = waiter.key_count();
        let revocations = &self.state.revocations;
        let mut revoked: Vec<_> = waiter
            .requests()
            .filter_map(|r| Some(((r.caller, r.operation), revocations.get(r.caller)?)))
            .collect();
        if revoked.is_empty() {
            return;
        }
        revoked.sort_by_key(|(request, revocation)| (revocation.at_ms, *request));
        for ((caller, operation), revocation) in revoked {
            self.spend_units(key_count);
            self.revoke_request(caller, operation, resource, ticket, revocation);
        }
        self.state.locks.copy_waiter(resource, ticket);
    }

    fn revoke_request(
        &mut self,
        caller: KeyId,
        operation: OpId,
        resource: &Resource,
        ticket: u64,
        Revocation { at_ms, reason }: Revocation,
    ) {
        self.state.attachments.remove(caller, operation);
        let locks = &mut self.state.locks;
        let changed = locks.change_lead_waiter(resource, ticket, |waiter| {
            let own = waiter.requests().find(|r| r.operation == operation);
            let own = own.and_then(|r| r.name.clone());
            waiter.attached.retain(|a| a.operation != operation);
            waiter.detached.retain(|a| a.operation != operation);
            if waiter.attached.is_empty() && waiter.ticket_expires_ms.is_none() {
                waiter.ticket_expires_ms = Some(at_ms.saturating_add(DETACHED_MS));
            }
            let freed = own.filter(|key| {
                let mut others = waiter.requests();
                others.all(|other| other.name.as_ref() != Some(key))
            });
            waiter.request_ids.retain(|key| Some(key) != freed.as_ref());
            let is_last = waiter.requests().next().is_none();
            (waiter.attempts(at_ms), is_last, freed)
        });
        let (attempts, is_last, freed) = changed.unwrap_or((1, false, None));
        // The request's idempotency key can be used again, under another API key. If the wait
        // continues, its outcome is not this request's.
        if let Some(key) = freed {
            let now_ms = self.now_ms();
            self.state.requests.remove(resource, &key, now_ms);
        }
        let refusal = Refusal::KeyRevoked { reason, attempts };
        self.end_wait(resource, operation, Outcome::Refused(refusal));
        if is_last
            && reason == RevokeReason::LicenceInactive
            && let Some(waiter) = self.give_up(resource, ticket, WaitEnd::KeyRevoked(reason))
        {
            self.charge(waiter.bill(), attempts);
            self.forget_all(resource, &waiter);
        }
    }
}
