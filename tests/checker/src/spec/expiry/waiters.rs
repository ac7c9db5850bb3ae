//! The due work on one waiter: detachments, timeouts, revoked API keys and settled requests.

use evermind_lock::names::Resource;
use evermind_lock::outcome::{Event, HeldReason, Refusal};

use crate::records::{WaiterRecord, WaitingRequest};
use crate::spec::limits::DETACHED_MS;
use crate::spec::{Model, no};

impl Model {
    fn is_connected(&self, request: &WaitingRequest) -> bool {
        self.generation(request.operation) == request.generation
            && !self.revoked.contains_key(&request.caller)
    }

    /// Returns `true` if a waiter has no due work that must be processed before a grant. A waiter
    /// that is still queued after its window may be granted.
    pub(in crate::spec) fn can_be_granted(&self, resource: &Resource, ticket: u64) -> bool {
        self.waiter_at(resource, ticket).is_some_and(|waiter| {
            let is_settled = |name| self.is_settled(resource, name);
            self.is_valid(waiter) && !waiter.names.iter().any(is_settled)
        })
    }

    /// As [`Self::can_be_granted`], but ignores settled requests.
    fn is_valid(&self, waiter: &WaiterRecord) -> bool {
        let is_revoked = |request: &WaitingRequest| self.revoked.contains_key(&request.caller);
        let session = waiter.terms.session;
        (waiter.ends_ms() >= self.now_ms || !waiter.wants_too_much())
            && session.is_none_or(|id| self.unusable_since_ms(id) > self.now_ms)
            && waiter.attached.iter().all(|r| self.is_connected(r))
            && !waiter.requests().any(is_revoked)
    }

    /// Returns `true` if any work is due on a waiter, other than refusing settled requests.
    pub(in crate::spec) fn has_lapsed(&self, waiter: &WaiterRecord) -> bool {
        waiter.ends_ms() < self.now_ms
            || waiter.position_ends_ms.is_some_and(|ms| ms < self.now_ms)
            || !self.is_valid(waiter)
    }

    /// Returns `true` if any work is due on a waiter.
    pub(in crate::spec) fn is_overdue(&self, resource: &Resource, ticket: u64) -> bool {
        self.waiter_at(resource, ticket)
            .is_some_and(|waiter| self.has_lapsed(waiter) || !self.can_be_granted(resource, ticket))
    }

    /// Processes what is due on one waiter, in the order in which it happened.
    pub(in crate::spec) fn process_waiter(&mut self, resource: &Resource, ticket: u64) {
        let resource = &self.waits_under(resource, ticket);
        self.spend_for(resource, ticket);
        self.process_detached(resource, ticket);
        if !self.end_if_past(resource, ticket) {
            self.process_revoked(resource, ticket);
            self.end_if_past(resource, ticket);
            self.process_settled(resource, ticket);
        }
    }

    /// Refuses the requests that their clients have settled. The waiter keeps its position.
    fn process_settled(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.waiter_at(resource, ticket) else {
            return;
        };
        let (settled, names): (Vec<_>, Vec<_>) =
            (waiter.names.iter().cloned()).partition(|name| self.is_settled(resource, name));
        let Some(waiter) = self
            .waiter_mut(resource, ticket)
            .filter(|_| !settled.is_empty())
        else {
            return;
        };
        let is_ended =
            |r: &mut WaitingRequest| r.name.as_ref().is_some_and(|n| settled.contains(n));
        let mut ended: Vec<_> = waiter.attached.extract_if(.., is_ended).collect();
        ended.extend(waiter.detached.extract_if(.., is_ended));
        waiter.names = names;
        for name in &settled {
            self.drop_kept(resource, name);
        }
        for request in &ended {
            self.drop_request(request);
            self.due_ms.insert(request.operation, self.now_ms);
            self.end_request(request, resource, &no(Refusal::OperationStale));
        }
        self.keep_position(resource, ticket, self.now_ms + DETACHED_MS);
    }

    /// A change of a waiter counts once for each of its locks.
    pub(in crate::spec) fn spend_for(&mut self, resource: &Resource, ticket: u64) {
        let key_count = self
            .waiter_at(resource, ticket)
            .map_or(1, WaiterRecord::queue_count);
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
        let over_ms = session.map_or(u64::MAX, |id| self.unusable_since_ms(id));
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
}
