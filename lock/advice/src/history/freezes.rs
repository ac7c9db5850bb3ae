//! The periods of freezes.
//!
//! Only the lock table says which freezes are in force, because the history may have missed a start
//! or an end. The history adds the ended freezes, and the exact dates of the starts that it saw.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use evermind_lock::freeze::FreezeView;
use evermind_lock::names::TenantId;
use serde::{Deserialize, Serialize};

use super::freeze_period::FreezePeriod;
use super::query::Query;
use super::time::Moment;

/// Maximum number of periods of one tenant, and of one response.
pub(super) const PERIODS_PER_TENANT_MAX: usize = 1_024;
/// Maximum number of periods of all tenants.
pub(super) const PERIODS_MAX: usize = 4_096;

impl FreezePeriod {
    fn matches(&self, query: &Query) -> bool {
        let covers = match &query.key {
            Some(key) => self.target.covers(key.as_str()),
            None => self.target.overlaps(&query.prefix),
        };
        covers && query.filter.accepts_freeze(self)
    }
}

/// The periods of each tenant, in the order of their last changes. No list is empty.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Freezes(BTreeMap<TenantId, VecDeque<FreezePeriod>>);

impl Freezes {
    /// Records the start, a change or the end of a freeze.
    pub(super) fn record(&mut self, tenant: &TenantId, period: &FreezePeriod) {
        let own = self.0.entry(tenant.clone()).or_default();
        let known = own.iter().rposition(|old| old.name() == period.name());
        let known = known.and_then(|at| own.remove(at));
        if own.len() >= PERIODS_PER_TENANT_MAX {
            own.pop_front();
        }
        own.push_back(FreezePeriod {
            started: known.map_or(period.started, |old| old.started),
            ..period.clone()
        });
        if self.0.values().map(VecDeque::len).sum::<usize>() > PERIODS_MAX
            && let Some(largest) = self.0.values_mut().max_by_key(|periods| periods.len())
        {
            largest.pop_front();
            largest.shrink_to_fit();
            self.0.retain(|_, periods| !periods.is_empty());
        }
    }

    /// Evicts the periods whose last known time is before the cluster time `ms`.
    pub(super) fn evict_before(&mut self, ms: u64) {
        self.0.retain(|_, periods| {
            periods.retain(|period| period.ended.unwrap_or(period.started).cluster_ms >= ms);
            periods.shrink_to_fit();
            !periods.is_empty()
        });
    }

    /// Lists the freezes in force by their start, and then the ended freezes by their end. Both are
    /// newest first.
    pub(super) fn list(
        &self,
        query: &Query,
        active: &[FreezeView],
        now: Moment,
    ) -> Vec<FreezePeriod> {
        let stored = || self.0.get(&query.tenant).into_iter().flatten();
        let known: BTreeMap<_, _> = stored().map(|period| (period.name(), period)).collect();
        let open = active.iter().filter_map(|view| {
            let mut period = FreezePeriod::new(view, now);
            match known.get(&period.name()) {
                Some(old) if old.ended.is_some() => return None,
                Some(old) => period.started = old.started,
                None => {}
            }
            Some(period)
        });
        let ended = stored().filter(|period| period.ended.is_some()).cloned();
        let mut found: Vec<_> = open
            .chain(ended)
            .filter(|period| period.matches(query))
            .collect();
        found.sort_by_key(|period| {
            (
                period.ended.is_some(),
                Reverse(period.ended.unwrap_or(period.started)),
            )
        });
        found.truncate(PERIODS_PER_TENANT_MAX);
        found
    }
}
