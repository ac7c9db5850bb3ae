//! Removes the records whose retention period has passed.
//!
//! An expired record changes no outcome, but it counts towards its tenant's limits until it is
//! removed. So every entry has a budget for each kind of record, whatever the backlog has used.

use super::Transition;
use super::round::Round;
use crate::limits::{RETENTION_BUDGET_MIN, RETENTION_SHARE_DIVISOR, TURNS_PER_ROUND_MAX};
use crate::names::TenantId;
use crate::state::State;

#[derive(Clone, Copy)]
enum Kind {
    IdempotencyKey,
    Client,
    ForcedRelease,
    PinnedLimit,
}

const KINDS: [Kind; 4] = [
    Kind::IdempotencyKey,
    Kind::Client,
    Kind::ForcedRelease,
    Kind::PinnedLimit,
];

impl Kind {
    /// Returns `true` if `tenant`, or any tenant if it is `None`, has an expired record.
    #[inline]
    fn is_due(self, state: &State, tenant: Option<&TenantId>) -> bool {
        let now_ms = state.now_ms;
        match self {
            Self::IdempotencyKey => state.requests.keys.ends().due(tenant, now_ms).is_some(),
            Self::Client => state
                .requests
                .clients
                .checks()
                .due(tenant, now_ms)
                .is_some(),
            Self::ForcedRelease => state.forced_releases.ends.due(tenant, now_ms).is_some(),
            Self::PinnedLimit => state.pinned_limits.ends.due(tenant, now_ms).is_some(),
        }
    }

    fn due_tenants(self, state: &State) -> Vec<TenantId> {
        let now_ms = state.now_ms;
        let max = TURNS_PER_ROUND_MAX;
        let tenants: &mut dyn Iterator<Item = &TenantId> = match self {
            Self::IdempotencyKey => &mut state.requests.keys.ends().due_groups(now_ms, max),
            Self::Client => &mut state.requests.clients.checks().due_groups(now_ms, max),
            Self::ForcedRelease => &mut state.forced_releases.ends.due_groups(now_ms, max),
            Self::PinnedLimit => &mut state.pinned_limits.ends.due_groups(now_ms, max),
        };
        tenants.cloned().collect()
    }

    /// Removes or renews the first expired record of a tenant, and returns the units of work.
    fn expire(self, state: &mut State, tenant: &TenantId) -> usize {
        let now_ms = state.now_ms;
        match self {
            Self::IdempotencyKey => state.requests.keys.remove_expired(tenant, now_ms),
            Self::Client => return state.requests.clients.check_next(tenant, now_ms),
            Self::ForcedRelease => state.forced_releases.remove_expired(tenant, now_ms),
            Self::PinnedLimit => state.end_pinned_limit(tenant),
        }
        1
    }
}

impl Transition<'_> {
    /// Removes expired records. Each kind gets the budget that the work before it has left, and at
    /// least its share of `entry_budget`. Within a kind, tenants take turns.
    #[inline]
    pub(crate) fn expire_records(&mut self, entry_budget: u32) {
        crate::mutant!(CleanupStarved: if self.budget == 0 { return });
        let share = (entry_budget as usize / RETENTION_SHARE_DIVISOR).max(RETENTION_BUDGET_MIN);
        let mut budget = self.budget as usize;
        for kind in KINDS {
            budget = budget.max(share);
            let mut round = Round::new(self.log_index);
            while budget > 0 && kind.is_due(self.state, None) {
                let tenant = round.next(
                    || kind.due_tenants(self.state),
                    |tenant, _| {
                        kind.is_due(self.state, Some(tenant))
                            .then(|| tenant.clone())
                    },
                );
                let tenant = tenant.expect("a tenant has an expired record");
                budget = budget.saturating_sub(kind.expire(self.state, &tenant));
            }
        }
    }
}
