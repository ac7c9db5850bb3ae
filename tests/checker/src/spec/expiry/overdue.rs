//! The backlog before a log entry, and the part of it that may delay a notification.

use std::collections::BTreeMap;

use evermind_lock::names::{Resource, TenantId};
use evermind_lock::outcome::{HeldReason, Outcome, Refusal};

/// The expiries, grants and revocations that were due before a log entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Overdue {
    by_tenant: BTreeMap<TenantId, u64>,
    revoked_keys: u64,
}

impl Overdue {
    /// `locks` has the lock of each expiry and each grant.
    pub(super) fn new<'a>(locks: impl Iterator<Item = &'a Resource>, revoked_keys: usize) -> Self {
        let mut by_tenant = BTreeMap::new();
        for lock in locks {
            *by_tenant.entry(lock.tenant.clone()).or_default() += 1;
        }
        Self {
            by_tenant,
            revoked_keys: revoked_keys as u64,
        }
    }

    /// Returns how many items may be processed before a wait of `tenant` ends with `outcome`.
    ///
    /// Tenants take turns at grants and timeouts. So however large another tenant's backlog
    /// is, no more of it counts than `tenant` has itself. For other outcomes all of it counts.
    pub fn ahead_of(&self, tenant: &TenantId, outcome: &Outcome) -> u64 {
        let turns = match outcome {
            Outcome::Granted(_)
            | Outcome::Refused(Refusal::LockHeld {
                reason: HeldReason::WindowPassed,
                ..
            }) => self.by_tenant.get(tenant).copied().unwrap_or(1),
            _ => u64::MAX,
        };
        let counts = self.by_tenant.values().map(|count| turns.min(*count));
        counts.sum::<u64>() + self.revoked_keys
    }
}

#[cfg(test)]
mod tests {
    use evermind_lock::names::Key;

    use super::*;

    #[test]
    fn the_backlog_of_another_tenant_excuses_one_turn_for_each_own_item() {
        let lock = |tenant| Resource {
            tenant: TenantId::new(tenant).expect("a valid tenant"),
            key: Key::new("k").expect("a valid key"),
        };
        let (honest, hostile) = (lock("honest"), lock("hostile"));
        let overdue = Overdue::new([&hostile; 100].into_iter().chain([&honest; 2]), 0);
        let timeout = Outcome::Refused(Refusal::LockHeld {
            reason: HeldReason::WindowPassed,
            attempts: 1,
            current: None,
        });
        assert_eq!(overdue.ahead_of(&honest.tenant, &timeout), 4);
        assert_eq!(overdue.ahead_of(&hostile.tenant, &timeout), 102);
    }
}
