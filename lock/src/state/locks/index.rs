//! Deadlines, grantable resources, and counts per identity. Derived from the locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::lock::Lock;
use crate::collections::{ChunkedMap, CowMap};
use crate::ids::SessionId;
use crate::names::{IdentityId, Resource};

/// Indexes over all locks. A deadline is inclusive: it passes when cluster time exceeds it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Index {
    /// For each lock with a connected waiter, the first lease to expire, by expiry and token.
    contended: ChunkedMap<Resource>,
    /// For each lock without a connected waiter, the first lease to expire.
    uncontended: ChunkedMap<Resource>,
    /// Waiters, ordered by timeout and then by queue ticket.
    waits: ChunkedMap<Resource>,
    /// Disconnected waiters, ordered by the time at which they lose their queue position.
    tickets: ChunkedMap<Resource>,
    /// Locks that can be granted now, by the queue sequence number of the waiter to grant.
    pub(super) grantable: BTreeMap<u64, Resource>,
    /// For each multi-key waiter, the locks that are free and have this waiter first in their
    /// queue.
    ready: BTreeMap<u64, BTreeSet<Resource>>,
    /// The number of multi-key grants and waits.
    pub(super) multi_key: usize,
    /// Locks that a session holds and other clients wait for, keyed by the oldest holder's session
    /// and fencing token.
    pub(super) with_session: BTreeMap<(SessionId, u64), Resource>,
    /// Counts per identity. Identities with no locks or waiters are omitted.
    pub(super) counts: BTreeMap<IdentityId, Counts>,
    pub(super) total: Counts,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) leases: usize,
    pub(super) waiters: usize,
    /// The number of shared, semaphore and multi-key waiters. Granting to these can increase the
    /// number of leases, whereas a single-key exclusive waiter only replaces the previous holder.
    pub(super) sharing: usize,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Indexed {
    /// Expiry and fencing token of the first lease to expire, and whether it is contended.
    lease: Option<((u64, u64), bool)>,
    /// The queue sequence number of the waiter to grant next, and the number of keys it waits for.
    grantable: Option<(u64, u32)>,
}

impl Indexed {
    pub(super) fn of(lock: &Lock, resource: &Resource) -> Self {
        // This runs twice for each change of a lock. `Lock::grantable` gives the same ticket, and
        // calling it here costs an expiry 5 % more instructions (`cargo xtask counts`).
        let first = lock.queue.first_attached();
        let lease = lock.grants.first_end();
        let mut lease = lease.map(|at| (at, first.is_some()));
        if let Some(keys) = lock.grants.keys() {
            // A client may wait for any of them.
            let leads = keys.is_led_by(resource);
            lease = lease.filter(|_| leads).map(|(at, _)| (at, true));
        }
        let grantable = first.and_then(|first| lock.grantable_of(first));
        Self {
            lease,
            grantable: grantable.map(|ticket| (ticket, lock.queue.key_count_of(ticket))),
        }
    }
}

/// The deadlines of one waiter: its timeout and, if disconnected, the loss of its queue position.
pub(super) type WaiterDeadlines = (u64, Option<u64>);

/// A lease or a wait whose deadline has passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Due {
    /// The lease with this fencing token has expired.
    Lease(Resource, u64),
    /// The waiter with this queue ticket, which timed out or was disconnected for too long.
    Wait(Resource, u64),
}

impl Index {
    pub(super) fn of(locks: &CowMap<Resource, Arc<Lock>>) -> Self {
        let mut index = Self::default();
        for (resource, lock) in locks.iter() {
            let sharing = lock.queue.iter().filter(|waiter| waiter.adds_lease());
            let has = Counts {
                leases: lock.grants.count(),
                waiters: lock.queue.len(),
                sharing: sharing.count(),
            };
            index.count(&resource.identity, |counts| {
                counts.leases += has.leases;
                counts.waiters += has.waiters;
                counts.sharing += has.sharing;
            });
            let leading = lock.queue.iter().filter(|waiter| waiter.leads(resource));
            for waiter in leading {
                index.multi_key += usize::from(waiter.keys().is_some());
                index.add_waiter(resource, waiter.ticket, waiter.deadlines());
            }
            let keys = lock.grants.keys();
            index.multi_key += usize::from(keys.is_some_and(|keys| keys.is_led_by(resource)));
            index.add(&Indexed::of(lock, resource), resource);
            index.move_session(resource, None, lock.contended_session(resource));
        }
        index
    }

    pub(super) fn add(&mut self, indexed: &Indexed, resource: &Resource) {
        if let Some((at, is_contended)) = indexed.lease {
            self.leases(is_contended).insert(at, resource.clone());
        }
        match indexed.grantable {
            None => {}
            Some((ticket, 1)) => {
                self.grantable.insert(ticket, resource.clone());
            }
            Some((ticket, key_count)) => {
                let ready = self.ready.entry(ticket).or_default();
                ready.insert(resource.clone());
                if ready.len() == key_count as usize
                    && let Some(first) = ready.first()
                {
                    self.grantable.insert(ticket, first.clone());
                }
            }
        }
    }

    pub(super) fn remove(&mut self, indexed: &Indexed, resource: &Resource) {
        if let Some((at, is_contended)) = indexed.lease {
            self.leases(is_contended).remove(&at);
        }
        if let Some((ticket, key_count)) = indexed.grantable {
            self.grantable.remove(&ticket);
            if key_count > 1
                && let Some(ready) = self.ready.get_mut(&ticket)
            {
                ready.remove(resource);
                if ready.is_empty() {
                    self.ready.remove(&ticket);
                }
            }
        }
    }

    fn leases(&mut self, is_contended: bool) -> &mut ChunkedMap<Resource> {
        if is_contended {
            &mut self.contended
        } else {
            &mut self.uncontended
        }
    }

    /// Updates the index of contended locks by session. A separate step, as most locks have none.
    pub(super) fn move_session(
        &mut self,
        resource: &Resource,
        before: Option<(SessionId, u64)>,
        after: Option<(SessionId, u64)>,
    ) {
        if before == after {
            return;
        }
        if let Some(held) = before {
            self.with_session.remove(&held);
        }
        if let Some(held) = after {
            self.with_session.insert(held, resource.clone());
        }
    }

    pub(super) fn add_waiter(
        &mut self,
        resource: &Resource,
        ticket: u64,
        (ends_ms, ticket_expires_ms): WaiterDeadlines,
    ) {
        self.waits.insert((ends_ms, ticket), resource.clone());
        if let Some(expires_ms) = ticket_expires_ms {
            self.tickets.insert((expires_ms, ticket), resource.clone());
        }
    }

    pub(super) fn remove_waiter(
        &mut self,
        ticket: u64,
        (ends_ms, ticket_expires_ms): WaiterDeadlines,
    ) {
        self.waits.remove(&(ends_ms, ticket));
        if let Some(expires_ms) = ticket_expires_ms {
            self.tickets.remove(&(expires_ms, ticket));
        }
    }

    pub(super) fn move_waiter(
        &mut self,
        resource: &Resource,
        ticket: u64,
        before: WaiterDeadlines,
        after: WaiterDeadlines,
    ) {
        if before.0 != after.0 {
            self.waits.remove(&(before.0, ticket));
            self.waits.insert((after.0, ticket), resource.clone());
        }
        if before.1 != after.1 {
            if let Some(expires_ms) = before.1 {
                self.tickets.remove(&(expires_ms, ticket));
            }
            if let Some(expires_ms) = after.1 {
                self.tickets.insert((expires_ms, ticket), resource.clone());
            }
        }
    }

    pub(super) fn counts(&self, identity: &IdentityId) -> Counts {
        let counts = self.counts.get(identity);
        counts.copied().unwrap_or_default()
    }

    pub(super) fn count(&mut self, identity: &IdentityId, change: impl Fn(&mut Counts)) {
        change(&mut self.total);
        let Some(counts) = self.counts.get_mut(identity) else {
            let mut counts = Counts::default();
            change(&mut counts);
            if counts != Counts::default() {
                self.counts.insert(identity.clone(), counts);
            }
            return;
        };
        change(counts);
        if *counts == Counts::default() {
            self.counts.remove(identity);
        }
    }

    /// Returns the first timed-out waiter, or else the first expired lease that blocks a waiter.
    pub(super) fn due_contended(&self, now_ms: u64) -> Option<Due> {
        first_due(&self.waits, now_ms, Due::Wait)
            .or_else(|| first_due(&self.contended, now_ms, Due::Lease))
    }

    /// Returns the first waiter disconnected for too long, or else an uncontended expired lease.
    pub(super) fn due_uncontended(&self, now_ms: u64) -> Option<Due> {
        first_due(&self.tickets, now_ms, Due::Wait)
            .or_else(|| first_due(&self.uncontended, now_ms, Due::Lease))
    }

    pub(super) fn first_deadline_ms(&self) -> Option<u64> {
        let all = [
            &self.waits,
            &self.contended,
            &self.tickets,
            &self.uncontended,
        ];
        let firsts = all.iter().filter_map(|deadlines| deadlines.first());
        firsts.map(|((deadline_ms, _), _)| deadline_ms).min()
    }
}

fn first_due(
    deadlines: &ChunkedMap<Resource>,
    now_ms: u64,
    due: fn(Resource, u64) -> Due,
) -> Option<Due> {
    let ((deadline_ms, number), resource) = deadlines.first()?;
    (deadline_ms < now_ms).then(|| due(resource.clone(), number))
}
