//! The grants, waiters and bytes that each tenant uses, and their limits.

use std::collections::BTreeMap;

use super::Locks;
use super::lock::Lock;
use crate::claim::{Claim, LockMode};
use crate::limits::{
    CLAIM_BYTES_MAX, HOLDER_BYTES_MAX, HOLDING_BYTES, LEASE_BYTES, LOCKS_MAX, LOCKS_PER_TENANT_MAX,
    WAITER_BYTES, WAITERS_MAX, WAITERS_PER_RESOURCE_MAX, WAITERS_PER_TENANT_MAX, text_bytes,
};
use crate::names::{Resource, TenantId};
use crate::outcome::Limit;
use crate::state::tenant_usage::has_room;

/// The number of leases, waiters and bytes used by one lock, one tenant or the whole lock table.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) leases: usize,
    pub(super) waiters: usize,
    /// The number of shared, semaphore and multi-key waiters. Granting such a waiter can raise the
    /// lease count, whereas granting any other waiter only replaces the previous holder's lease.
    /// A parked lock counts too, because it may have no holder.
    sharing: usize,
    bytes: usize,
}

impl Usage {
    #[inline]
    pub(super) fn of(lock: &Lock, resource: &Resource) -> Self {
        let waiters = lock.queue.len();
        let key_bytes = text_bytes(resource.key.as_str().len());
        Self {
            leases: lock.grants.count(),
            waiters,
            sharing: lock.queue.adding_leases() + usize::from(lock.queue.is_parked()),
            bytes: lock.grants.bytes(key_bytes) + waiters * (WAITER_BYTES + key_bytes),
        }
    }

    #[inline]
    fn change(&mut self, before: Self, after: Self) {
        self.leases = self.leases + after.leases - before.leases;
        self.waiters = self.waiters + after.waiters - before.waiters;
        self.sharing = self.sharing + after.sharing - before.sharing;
        self.bytes = self.bytes + after.bytes - before.bytes;
    }
}

/// The usage of the whole table, and of each tenant that has a grant or a waiter.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Usages {
    pub(super) of_tenant: BTreeMap<TenantId, Usage>,
    pub(super) total: Usage,
}

impl Usages {
    #[inline]
    pub(super) fn change(&mut self, tenant: &TenantId, before: Usage, after: Usage) {
        if before == after {
            return;
        }
        self.total.change(before, after);
        let Some(own) = self.of_tenant.get_mut(tenant) else {
            self.of_tenant.insert(tenant.clone(), after);
            return;
        };
        own.change(before, after);
        if *own == Usage::default() {
            self.of_tenant.remove(tenant);
        }
    }

    #[inline]
    fn own_and_total(&self, tenant: &TenantId) -> (Usage, Usage) {
        let own = self.of_tenant.get(tenant);
        (own.copied().unwrap_or_default(), self.total)
    }
}

impl Locks {
    pub(crate) fn lease_limit(&self, resource: &Resource, key_count: u32) -> Option<Limit> {
        // A waiter is not refused when its turn comes, so the leases that waiters can add are
        // counted in advance: those that are about to be granted, and those that wait for a shared
        // lock, a semaphore or several keys, which can be granted together. An expired lease counts
        // until it is removed.
        let new = self.index.grantable.len() + key_count as usize;
        let (own, total) = self.index.usages.own_and_total(&resource.tenant);
        let own = own.leases + own.sharing;
        let total = total.leases + total.sharing;
        if total + new > LOCKS_MAX {
            Some(Limit::Locks)
        } else if own + new > LOCKS_PER_TENANT_MAX {
            Some(Limit::LocksPerTenant)
        } else if !has_room(own, total, key_count as usize, LOCKS_MAX) {
            Some(Limit::Locks)
        } else {
            None
        }
    }

    pub(crate) fn grant_limit(&self, resource: &Resource, claim: &Claim) -> Option<Limit> {
        let each_bytes = if claim.has_options() {
            HOLDING_BYTES
        } else {
            LEASE_BYTES + text_bytes(HOLDER_BYTES_MAX)
        };
        self.lease_limit(resource, claim.options.keys.count())
            .or_else(|| self.byte_limit(resource, claim, each_bytes))
    }

    /// Returns the limit that one more waiter would exceed, if any. `waiting` is the queue length.
    pub(crate) fn waiter_limit(
        &self,
        resource: &Resource,
        waiting: usize,
        claim: &Claim,
    ) -> Option<Limit> {
        let key_count = claim.options.keys.count();
        let (own, total) = self.index.usages.own_and_total(&resource.tenant);
        let new = key_count as usize;
        if (claim.options.mode != LockMode::Exclusive || key_count > 1)
            && let Some(limit) = self.lease_limit(resource, key_count)
        {
            Some(limit)
        } else if waiting >= WAITERS_PER_RESOURCE_MAX {
            Some(Limit::WaitersPerResource)
        } else if own.waiters + new > WAITERS_PER_TENANT_MAX {
            Some(Limit::WaitersPerTenant)
        } else if !has_room(own.waiters, total.waiters, new, WAITERS_MAX) {
            Some(Limit::Waiters)
        } else {
            self.byte_limit(resource, claim, WAITER_BYTES)
        }
    }

    /// Returns the memory limit that a new grant or waiter would exceed, if any. For each of its
    /// keys, it needs `each_bytes` plus the size of the key.
    #[inline]
    pub(crate) fn byte_limit(
        &self,
        resource: &Resource,
        claim: &Claim,
        each_bytes: usize,
    ) -> Option<Limit> {
        let keys = claim.keys().iter();
        let new: usize = keys
            .map(|key| each_bytes + text_bytes(key.as_str().len()))
            .sum();
        self.limit_for_bytes(&resource.tenant, new)
    }

    /// Returns the memory limit that `new` more bytes would exceed, if any.
    #[inline]
    pub(crate) fn limit_for_bytes(&self, tenant: &TenantId, new: usize) -> Option<Limit> {
        // This saves the lookup while the pool is at most half full.
        if self.index.usages.total.bytes + new <= CLAIM_BYTES_MAX / 2 || new == 0 {
            return None;
        }
        let (own, total) = self.index.usages.own_and_total(tenant);
        (!has_room(own.bytes, total.bytes, new, CLAIM_BYTES_MAX)).then_some(Limit::ClaimBytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::Key;

    /// Returns a store in which the tenants "0", "1", and so on each use `leases` and `bytes`.
    fn used_by(tenant_count: usize, leases: usize, bytes: usize) -> Locks {
        let mut locks = Locks::new();
        let usage = Usage {
            leases,
            bytes,
            ..Usage::default()
        };
        for tenant in 0..tenant_count {
            let tenant = TenantId::new(&tenant.to_string()).unwrap();
            locks.index.usages.change(&tenant, Usage::default(), usage);
        }
        locks
    }

    fn limit_for(locks: &Locks, tenant: &str) -> Option<Limit> {
        let tenant = TenantId::new(tenant).unwrap();
        let key = Key::new("k").unwrap();
        let claim = Claim::exclusive(key.clone(), 1_000);
        locks.grant_limit(&Resource { tenant, key }, &claim)
    }

    #[test]
    fn a_greedy_tenant_leaves_locks_to_a_newcomer() {
        let locks = used_by(1, LOCKS_PER_TENANT_MAX - 1, 0);
        assert_eq!(limit_for(&locks, "0"), None);
        let locks = used_by(1, LOCKS_PER_TENANT_MAX, 0);
        assert_eq!(limit_for(&locks, "0"), Some(Limit::LocksPerTenant));
        assert_eq!(limit_for(&locks, "new"), None);
    }

    #[test]
    fn greedy_tenants_leave_locks_and_bytes_to_a_newcomer() {
        // Each tenant has 1/128 of a pool, so 120 of them leave only the reserve.
        for (leases, bytes, limit) in [
            (LOCKS_MAX / 128, 0, Limit::Locks),
            (0, CLAIM_BYTES_MAX / 128, Limit::ClaimBytes),
        ] {
            let used_by = |tenant_count| used_by(tenant_count, leases, bytes);
            assert_eq!(limit_for(&used_by(119), "0"), None);
            assert_eq!(limit_for(&used_by(120), "0"), Some(limit));
            assert_eq!(limit_for(&used_by(120), "new"), None);
            assert_eq!(limit_for(&used_by(128), "new"), Some(limit));
        }
    }
}
