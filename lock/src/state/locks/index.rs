//! Deadlines, grantable locks, and usage per tenant. Derived from the locks.

use std::collections::{BTreeMap, BTreeSet};

use super::lock::{Lock, LockMap};
use super::pool_grants::{PoolGrant, PoolGrants};
use super::usage::{Usage, Usages};
use super::waiter::Waiter;
use crate::collections::{FairDeadlines, FairQueue};
use crate::names::{Key, Resource, TenantId};

/// A per-tenant queue of lock work, ordered by deadline, on which a client's response depends. Each
/// item is a lock key with a fencing token (for a lease) or a queue ticket (for a waiter).
pub(crate) type LockQueue = FairQueue<TenantId, (u64, Key)>;

/// Indexes over all locks. A deadline in these indexes has passed only when the cluster time is
/// strictly greater than it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// The earliest lease expiry of each lock that has a connected waiter.
    pub(crate) contended: LockQueue,
    /// The timeout of each waiter.
    pub(crate) waits: LockQueue,
    /// The waiters that can be granted their locks now. They are due at once, so deadlines are 0.
    pub(crate) grantable: LockQueue,
    /// The earliest lease expiry of each lock that has no connected waiter.
    pub(crate) uncontended: FairDeadlines<TenantId, Key>,
    /// Disconnected waiters, ordered by the time at which they lose their queue position.
    pub(crate) tickets: FairDeadlines<TenantId, Key>,
    /// The first key of each waiter, ordered by the start of its wait and by its ticket.
    pub(crate) arrivals: FairDeadlines<TenantId, Key>,
    /// Maps the ticket of each multi-key waiter to the keys that it could take now: the keys that
    /// are free and have this waiter first in their queue.
    ready: BTreeMap<u64, BTreeSet<Key>>,
    /// The number of multi-key grants, and of waiters that are in several queues.
    pub(super) multi_key: usize,
    /// The first key of each waiter that needs several keys at once, by its tenant and ticket.
    pub(crate) multi_key_waits: BTreeMap<(TenantId, u64), Key>,
    /// The locks whose queues are parked.
    pub(crate) parked: BTreeSet<Resource>,
    pub(crate) pool_grants: PoolGrants,
    pub(super) usages: Usages,
}

/// The entries that one lock has in the [`Index`], apart from its waiters' deadlines.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Indexed {
    /// `((expiry, fencing token), has_connected_waiter)` for the lock's first lease to expire.
    lease: Option<((u64, u64), bool)>,
    /// The queue ticket of the waiter that can be granted now, and that waiter's number of keys.
    grantable: Option<(u64, u32)>,
}

impl Indexed {
    pub(super) fn of(lock: &Lock, resource: &Resource) -> Self {
        // This runs twice for each change of a lock. `Lock::grantable` gives the same ticket, and
        // calling it here costs an expiry 5 % more instructions (`cargo xtask counts`).
        let first = lock.queue.first_attached();
        // A multi-key grant is indexed under its first key, and under each key that has a waiter.
        let leads = || {
            lock.grants
                .keys()
                .is_none_or(|keys| keys.is_led_by(resource))
        };
        let lease = lock
            .grants
            .first_end()
            .filter(|_| first.is_some() || leads());
        let grantable = first.and_then(|first| lock.grantable_of(first));
        crate::mutant!(PoolWaitsForFirstMember: let grantable = grantable.filter(|ticket| !lock.is_later_member(resource, *ticket)));
        Self {
            lease: lease.map(|at| (at, first.is_some())),
            grantable: grantable.map(|ticket| (ticket, lock.queue.key_count_of(ticket))),
        }
    }
}

/// The deadlines of one waiter: its timeout and, if disconnected, the loss of its queue position.
pub(super) type WaiterDeadlines = (u64, Option<u64>);

/// A pending action on one lock: granting it, or cleaning up a lease or a waiter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Due {
    /// The lock can be granted to a waiter.
    Grant(Resource),
    /// The lease or the session of the grant with this fencing token has ended.
    Lease(Resource, u64),
    /// The waiter with this queue ticket needs cleanup: it has timed out, its session has ended, or
    /// one of its requests was disconnected or cancelled.
    Wait(Resource, u64),
}

impl Index {
    pub(super) fn of(locks: &LockMap) -> Self {
        let mut index = Self::default();
        let mut leases = Vec::with_capacity(locks.len());
        let mut locks = locks.iter().peekable();
        while let Some((resource, lock)) = locks.next() {
            let mut indexed = Indexed::of(lock, &resource);
            let uncontended = indexed.lease.take_if(|(_, is_contended)| !*is_contended);
            index.add(&indexed, &resource);
            index.add_rest(&resource, lock);
            let Resource { tenant, key } = resource;
            leases.extend(uncontended.map(|(at, _)| (at, key)));
            if locks.peek().is_none_or(|(next, _)| next.tenant != tenant) {
                // In the order of their deadlines, the leases are appended, and fill their chunks.
                leases.sort_unstable_by_key(|(at, _)| *at);
                for (at, key) in leases.drain(..) {
                    index.uncontended.insert(&tenant, at, key);
                }
            }
        }
        index
    }

    /// Adds the entries of a lock that [`Indexed`] does not cover.
    fn add_rest(&mut self, resource: &Resource, lock: &Lock) {
        let usage = Usage::of(lock, resource);
        self.usages
            .change(&resource.tenant, Usage::default(), usage);
        let leading = lock.queue.iter().filter(|waiter| waiter.leads(resource));
        for waiter in leading {
            self.add_arrival(resource, waiter);
            self.add_waiter(resource, waiter.ticket, waiter.deadlines());
        }
        if lock.queue.is_parked() {
            self.parked.insert(resource.clone());
        }
        let keys = lock.grants.keys();
        self.multi_key += usize::from(keys.is_some_and(|keys| keys.is_led_by(resource)));
        self.pool_grants
            .change(resource, None, PoolGrant::of(lock).as_ref());
    }

    pub(super) fn add(&mut self, indexed: &Indexed, resource: &Resource) {
        let Resource { tenant, key } = resource;
        match indexed.lease {
            None => {}
            Some((at, false)) => self.uncontended.insert(tenant, at, key.clone()),
            Some(((ms, token), true)) => self.contended.insert(tenant, ms, (token, key.clone())),
        }
        match indexed.grantable {
            None => {}
            Some((ticket, 1)) => self.grantable.insert(tenant, 0, (ticket, key.clone())),
            Some((ticket, key_count)) => {
                let ready = self.ready.entry(ticket).or_default();
                ready.insert(key.clone());
                if let Some(first) = ready.first().filter(|_| ready.len() == key_count as usize) {
                    self.grantable.insert(tenant, 0, (ticket, first.clone()));
                }
            }
        }
    }

    pub(super) fn remove(&mut self, indexed: &Indexed, resource: &Resource) {
        let Resource { tenant, key } = resource;
        match indexed.lease {
            None => {}
            Some((at, false)) => self.uncontended.remove(tenant, at),
            Some(((ms, token), true)) => {
                _ = self.contended.remove(tenant, ms, (token, key.clone()));
            }
        }
        match indexed.grantable {
            None => {}
            Some((ticket, 1)) => _ = self.grantable.remove(tenant, 0, (ticket, key.clone())),
            Some((ticket, _)) => {
                let mut ready = self.ready.remove(&ticket).unwrap_or_default();
                if let Some(first) = ready.first() {
                    self.grantable.remove(tenant, 0, (ticket, first.clone()));
                }
                ready.remove(key);
                if !ready.is_empty() {
                    self.ready.insert(ticket, ready);
                }
            }
        }
    }

    /// Adds the entries that stay the same during a wait. `lead` is the waiter's first lock.
    pub(super) fn add_arrival(&mut self, lead: &Resource, waiter: &Waiter) {
        let at = (waiter.joined_ms, waiter.ticket);
        self.arrivals.insert(&lead.tenant, at, lead.key.clone());
        self.multi_key += usize::from(waiter.keys().is_some());
        if waiter.granted_keys().is_some() {
            let id = (lead.tenant.clone(), waiter.ticket);
            self.multi_key_waits.insert(id, lead.key.clone());
        }
    }

    pub(super) fn remove_arrival(&mut self, lead: &Resource, waiter: &Waiter) {
        let at = (waiter.joined_ms, waiter.ticket);
        self.arrivals.remove(&lead.tenant, at);
        self.multi_key -= usize::from(waiter.keys().is_some());
        if waiter.granted_keys().is_some() {
            let id = (lead.tenant.clone(), waiter.ticket);
            self.multi_key_waits.remove(&id);
        }
    }

    pub(super) fn add_waiter(
        &mut self,
        resource: &Resource,
        ticket: u64,
        (ends_ms, ticket_expires_ms): WaiterDeadlines,
    ) {
        self.waits
            .insert(&resource.tenant, ends_ms, (ticket, resource.key.clone()));
        if let Some(expires_ms) = ticket_expires_ms {
            self.tickets
                .insert(&resource.tenant, (expires_ms, ticket), resource.key.clone());
        }
    }

    pub(super) fn remove_waiter(
        &mut self,
        resource: &Resource,
        ticket: u64,
        (ends_ms, ticket_expires_ms): WaiterDeadlines,
    ) {
        self.waits
            .remove(&resource.tenant, ends_ms, (ticket, resource.key.clone()));
        if let Some(expires_ms) = ticket_expires_ms {
            self.tickets.remove(&resource.tenant, (expires_ms, ticket));
        }
    }

    pub(super) fn move_waiter(
        &mut self,
        resource: &Resource,
        ticket: u64,
        before: WaiterDeadlines,
        after: WaiterDeadlines,
    ) {
        if before != after {
            self.remove_waiter(resource, ticket, before);
            self.add_waiter(resource, ticket, after);
        }
    }

    pub(crate) fn first_deadline_ms(&self) -> Option<u64> {
        let urgent = [&self.waits, &self.contended].map(|queue| Some(queue.first(None)?.1));
        let others = [&self.tickets, &self.uncontended].map(FairDeadlines::first_deadline_ms);
        urgent.into_iter().chain(others).flatten().min()
    }
}
