//! Leases and waits expire in bounded steps: see `docs/time.md`.
//!
//! Each entry has a work budget, and later entries process what is left. A command never sees that
//! backlog: everything due on its lock and its own wait is processed first.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::command::{KeyId, NodeId, OpId};
use evermind_lock::names::{Holder, Key, Resource};
use evermind_lock::outcome::{Event, HeldReason};

use super::holders::Holding;
use super::limits::{ANSWER_COST, DETACHED_MS, WORK_OF_COMMAND, WORK_OF_EXPIRE};
use super::{Deadline, Ends, Model, Subject};
use crate::records::{HeldRecord, WaiterRecord, WaitingRequest};

/// The maximum number of expiries, grants and detachments in one entry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    expire: u32,
    command: u32,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            expire: WORK_OF_EXPIRE,
            command: WORK_OF_COMMAND,
        }
    }
}

impl Budget {
    pub(super) fn of(self, is_expire: bool) -> u32 {
        if is_expire { self.expire } else { self.command }
    }
}

/// The next scheduled work on a lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Scheduled {
    /// The expiry of its first lease.
    lease: Option<Deadline>,
    /// The ticket of a waiter that can be granted the lock now.
    to_grant: Option<u64>,
}

impl Model {
    /// Sets the work budgets of an expiry entry and of a command.
    #[must_use]
    pub fn with_budget(mut self, expire: u32, command: u32) -> Self {
        self.budget = Budget { expire, command };
        self
    }

    pub(super) fn spend(&mut self) {
        self.left = self.left.saturating_sub(1);
    }

    /// Notifies a waiting request.
    pub(super) fn notify(&mut self, event: Event) {
        self.left = self.left.saturating_sub(ANSWER_COST);
        self.events.push(event);
    }

    /// To be called after the grant or the first waiter of a lock has changed.
    pub(super) fn schedule(&mut self, resource: &Resource) {
        self.schedule_one(resource);
        // Multi-key waiters that need this lock may have become grantable, or ceased to be.
        let places = self.places.get(resource).into_iter();
        let firsts: BTreeSet<_> = places.flat_map(BTreeMap::values).cloned().collect();
        for first in firsts {
            self.schedule(&first);
        }
    }

    fn schedule_one(&mut self, resource: &Resource) {
        let holding = self.holding(resource);
        let has_several = |held: &HeldRecord| held.terms.keys.is_some();
        let several = holding.is_some_and(|holding| holding.held.values().any(has_several));
        let ends = if self.connected.contains_key(resource) || several {
            Ends::ContendedLease
        } else {
            Ends::Lease
        };
        // In a multi-key grant or wait, the first lock carries the deadline and the ticket.
        let is_first = !self.taken.contains_key(resource);
        let next_end = holding.filter(|_| is_first).and_then(Holding::next_end);
        let to_grant = self.next_to_grant(resource);
        let now = Scheduled {
            lease: next_end.map(|(end_ms, token)| (ends, end_ms, token)),
            to_grant: to_grant.filter(|ticket| self.waits_under(resource, *ticket) == *resource),
        };
        let before = if now == Scheduled::default() {
            self.scheduled.remove(resource)
        } else {
            self.scheduled.insert(resource.clone(), now)
        };
        let before = before.unwrap_or_default();
        if before == now {
            return;
        }
        if let Some(deadline) = before.lease {
            self.deadlines.remove(&deadline);
        }
        if let Some(ticket) = before.to_grant {
            self.to_grant.remove(&ticket);
        }
        if let Some(deadline) = now.lease {
            self.deadlines
                .insert(deadline, Subject::Lock(resource.clone()));
        }
        if let Some(ticket) = now.to_grant {
            self.to_grant.insert(ticket, resource.clone());
        }
    }

    /// The first deadline of a kind, if it has passed.
    fn due(&self, ends: Ends) -> Option<(u64, Subject)> {
        let all = (ends, 0, 0)..=(ends, u64::MAX, u64::MAX);
        let ((_, end_ms, number), subject) = self.deadlines.range(all).next()?;
        (*end_ms < self.now_ms).then(|| (*number, subject.clone()))
    }

    /// The number of expiries and grants that are due.
    pub(super) fn overdue(&self) -> u64 {
        let kinds = [
            Ends::Window,
            Ends::ContendedLease,
            Ends::Position,
            Ends::Lease,
        ];
        let ended = kinds.into_iter().map(|ends| {
            let until = (ends, 0, 0)..(ends, self.now_ms, 0);
            self.deadlines.range(until).count()
        });
        (ended.sum::<usize>() + self.revoked.len() + self.to_grant.len()) as u64
    }

    /// Returns `true` if an expiry or a grant is due but has not been processed.
    pub fn is_behind(&self) -> bool {
        let kinds = [
            Ends::Window,
            Ends::ContendedLease,
            Ends::Position,
            Ends::Lease,
        ];
        !self.to_grant.is_empty()
            || !self.revoked.is_empty()
            || self.first_over().is_some()
            || self.first_unprocessed().is_some()
            || kinds.iter().any(|ends| self.due(*ends).is_some())
    }

    /// The waiter of the first request that was detached with its node, and whose waiter does not show it
    /// yet.
    fn first_unprocessed(&self) -> Option<(Resource, u64)> {
        self.nodes.iter().find_map(|(node, known)| {
            let (_, incarnation, sequence) = *known.unprocessed.first()?;
            let operation = OpId {
                node: *node,
                incarnation,
                sequence,
            };
            self.requests.get(&operation).cloned()
        })
    }

    /// Processes what is due, as far as the budget goes.
    pub(super) fn end_due(&mut self) {
        while self.left > 0 {
            let to_grant = self.to_grant.first_key_value().map(|(_, r)| r.clone());
            if let Some(resource) = to_grant {
                self.grant_next(&resource, None);
            } else if let Some((token, resource)) = self.contended_of_session() {
                self.end_over(&resource, token);
            } else if let Some((ticket, Subject::Lock(resource))) = self.due(Ends::Window) {
                self.process_waiter(&resource, ticket);
            } else if let Some((token, Subject::Lock(resource))) = self.due(Ends::ContendedLease) {
                self.end_over(&resource, token);
            } else if let Some((resource, ticket)) = self.first_unprocessed() {
                self.process_waiter(&resource, ticket);
            } else if let Some((key, _)) = self.revoked.first_key_value() {
                let key = *key;
                match self.first_wait_of(key) {
                    Some((resource, ticket)) => self.process_waiter(&resource, ticket),
                    None => drop(self.revoked.remove(&key)),
                }
            } else if let Some(session) = self.first_over() {
                self.end_one_of(session);
            } else if let Some((ticket, Subject::Lock(resource))) = self.due(Ends::Position) {
                self.process_waiter(&resource, ticket);
            } else if let Some((token, Subject::Lock(resource))) = self.due(Ends::Lease) {
                self.end_over(&resource, token);
            } else if let Some((_, Subject::Idempotency(id))) = self.due(Ends::Idempotency) {
                self.spend();
                self.drop_idempotency(&id);
            } else if let Some((_, Subject::Client(client))) = self.due(Ends::Client) {
                self.check_client(&client);
            } else if let Some((_, Subject::Forced(claim))) = self.due(Ends::ForcedRelease) {
                self.spend();
                self.forget_forced(&claim);
            } else if let Some(resource) = self.first_unpinned() {
                self.spend();
                self.unpin(&resource);
            } else {
                return;
            }
        }
    }

    /// Processes every wait of a key that became invalid, regardless of the budget.
    pub(super) fn process_revoked_key(&mut self, key: KeyId) {
        while self.revoked.contains_key(&key) {
            match self.first_wait_of(key) {
                Some((resource, ticket)) => self.process_waiter(&resource, ticket),
                None => drop(self.revoked.remove(&key)),
            }
        }
    }

    /// The waiter of a request with this API key.
    pub(super) fn first_wait_of(&self, key: KeyId) -> Option<(Resource, u64)> {
        let its_own = |(operation, (resource, ticket)): (&OpId, &(Resource, u64))| {
            let request = self.waiter_at(resource, *ticket)?.request(*operation)?;
            (request.caller == key).then(|| (resource.clone(), *ticket))
        };
        self.requests.iter().find_map(its_own)
    }

    /// Processes what is due on a lock and on the wait of a uuid, regardless of the budget.
    pub(super) fn process_due(&mut self, resource: &Resource, holder: &Holder) {
        if !self.is_behind() {
            return;
        }
        if let Some(ticket) = self.ticket_of(resource, holder) {
            self.process_waiter(resource, ticket);
        }
        let own = self.held_by(resource, holder);
        let own = own.filter(|own| self.last_ms(own) < self.now_ms);
        if let Some(token) = own.map(|own| own.grant.token) {
            self.end_over(resource, token);
        }
        self.process_grant(resource);
    }

    pub(super) fn process_due_for(&mut self, caller: KeyId, key: &Key, holder: &Holder) {
        if let Some((_, known)) = self.keys.get(&caller) {
            let resource = Resource {
                identity: self.licences[&known.licence].identity.clone(),
                key: key.clone(),
            };
            self.process_due(&resource, holder);
        }
    }

    pub(super) fn process_due_for_request(&mut self, resource: &Resource, operation: OpId) {
        if !self.is_behind() {
            return;
        }
        if let Some((waits_for, ticket)) = self.requests.get(&operation).cloned() {
            self.process_waiter(&waits_for, ticket);
        }
        self.process_grant(resource);
    }

    pub(super) fn process_grant(&mut self, resource: &Resource) {
        loop {
            let next_end = self.holding(resource).and_then(Holding::next_end);
            let expired = next_end.filter(|(ends_ms, _)| *ends_ms < self.now_ms);
            let expired = expired.map(|(_, token)| token);
            let Some(token) = expired.or_else(|| self.over_with_session(resource)) else {
                break;
            };
            self.end_over(resource, token);
        }
        self.grant_next(resource, None);
    }

    /// Returns `true` if a detached request has lost its wait, even if the waiter still exists.
    pub(super) fn is_lost(&self, detached: &WaitingRequest) -> bool {
        let id = detached.operation;
        let known = self.nodes.get(&id.node);
        known.is_none_or(|known| {
            known.incarnation > id.incarnation || self.now_ms > known.detached_ms + DETACHED_MS
        })
    }

    fn is_connected(&self, request: &WaitingRequest) -> bool {
        self.generation(request.operation) == request.generation
            && !self.revoked.contains_key(&request.caller)
    }

    /// The number of waiters with a connected request.
    pub(super) fn waiting(&self, resource: &Resource) -> u64 {
        let connected = self.connected.get(resource);
        connected.map_or(0, |connected| connected.len() as u64)
    }

    /// Returns `true` if a waiter has no due work that must be processed before a grant.
    pub(super) fn can_be_granted(&self, resource: &Resource, ticket: u64) -> bool {
        let Some(waiter) = self.waiter_at(resource, ticket) else {
            return false;
        };
        let is_revoked = |request: &WaitingRequest| self.revoked.contains_key(&request.caller);
        let session = waiter.terms.session;
        waiter.ends_ms() >= self.now_ms
            && session.is_none_or(|id| self.over_since_ms(id) > self.now_ms)
            && waiter.attached.iter().all(|r| self.is_connected(r))
            && !waiter.requests().any(is_revoked)
    }

    /// Processes what is due on one waiter, in the order in which it happened.
    pub(super) fn process_waiter(&mut self, resource: &Resource, ticket: u64) {
        let resource = &self.waits_under(resource, ticket);
        self.spend_for(resource, ticket);
        self.process_detached(resource, ticket);
        if !self.end_if_past(resource, ticket) {
            self.process_revoked(resource, ticket);
            self.end_if_past(resource, ticket);
        }
    }

    /// A change of a waiter counts once for each of its locks.
    fn spend_for(&mut self, resource: &Resource, ticket: u64) {
        let key_count = self
            .waiter_at(resource, ticket)
            .map_or(1, WaiterRecord::key_count);
        for _ in 0..key_count {
            self.spend();
        }
    }

    fn process_detached(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.waiter_at(resource, ticket) else {
            return;
        };
        let mut detached = Vec::new();
        for request in &waiter.attached {
            let id = request.operation;
            let known = &self.nodes[&id.node];
            if known.detachments != request.generation {
                let may_return = id.incarnation == known.incarnation;
                detached.push((known.detached_ms, id, may_return));
            }
        }
        detached.sort_unstable();
        for (at_ms, operation, may_return) in detached {
            self.spend_for(resource, ticket);
            self.detach(operation, may_return, at_ms + DETACHED_MS);
            self.events.push(Event::Detached { operation });
        }
    }

    /// Removes a waiter whose window or position has expired. Returns `true` if it is gone.
    fn end_if_past(&mut self, resource: &Resource, ticket: u64) -> bool {
        let Some(waiter) = self.waiter_at(resource, ticket) else {
            return true;
        };
        let revoked = |request: &WaitingRequest| self.revoked.get(&request.caller).map(|r| r.0);
        let revoked_ms = waiter.requests().filter_map(revoked).min();
        let position_ms = waiter.position_ends_ms.unwrap_or(u64::MAX);
        let window_ms = waiter.ends_ms();
        let session = waiter.terms.session;
        let over_ms = session.map_or(u64::MAX, |id| self.over_since_ms(id));
        let first_ms = position_ms.min(window_ms).min(over_ms.saturating_sub(1));
        if first_ms >= self.now_ms || revoked_ms.is_some_and(|ms| ms <= first_ms) {
            return false;
        }
        if over_ms <= position_ms.min(window_ms) {
            self.end_wait_of_session(resource, ticket, over_ms);
        } else if window_ms <= position_ms && waiter.wants_too_much() {
            self.end_wait_for_too_much(resource, ticket);
        } else if window_ms <= position_ms {
            self.end_wait(resource, ticket, HeldReason::WindowPassed);
        } else {
            self.end_position(resource, ticket);
        }
        true
    }

    fn process_revoked(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.waiter_at(resource, ticket) else {
            return;
        };
        let mut revoked = Vec::new();
        for request in waiter.requests() {
            if let Some((at_ms, reason)) = self.revoked.get(&request.caller) {
                revoked.push((*at_ms, request.caller, request.operation, *reason));
            }
        }
        revoked.sort_by_key(|(at_ms, caller, operation, _)| (*at_ms, *caller, *operation));
        for (at_ms, _, operation, reason) in revoked {
            self.spend_for(resource, ticket);
            self.revoke_request(operation, at_ms, reason);
        }
    }

    /// The leader cannot reach a node: its waiting requests are detached from now on.
    pub(super) fn detach_node(&mut self, node: NodeId, incarnation: u64) {
        let Some(known) = self.nodes.get(&node) else {
            return;
        };
        let generation = known.detachments;
        let has_attached = self
            .attached_of(node)
            .any(|request| request.generation == generation);
        if incarnation >= known.incarnation && has_attached {
            self.detach_all(node);
        }
    }

    fn attached_of(&self, node: NodeId) -> impl Iterator<Item = &WaitingRequest> {
        let own = self.requests.iter().filter(move |(id, _)| id.node == node);
        own.filter_map(|(id, (resource, ticket))| {
            let waiter = self.waiter_at(resource, *ticket)?;
            waiter.attached.iter().find(|r| r.operation == *id)
        })
    }

    /// All attached requests of a node count as detached from now on.
    pub(super) fn detach_all(&mut self, node: NodeId) {
        let now_ms = self.now_ms;
        let attached = self.attached_of(node);
        let unprocessed: Vec<_> = attached
            .map(|r| (r.generation, r.operation.incarnation, r.operation.sequence))
            .collect();
        if let Some(known) = self.nodes.get_mut(&node) {
            known.detachments += 1;
            known.detached_ms = now_ms;
            known.unprocessed.extend(unprocessed);
        }
    }
}
