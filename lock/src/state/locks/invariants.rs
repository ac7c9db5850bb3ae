//! The invariants of the lock store.

use std::collections::BTreeSet;

use super::Locks;
use super::index::Index;
use super::waiter::Waiter;
use crate::claim::LockMode;
use crate::ensure::ensure;
use crate::limits::{
    ATTACHMENTS_PER_WAITER_MAX, FENCING_TOKEN_MAX, IDEMPOTENCY_KEYS_PER_WAITER_MAX, LEASE_MS_MAX,
    LOCKS_MAX, LOCKS_PER_TENANT_MAX, LONG_LEASE_MS_MAX, WAITERS_PER_RESOURCE_MAX,
    WAITERS_PER_TENANT_MAX,
};
use crate::names::Holder;

impl Locks {
    pub(crate) fn is_index_consistent(&self) -> bool {
        Index::of(&self.records) == self.index
    }

    /// Checks all limits, and that grants are compatible, tokens and tickets are unique and already
    /// issued, and no holder waits for its own lock.
    pub(crate) fn check(&self, now_ms: u64) -> Result<(), String> {
        ensure!(self.leases() <= LOCKS_MAX, "too many locks");
        for (tenant, counts) in &self.index.usages.of_tenant {
            ensure!(
                counts.leases <= LOCKS_PER_TENANT_MAX && counts.waiters <= WAITERS_PER_TENANT_MAX,
                "{tenant} has too many locks or waiters"
            );
        }
        let mut tokens = BTreeSet::new();
        let mut tickets = BTreeSet::new();
        for (resource, lock) in self.records.iter() {
            let name = &resource.key;
            ensure!(!lock.is_empty(), "lock {name} has no holder or waiter");
            ensure!(
                lock.queue.is_empty() || lock.queue.iter().next().is_some(),
                "lock {name} is parked without a waiter"
            );
            lock.grants.check()?;
            ensure!(
                self.check_copies(resource),
                "a multi-key lock or wait on {name} differs between its keys"
            );
            let mut modes = lock.queue.iter().map(Waiter::mode);
            ensure!(
                modes.all(|mode| lock.check_kind(mode).is_ok()),
                "a waiter for {name} has an incompatible lock type or permit limit"
            );
            let is_exclusive = lock.grants.mode() == Some(LockMode::Exclusive);
            ensure!(
                lock.grants
                    .pool()
                    .is_none_or(|pool| is_exclusive && pool.contains(name)),
                "{name} is not an exclusive member of its grant's pool"
            );
            for grant in lock.grants.iter() {
                let token = grant.fencing_token;
                let leads = lock.grants.keys().is_none_or(|keys| *keys.first() == *name);
                ensure!(!leads || tokens.insert(token), "duplicate token {token}");
                ensure!(token < self.next_token, "token {token} was not granted yet");
                ensure!(token <= FENCING_TOKEN_MAX, "token {token} is too high");
                ensure!(
                    lock.grants.value().is_none()
                        || is_exclusive && grant.holder == Holder::of_value(token),
                    "the grant with a value on {name} is shared, or has a client's holder id"
                );
                // The expiry of a session's lock is its `maxHold`, which may be long in any mode.
                let has_session = lock.grants.options_of(token).session.is_some();
                let lease_ms_max = if is_exclusive || has_session {
                    LONG_LEASE_MS_MAX
                } else {
                    LEASE_MS_MAX
                };
                ensure!(
                    grant.expires_at_ms == u64::MAX
                        || grant.expires_at_ms.saturating_sub(now_ms) <= lease_ms_max,
                    "the lease on {name} is too long"
                );
                ensure!(
                    lock.queue.of(&grant.holder).is_none(),
                    "a holder of lock {name} is also in its wait queue"
                );
            }
            ensure!(
                lock.queue.len() <= WAITERS_PER_RESOURCE_MAX,
                "{name} has too many waiters"
            );
            for waiter in lock.queue.iter() {
                let (holder, ticket) = (&waiter.holder, waiter.ticket);
                ensure!(
                    !waiter.leads(resource) || tickets.insert(ticket),
                    "duplicate queue ticket {ticket}"
                );
                ensure!(
                    ticket < self.next_ticket,
                    "ticket {ticket} was not issued yet"
                );
                ensure!(
                    lock.queue.of(holder) == Some(waiter),
                    "{holder} waits twice for {name}"
                );
                ensure!(
                    waiter.attached.is_empty() == waiter.ticket_expires_ms.is_some(),
                    "waiter {holder} must have a removal deadline if and only if it is disconnected"
                );
                ensure!(
                    waiter.attached.len() <= ATTACHMENTS_PER_WAITER_MAX
                        && waiter.detached.len() <= ATTACHMENTS_PER_WAITER_MAX
                        && waiter.request_ids.len() <= IDEMPOTENCY_KEYS_PER_WAITER_MAX,
                    "{holder} has too many requests or idempotency keys"
                );
            }
        }
        Ok(())
    }
}
