//! Leases and waits expire in bounded steps: see `docs/internals/time.md`.
//!
//! Each entry has a work budget, and later entries process what is left. A command does not see
//! that backlog: what is due on its lock and on its own wait is processed first.

mod backlog;
mod cleanup;
pub(super) mod overdue;
mod retention;
pub(super) mod round;
mod waiters;

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::command::{KeyId, NodeId, OpId};
use evermind_lock::names::Resource;
use evermind_lock::outcome::Event;

use super::holders::Holding;
use super::limits::{ANSWER_COST, DETACHED_MS, WORK_OF_COMMAND, WORK_OF_EXPIRE};
use super::multi_key::locks_of;
use super::{Deadline, Ends, Model, Overdue, Subject};
use crate::records::WaitingRequest;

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
        if let Some(first) = self.taken.get(resource).cloned() {
            self.schedule_one(&first);
        }
        // Multi-key waiters that need this lock may have become grantable, or ceased to be.
        let places = self.places.get(resource).into_iter();
        let firsts: BTreeSet<_> = places.flat_map(BTreeMap::values).cloned().collect();
        for first in firsts {
            self.schedule(&first);
        }
    }

    fn schedule_one(&mut self, resource: &Resource) {
        let holding = self.holding(resource);
        let oldest = holding.and_then(|holding| holding.held.values().next());
        let locks = oldest.map_or_else(
            || vec![resource.clone()],
            |held| locks_of(resource, &held.terms),
        );
        let ends = if locks.iter().any(|lock| self.connected.contains_key(lock)) {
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
            to_grant: to_grant.filter(|ticket| {
                let waiter = self.waiter_at(resource, *ticket);
                let keys = waiter.and_then(|waiter| waiter.terms.keys.as_ref());
                keys.is_none_or(|keys| *keys.first() == resource.key)
            }),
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
            self.to_grant.remove(&(ticket, resource.clone()));
        }
        if let Some(deadline) = now.lease {
            self.deadlines
                .insert(deadline, Subject::Lock(resource.clone()));
        }
        if let Some(ticket) = now.to_grant {
            self.to_grant.insert((ticket, resource.clone()));
        }
    }

    /// The first deadline of a kind, if it has passed.
    fn due(&self, ends: Ends) -> Option<(u64, Subject)> {
        let all = (ends, 0, 0)..=(ends, u64::MAX, u64::MAX);
        let ((_, end_ms, number), subject) = self.deadlines.range(all).next()?;
        (*end_ms < self.now_ms).then(|| (*number, subject.clone()))
    }

    /// The expiries, grants, steps of sweeps and revocations that are due.
    pub(super) fn overdue(&self) -> Overdue {
        let kinds = [
            Ends::Window,
            Ends::ContendedLease,
            Ends::Position,
            Ends::Lease,
        ];
        let due = |ends| self.deadlines.range((ends, 0, 0)..(ends, self.now_ms, 0));
        let ended = kinds.into_iter().flat_map(due);
        let locks = ended
            .filter_map(|((ends, ..), subject)| match subject {
                Subject::Lock(lock) => Some((lock, self.expiries_due(*ends, lock))),
                _ => None,
            })
            .flat_map(|(lock, count)| std::iter::repeat_n(lock, count));
        let grants = self.to_grant.iter().map(|(_, lock)| lock);
        let freezes = self.freeze_backlog();
        let steps = freezes
            .iter()
            .flat_map(|(tenant, count)| std::iter::repeat_n(tenant, *count));
        Overdue::new(locks.chain(grants).chain(steps), self.revoked.len())
    }

    /// The number of expiries behind a deadline that has passed. A lock has one deadline for all
    /// its leases, but each is removed in a turn of its own.
    fn expiries_due(&self, ends: Ends, lock: &Resource) -> usize {
        match (ends, self.holding(lock)) {
            (Ends::Lease | Ends::ContendedLease, Some(holding)) => {
                let due = holding.ends().filter(|(end_ms, _)| *end_ms < self.now_ms);
                due.count()
            }
            _ => 1,
        }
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
            || !self.unswept().is_empty()
            || !self.expired_freezes().is_empty()
            || !self.sessions_over().is_empty()
            || self.settled_wait(0).is_some()
            || self.first_unprocessed().is_some()
            || kinds.iter().any(|ends| self.due(*ends).is_some())
    }

    /// The waiter of a request with this API key.
    pub(super) fn first_wait_of(&self, key: KeyId) -> Option<(Resource, u64)> {
        let its_own = |(operation, (resource, ticket)): (&OpId, &(Resource, u64))| {
            let request = self.waiter_at(resource, *ticket)?.request(*operation)?;
            (request.caller == key).then(|| (resource.clone(), *ticket))
        };
        self.requests.iter().find_map(its_own)
    }

    /// Returns `true` if a detached request has lost its wait, even if the waiter still exists.
    pub(super) fn is_lost(&self, detached: &WaitingRequest) -> bool {
        let id = detached.operation;
        let known = self.nodes.get(&id.node);
        known.is_none_or(|known| {
            known.incarnation > id.incarnation || self.now_ms > known.detached_ms + DETACHED_MS
        })
    }

    /// The number of waiters with a connected request, including suspended ones.
    pub(super) fn waiting(&self, resource: &Resource) -> u64 {
        let all = [self.connected.get(resource), self.suspended.get(resource)];
        let counts = all
            .into_iter()
            .flatten()
            .map(|tickets| tickets.len() as u64);
        counts.sum()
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

    pub(super) fn attached_of(&self, node: NodeId) -> impl Iterator<Item = &WaitingRequest> {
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
