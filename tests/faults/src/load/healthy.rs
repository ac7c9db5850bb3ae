//! Periods without a fault, in which the checker holds every operation to its deadline.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use evermind_checker::health::check_served;
use evermind_checker::history::{History, Moment};
use evermind_checker::{Health, HealthyPeriod, Violation};

use crate::load::time::Timeline;

/// A period counts from this long after the last fault.
const QUIET: Duration = Duration::from_secs(2);

/// The time for which a healed cluster is observed after `QUIET`.
const OBSERVED: Duration = Duration::from_secs(3);

/// After the last fault, every client must be served within this time.
const SERVICE_TIMEOUT_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(crate) struct HealthyPeriods(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    since: Option<Moment>,
    healed: Option<Moment>,
    periods: Vec<HealthyPeriod>,
}

impl HealthyPeriods {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a period: no fault is active.
    pub(crate) fn start(&self, timeline: &Timeline) {
        self.state().since = Some(timeline.now());
    }

    /// Ends the period, before a fault or the end of the load.
    pub(crate) fn end(&self, timeline: &Timeline) {
        let mut state = self.state();
        let until = timeline.now();
        if let Some(quiet) = state.since.take() {
            let quiet_ns = u64::try_from(QUIET.as_nanos()).expect("short");
            let from = Moment(quiet.0 + quiet_ns);
            if from < until {
                state.periods.push(HealthyPeriod {
                    quiet,
                    clear: quiet,
                    from,
                    until,
                });
            }
        }
    }

    /// Starts the period after the last fault, and sleeps while it is observed.
    pub(crate) fn observe_healed(&self, healed: Moment, timeline: &Timeline) {
        self.state().healed = Some(healed);
        self.start(timeline);
        thread::sleep(QUIET + OBSERVED);
    }

    pub(crate) fn total_ms(&self) -> u64 {
        let length = |period: &HealthyPeriod| period.until.0 - period.from.0;
        self.state().periods.iter().map(length).sum::<u64>() / 1_000_000
    }

    pub(crate) fn health(&self) -> Health {
        Health::on_real_machines(self.state().periods.clone())
    }

    /// Clients that were not served in time after the last fault.
    pub(crate) fn unserved(&self, history: &History, clients: u64) -> Vec<Violation> {
        let healed = self.state().healed;
        healed.map_or_else(Vec::new, |healed| {
            check_served(history, 0..clients, healed, SERVICE_TIMEOUT_MS)
        })
    }
}
