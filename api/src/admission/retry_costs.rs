//! What waiting for locks has cost, and what the same waits would have cost with other settings.
//!
//! Only waits are counted, so a lock without contention costs nothing here. Each node knows the requests that it has
//! answered, and forgets them when it stops.

mod by_prefix;

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use evermind_lock::metering::retries;
use evermind_lock::names::{IdentityId, Key};
use parking_lot::Mutex;

use self::by_prefix::CostsByPrefix;
use crate::contract::retry_advice::{Cost, RetrySettings, advised_attempts};

/// The counts go back for one to two periods.
const PERIOD: Duration = Duration::from_hours(1);
/// Others are not counted until the next period.
const IDENTITIES_MAX: usize = 1_024;

/// One wait that has ended.
pub(crate) struct Wait<'a> {
    pub(crate) identity: &'a IdentityId,
    pub(crate) key: &'a Key,
    /// How many locks the request waited for. Each is charged.
    pub(crate) width: u32,
    pub(crate) settings: RetrySettings,
    pub(crate) window_ms: u64,
    /// `None` if the lock was not granted within the window.
    pub(crate) waited_ms: Option<u64>,
    /// What was charged.
    pub(crate) attempts: u32,
}

type Costs = HashMap<IdentityId, CostsByPrefix>;

/// See the module's text.
pub(crate) struct RetryCosts(Mutex<Periods>);

struct Periods {
    began: Instant,
    present: Costs,
    /// When the last one began, and its costs.
    last: Option<(Instant, Costs)>,
}

impl RetryCosts {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Periods {
            began: Instant::now(),
            present: Costs::new(),
            last: None,
        }))
    }

    pub(crate) fn note(&self, wait: &Wait<'_>) {
        let (window_ms, attempts) = (wait.window_ms, wait.settings.attempts);
        let charged = |attempts| {
            let waited_ms = wait.waited_ms.unwrap_or(window_ms);
            wait.width * (1 + retries(waited_ms, attempts, window_ms))
        };
        if wait.attempts != charged(attempts) {
            // Part of a longer wait, whose other requests were charged too: nothing follows from this part alone.
            return;
        }
        let mut periods = self.0.lock();
        periods.turn(Instant::now());
        let known = &mut periods.present;
        if known.len() >= IDENTITIES_MAX && !known.contains_key(wait.identity) {
            return;
        }
        let known = known.entry(wait.identity.clone()).or_default();
        let cost = Cost {
            waits: 1,
            refused: wait.waited_ms.is_none().into(),
            attempts: wait.attempts.into(),
            advised_attempts: charged(advised_attempts(window_ms)).into(),
            key: wait.key.clone(),
        };
        known.add(wait.settings, cost);
    }

    /// The costs of an identity's locks that start with `prefix`, and how far they go back.
    pub(crate) fn of(
        &self,
        identity: &IdentityId,
        prefix: &str,
    ) -> (Duration, BTreeMap<RetrySettings, Cost>) {
        let mut periods = self.0.lock();
        periods.turn(Instant::now());
        let began = periods
            .last
            .as_ref()
            .map_or(periods.began, |(began, _)| *began);
        let both = periods
            .last
            .iter()
            .map(|(_, last)| last)
            .chain([&periods.present]);
        let own = both.filter_map(|period| period.get(identity));
        let mut costs = BTreeMap::<_, Cost>::new();
        for (settings, cost) in own.flat_map(|own| own.under(prefix)) {
            costs
                .entry(settings)
                .and_modify(|sum| sum.add(cost))
                .or_insert_with(|| cost.clone());
        }
        (began.elapsed(), costs)
    }
}

impl Periods {
    /// Begins another period if the present one is over.
    fn turn(&mut self, now: Instant) {
        let since = now.duration_since(self.began);
        if since < PERIOD {
            return;
        }
        // What was counted belongs to the first hour: later waits would have begun another.
        let present = std::mem::take(&mut self.present);
        self.last = (since < 2 * PERIOD).then_some((self.began, present));
        self.began += PERIOD * u32::try_from(since.as_secs() / PERIOD.as_secs()).unwrap_or(1);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    const DEFAULT: RetrySettings = RetrySettings {
        attempts: 10,
        delay_ms: 500,
        jitter_ms: 0,
    };

    fn note(costs: &RetryCosts, identity: &IdentityId, settings: RetrySettings, waited_ms: u64) {
        let window_ms = u64::from(settings.attempts) * settings.delay_ms;
        costs.note(&Wait {
            identity,
            key: &Key::new("k").unwrap(),
            width: 1,
            settings,
            window_ms,
            waited_ms: (waited_ms < window_ms).then_some(waited_ms),
            attempts: 1 + retries(waited_ms, settings.attempts, window_ms),
        });
    }

    #[test]
    fn the_cost_of_the_same_waits_is_known() {
        let (costs, acme) = (RetryCosts::new(), IdentityId::new("acme").unwrap());
        for waited_ms in [100, 1_200, 4_900, 5_000] {
            note(&costs, &acme, DEFAULT, waited_ms);
        }
        let (_, known) = costs.of(&acme, "");
        let cost = &known[&DEFAULT];
        assert_eq!((cost.waits, cost.refused), (4, 1));
        assert_eq!((cost.attempts, cost.advised_attempts), (2 + 4 + 11 + 11, 8));
        assert!(
            costs
                .of(&IdentityId::new("other").unwrap(), "")
                .1
                .is_empty()
        );
    }

    #[test]
    fn old_waits_are_forgotten() {
        let (costs, acme) = (RetryCosts::new(), IdentityId::new("acme").unwrap());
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
        assert_eq!(costs.of(&acme, "").1[&DEFAULT].waits, 2);
        turn();
        assert_eq!(costs.of(&acme, "").1[&DEFAULT].waits, 1);
        turn();
        assert!(costs.of(&acme, "").1.is_empty());
        note(&costs, &acme, DEFAULT, 100);
        turn_after(2);
        assert!(costs.of(&acme, "").1.is_empty(), "both periods have ended");
    }

    #[test]
    fn the_memory_is_bounded() {
        let costs = RetryCosts::new();
        for number in 0..=u32::try_from(IDENTITIES_MAX).unwrap() {
            let identity = IdentityId::new(&number.to_string()).unwrap();
            note(&costs, &identity, DEFAULT, 100);
        }
        let periods = costs.0.lock();
        assert_eq!(periods.present.len(), IDENTITIES_MAX);
    }
}
