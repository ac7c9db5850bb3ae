//! The requests that are attached to a waiter.

use evermind_lock::command::{Attachment, OpId};
use evermind_lock::names::Resource;
use evermind_lock::outcome::{HeldReason, Limit, Outcome, Refusal};

use super::acquire::Attempt;
use super::limits::{ATTACHMENTS_PER_WAITER_MAX, DETACHED_MS, IDEMPOTENCY_KEYS_PER_WAITER_MAX};
use super::multi_key::queues_of;
use super::{Ends, Model, Subject, no};
use crate::records::WaitingRequest;

impl Model {
    /// Adds a request to the waiter of its uuid.
    pub(super) fn attach(
        &mut self,
        resource: &Resource,
        ticket: u64,
        attempt: &Attempt,
    ) -> Outcome {
        let now_ms = self.now_ms;
        let free = self.open_for(resource, ticket);
        let is_free = free.is_some();
        let waiter = self.waiter_at(resource, ticket);
        let claim = waiter.map_or_default(|waiter| waiter.terms.clone());
        let lease_limit =
            waiter.and_then(|waiter| self.lease_limit(resource, waiter.queue_count()));
        let Some(waiter) = self.waiter_mut(resource, ticket) else {
            return Outcome::Stale;
        };
        let new_name = attempt.name.as_ref();
        let new_name = new_name.filter(|name| !waiter.names.contains(name));
        let limit = if waiter.attached.len() >= ATTACHMENTS_PER_WAITER_MAX {
            Some(Limit::AttachmentsPerWaiter)
        } else if new_name.is_some() && waiter.names.len() >= IDEMPOTENCY_KEYS_PER_WAITER_MAX {
            Some(Limit::IdempotencyKeysPerWaiter)
        } else {
            lease_limit.filter(|_| is_free)
        };
        if let Some(limit) = limit {
            return no(Refusal::LimitReached(limit));
        }
        if let Some(mut terms) = attempt.terms {
            terms.window_ms = terms.window_ms.saturating_sub(attempt.waited_ms());
            if terms.window_ms == 0 && !is_free {
                let locks = queues_of(resource, &claim);
                return self.refuse_to_wait(&locks, claim.pool.is_some(), attempt, terms);
            }
            // The newest request decides how long the uuid waits. One that resumes is older than those that
            // are attached, and changes nothing.
            if attempt.resumed.is_none() {
                let before_ms = waiter.ends_ms();
                waiter.polled = waiter.polls(now_ms);
                waiter.window_ms = now_ms - waiter.joined_ms + terms.window_ms;
                waiter.lease_ms = terms.lease_ms;
                waiter.retry_attempts = terms.retry_attempts;
                let after_ms = waiter.ends_ms();
                self.deadlines.remove(&(Ends::Window, before_ms, ticket));
                let deadline = (Ends::Window, after_ms, ticket);
                self.deadlines
                    .insert(deadline, Subject::Lock(resource.clone()));
            }
        }
        let new_name = new_name.cloned();
        if let Some(waiter) = self.waiter_mut(resource, ticket) {
            waiter.names.extend(new_name);
        }
        let request = self.waiting_request(attempt);
        self.attach_request(resource, ticket, request);
        if let Some(free) = &free {
            // The lock was free while no client was connected: count it as free only from now.
            self.free_since_ms.remove(free);
            if let Some(granted) = self.grant_next(free, Some(attempt.operation)) {
                return granted;
            }
        }
        Outcome::Queued
    }

    pub(super) fn generation(&self, operation: OpId) -> u64 {
        let known = self.nodes.get(&operation.node);
        known.map_or(0, |known| known.detachments)
    }

    fn attach_request(&mut self, resource: &Resource, ticket: u64, request: WaitingRequest) {
        let at = (resource.clone(), ticket);
        self.requests.insert(request.operation, at);
        let Some(waiter) = self.waiter_mut(resource, ticket) else {
            return;
        };
        waiter
            .detached
            .retain(|other| other.operation != request.operation);
        waiter.attached.push(request);
        if let Some(ends_ms) = waiter.position_ends_ms.take() {
            self.deadlines.remove(&(Ends::Position, ends_ms, ticket));
        }
        self.set_connected(resource, ticket, true);
    }

    /// A waiter without a connected request keeps its position for a while.
    pub(super) fn keep_position(&mut self, resource: &Resource, ticket: u64, ends_ms: u64) {
        let Some(waiter) = self.waiter_mut(resource, ticket) else {
            return;
        };
        if waiter.attached.is_empty() && waiter.position_ends_ms.is_none() {
            waiter.position_ends_ms = Some(ends_ms);
            let deadline = (Ends::Position, ends_ms, ticket);
            self.deadlines
                .insert(deadline, Subject::Lock(resource.clone()));
            self.set_connected(resource, ticket, false);
        }
    }

    /// Detaches a request from its waiter. Returns `false` if it was not attached. `may_return`: its node
    /// is unreachable, and the client may still be connected to it.
    pub(super) fn detach(&mut self, operation: OpId, may_return: bool, ends_ms: u64) -> bool {
        let Some((resource, ticket)) = self.requests.get(&operation).cloned() else {
            return false;
        };
        let Some(waiter) = self.waiter_mut(&resource, ticket) else {
            return false;
        };
        let mut attached = waiter.attached.iter();
        let Some(at) = attached.position(|request| request.operation == operation) else {
            return false;
        };
        let request = waiter.attached.remove(at);
        let mut displaced = None;
        if may_return {
            waiter.detached.push(request.clone());
            if waiter.detached.len() > ATTACHMENTS_PER_WAITER_MAX {
                displaced = Some(waiter.detached.remove(0));
            }
        } else {
            self.requests.remove(&operation);
        }
        self.detach_processed(&request);
        self.keep_position(&resource, ticket, ends_ms);
        if let Some(displaced) = displaced {
            // The request exceeds the attachment limit. Its waiter stays.
            self.requests.remove(&displaced.operation);
            let waiter = self.waiter_at(&resource, ticket);
            let attempts = waiter.map_or(1, |waiter| waiter.attempts(self.now_ms));
            let locks = waiter.map_or_else(Vec::new, |waiter| queues_of(&resource, &waiter.terms));
            let is_pool = waiter.is_some_and(|waiter| waiter.terms.pool.is_some());
            let refusal = self.held(&locks, is_pool, HeldReason::Detached, attempts);
            self.end_request(&displaced, &resource, &no(refusal));
        }
        true
    }

    /// The client of an acquire disconnected.
    pub(super) fn abandon(&mut self, attachment: &Attachment) -> Outcome {
        let operation = attachment.operation;
        self.tombstone_operation(operation);
        self.process_due_for_request(&attachment.resource, operation);
        if self.detach(operation, false, self.now_ms + DETACHED_MS) {
            return Outcome::Done;
        }
        if let Some(ticket) = self.detached_from(attachment) {
            if let Some(waiter) = self.waiter_mut(&attachment.resource, ticket) {
                waiter.detached.retain(|other| other.operation != operation);
            }
            self.requests.remove(&operation);
            return Outcome::Done;
        }
        let member = self.find_member(|_, held| matches!(held.grant.release_on_disconnect, Some((only, _)) if only == operation));
        if let Some(member) = &member {
            self.process_due_for_request(member, operation);
        }
        self.release_undelivered(member.as_ref().unwrap_or(&attachment.resource), operation);
        Outcome::Done
    }

    fn detached_from(&self, attachment: &Attachment) -> Option<u64> {
        let (resource, ticket) = self.requests.get(&attachment.operation)?;
        (*resource == attachment.resource).then_some(*ticket)
    }

    /// The client of a detached acquire is still connected.
    pub(super) fn reattach(&mut self, attachment: &Attachment) -> Outcome {
        let resource = &attachment.resource;
        self.process_due_for_request(resource, attachment.operation);
        let Some(ticket) = self.detached_from(attachment) else {
            return Outcome::Done;
        };
        let Some(waiter) = self.waiter_at(resource, ticket) else {
            return Outcome::Done;
        };
        let free = self.open_for(resource, ticket);
        let is_free = free.is_some();
        let key_count = waiter.queue_count();
        let no_room = is_free && self.lease_limit(resource, key_count).is_some();
        let mut detached = waiter.detached.iter();
        let request = detached.find(|request| request.operation == attachment.operation);
        let Some(mut request) = request.cloned() else {
            return Outcome::Done;
        };
        let is_member = !self.is_spent(request.operation.node);
        if is_member && waiter.attached.len() < ATTACHMENTS_PER_WAITER_MAX && !no_room {
            request.generation = self.generation(request.operation);
            self.attach_request(resource, ticket, request);
            if let Some(free) = &free {
                self.free_since_ms.remove(free);
                self.grant_next(free, None);
            }
        }
        Outcome::Done
    }
}
