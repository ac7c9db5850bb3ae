//! The billed cost of waiting for locks, and what the same waits would cost with other retry
//! settings.
//!
//! Only waits are counted. Each node counts the requests that it served, in memory.

mod by_prefix;
mod settings;

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use evermind_lock::metering::retries;
use evermind_lock::names::{Key, TenantId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::by_prefix::CostsByPrefix;
use self::settings::advised_attempts;
pub use self::settings::{Cost, RetrySettings, WAITS_MIN};

/// Length of a counting period. Reports cover the current and the previous period.
const PERIOD: Duration = Duration::from_hours(1);
/// Maximum number of tenants whose retry costs are counted in one hour.
const TENANTS_MAX: usize = 1_024;

/// An acquire that waited for a lock and was granted or timed out.
pub struct Wait<'a> {
    /// Tenant that owns the lock.
    pub tenant: &'a TenantId,
    /// Key of the lock; the first key of a multi-key request.
    pub key: &'a Key,
    /// Number of keys in the request. Each key is billed.
    pub key_count: u32,
    /// Retry settings of the request.
    pub settings: RetrySettings,
    /// Maximum wait that the request's retry settings allowed, in ms.
    pub window_ms: u64,
    /// The wait time in ms; `None` if the wait timed out.
    pub waited_ms: Option<u64>,
    /// The number of acquisition attempts that this wait was charged, including the first.
    pub attempts: u32,
}

/// The quota that the waits of one tenant have used, at one node or at several.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CostReport {
    /// The time span covered, up to 2 hours. Of several nodes, the longest.
    pub since: Duration,
    /// The totals for each retry setting.
    pub costs: BTreeMap<RetrySettings, Cost>,
}

impl CostReport {
    /// Adds the report of another node.
    pub fn merge(&mut self, other: &Self) {
        self.since = self.since.max(other.since);
        for (settings, cost) in &other.costs {
            self.add(*settings, cost);
        }
    }

    fn add(&mut self, settings: RetrySettings, cost: &Cost) {
        self.costs
            .entry(settings)
            .and_modify(|sum| sum.add(cost))
            .or_insert_with(|| cost.clone());
    }
}

type Costs = HashMap<TenantId, CostsByPrefix>;

/// The quota usage of acquires that waited in the last one to two hours, by tenant, key
/// prefix and retry settings.
pub struct RetryCosts(Mutex<Periods>);

struct Periods {
    began: Instant,
    current: Costs,
    last: Option<(Instant, Costs)>,
}

impl RetryCosts {
    /// Creates empty cost statistics whose first one-hour period starts at `now`.
    pub fn new(now: Instant) -> Self {
        Self(Mutex::new(Periods {
            began: now,
            current: Costs::new(),
            last: None,
        }))
    }

    /// Records a wait that finished at `now`. Counts at most 1,024 tenants per hour.
    pub fn note(&self, wait: &Wait<'_>, now: Instant) {
        let window_ms = wait.window_ms;
        let attempts = wait.settings.attempts;
        let charged = |attempts| {
            let waited_ms = wait.waited_ms.unwrap_or(window_ms);
            wait.key_count * (1 + retries(waited_ms, attempts, window_ms))
        };
        if wait.attempts != charged(attempts) {
            // A client can split a long wait into several requests. The cost of one such request
            // cannot be compared with the cost of a whole wait, so it is not counted.
            return;
        }
        let mut periods = self.0.lock();
        periods.turn(now);
        let known = &mut periods.current;
        if known.len() >= TENANTS_MAX && !known.contains_key(wait.tenant) {
            return;
        }
        let known = known.entry(wait.tenant.clone()).or_default();
        let cost = Cost {
            waits: 1,
            refused: wait.waited_ms.is_none().into(),
            attempts: wait.attempts.into(),
            advised_attempts: charged(advised_attempts(window_ms)).into(),
            key: wait.key.clone(),
        };
        known.add(wait.settings, cost);
    }

    /// Returns the quota used by the waits for the keys of `tenant` that start with `prefix`.
    pub fn of(&self, tenant: &TenantId, prefix: &str, now: Instant) -> CostReport {
        let mut periods = self.0.lock();
        periods.turn(now);
        let began = periods
            .last
            .as_ref()
            .map_or(periods.began, |(began, _)| *began);
        let both = periods
            .last
            .iter()
            .map(|(_, last)| last)
            .chain([&periods.current]);
        let own = both.filter_map(|period| period.get(tenant));
        let mut report = CostReport {
            since: now.duration_since(began),
            costs: BTreeMap::new(),
        };
        for (settings, cost) in own.flat_map(|own| own.under(prefix)) {
            report.add(settings, cost);
        }
        report
    }
}

impl Periods {
    fn turn(&mut self, now: Instant) {
        let since = now.duration_since(self.began);
        if since < PERIOD {
            return;
        }
        // All counts belong to the first hour: a later wait would have started a new period.
        let current = std::mem::take(&mut self.current);
        self.last = (since < 2 * PERIOD).then_some((self.began, current));
        self.began += PERIOD * u32::try_from(since.as_secs() / PERIOD.as_secs()).unwrap_or(1);
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "a test may read the clock")]
mod tests {
    use super::*;

    const DEFAULT: RetrySettings = RetrySettings {
        attempts: 10,
        delay_ms: 500,
        jitter_ms: 0,
    };

    fn note(costs: &RetryCosts, tenant: &TenantId, settings: RetrySettings, waited_ms: u64) {
        let window_ms = u64::from(settings.attempts) * settings.delay_ms;
        costs.note(
            &Wait {
                tenant,
                key: &Key::new("k").unwrap(),
                key_count: 1,
                settings,
                window_ms,
                waited_ms: (waited_ms < window_ms).then_some(waited_ms),
                attempts: 1 + retries(waited_ms, settings.attempts, window_ms),
            },
            Instant::now(),
        );
    }

    #[test]
    fn the_cost_of_the_same_waits_is_known() {
        let costs = RetryCosts::new(Instant::now());
        let acme = TenantId::new("acme").unwrap();
        for waited_ms in [100, 1_200, 4_900, 5_000] {
            note(&costs, &acme, DEFAULT, waited_ms);
        }
        let known = costs.of(&acme, "", Instant::now()).costs;
        let cost = &known[&DEFAULT];
        assert_eq!((cost.waits, cost.refused), (4, 1));
        assert_eq!((cost.attempts, cost.advised_attempts), (2 + 4 + 11 + 11, 8));
        assert!(
            costs
                .of(&TenantId::new("other").unwrap(), "", Instant::now())
                .costs
                .is_empty()
        );
    }

    #[test]
    fn old_waits_are_forgotten() {
        let costs = RetryCosts::new(Instant::now());
        let acme = TenantId::new("acme").unwrap();
        let turn_after = |hours| {
            let mut periods = costs.0.lock();
            let over = periods.began + PERIOD * hours;
            periods.turn(over);
            // Periods are compared with the real time when they are read.
            periods.began = Instant::now();
        };
        let turn = || turn_after(1);
        note(&costs, &acme, DEFAULT, 100);
        turn();
        note(&costs, &acme, DEFAULT, 100);
        assert_eq!(costs.of(&acme, "", Instant::now()).costs[&DEFAULT].waits, 2);
        turn();
        assert_eq!(costs.of(&acme, "", Instant::now()).costs[&DEFAULT].waits, 1);
        turn();
        assert!(costs.of(&acme, "", Instant::now()).costs.is_empty());
        note(&costs, &acme, DEFAULT, 100);
        turn_after(2);
        assert!(
            costs.of(&acme, "", Instant::now()).costs.is_empty(),
            "both periods have ended"
        );
    }

    #[test]
    fn the_memory_is_bounded() {
        let costs = RetryCosts::new(Instant::now());
        for number in 0..=u32::try_from(TENANTS_MAX).unwrap() {
            let tenant = TenantId::new(&number.to_string()).unwrap();
            note(&costs, &tenant, DEFAULT, 100);
        }
        let periods = costs.0.lock();
        assert_eq!(periods.current.len(), TENANTS_MAX);
    }
}
