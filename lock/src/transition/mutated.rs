//! Helpers for the seeded bugs.

use super::Transition;
use crate::lock_event::LockChange;
use crate::names::{Holder, Resource};
use crate::outcome::{Granted, Outcome};
use crate::state::locks::grant::Grant;

/// Seeded bug: shortens a grant's lease by 10 %.
pub(super) fn shortened(mut grant: Grant, lease_ms: u64) -> Grant {
    grant.expires_at_ms -= lease_ms / 10;
    grant
}

impl Transition<'_> {
    /// Seeded bug: selects the first waiter in the queue, even if its client has disconnected.
    pub(super) fn first_ticket(&self, resource: &Resource, ticket: u64) -> u64 {
        let lock = self.state.locks.get(resource);
        let first = lock.and_then(|lock| lock.queue.iter().next());
        first.map_or(ticket, |waiter| waiter.ticket)
    }

    /// Seeded bug: returns `true` if the next waiter requests only this lock.
    pub(super) fn is_plain_wait_next(&self, resource: &Resource) -> bool {
        let lock = self.state.locks.get(resource);
        let next = lock.and_then(|lock| lock.queue.at(lock.grantable()?));
        next.is_some_and(|waiter| waiter.keys().is_none())
    }

    /// Seeded bug: selects the last connected waiter in the queue instead of the first.
    pub(super) fn last_ticket(&self, resource: &Resource, ticket: u64) -> u64 {
        let lock = self.state.locks.get(resource);
        let waiters = lock.into_iter().flat_map(|lock| lock.queue.iter());
        let attached = waiters.filter(|waiter| !waiter.attached.is_empty());
        attached.last().map_or(ticket, |waiter| waiter.ticket)
    }

    /// Seeded bug: reports a grant to the second waiter, although the lock goes to the first
    /// waiter.
    pub(super) fn wake_second(&mut self, resource: &Resource) {
        let lock = self.state.locks.get(resource);
        let second = lock.and_then(|lock| lock.queue.at(lock.queue.first_attached()?));
        let Some(second) = second.cloned() else {
            return;
        };
        for request in &second.attached {
            let granted = Granted {
                holder: second.holder.clone(),
                fencing_token: self.state.locks.next_token(),
                expires_in_ms: second.lease_ms,
                waited_ms: self.now_ms() - request.since_ms,
                attempts: second.attempts(self.now_ms()),
                member: None,
            };
            self.end_wait(resource, request.operation, Outcome::Granted(granted));
        }
    }

    /// Seeded bug: releases a lock's oldest grant without checking its holder.
    pub(crate) fn end_any_grant(&mut self, resource: &Resource) -> bool {
        self.end_first_grant(resource, |_| true)
    }

    pub(crate) fn end_grant_of(&mut self, resource: &Resource, holder: &Holder) -> bool {
        self.end_first_grant(resource, |grant| grant.holder == *holder)
    }

    fn end_first_grant(&mut self, resource: &Resource, is_it: impl Fn(&Grant) -> bool) -> bool {
        let lock = self.state.locks.get(resource);
        let grant = lock.and_then(|lock| lock.grants.iter().find(|grant| is_it(grant)));
        let Some(token) = grant.map(|grant| grant.fencing_token) else {
            return false;
        };
        self.end_grant(resource, token, LockChange::Released);
        true
    }
}
