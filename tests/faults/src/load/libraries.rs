//! The client libraries of all languages compete for locks of every kind, and increment one fenced
//! counter.
//!
//! Their requests are not recorded. They are judged by what they tell their callers.

mod caller;
mod driver;
mod judge;
mod kind;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use evermind_harness::until::{until, until_or};

use self::caller::Caller;
pub(crate) use self::driver::Driver;
use self::judge::Judge;
use self::kind::{CALLERS, KEYS, Kind};
use crate::cluster::Cluster;
use crate::load::Load;
use crate::load::kinds::Counts;

/// The command of each language's conformance driver.
pub(crate) type Commands = BTreeMap<String, Vec<String>>;

/// The interval at which a holder asks its library for the remaining time.
const POLL: Duration = Duration::from_millis(100);
/// After the last fault, each caller must get a lock within this time.
pub(super) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Libraries(Mutex<Judge>);

impl Libraries {
    fn judge(&self) -> MutexGuard<'_, Judge> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a driver for each language, and connects it to all nodes.
    pub(crate) fn start<'a>(
        &self,
        commands: &Commands,
        cluster: &Cluster,
        load: &'a Load,
    ) -> Vec<Driver<'a>> {
        let keys = KEYS.map(str::to_owned);
        load.recorder
            .with(|history| history.unrecorded.extend(keys));
        let start = |(language, words): (&String, &Vec<String>)| {
            self.judge().increments.insert(language.clone(), 0);
            let driver = Driver::start(language, words, cluster, load);
            await_features(&driver, cluster);
            driver
        };
        commands.iter().map(start).collect()
    }

    /// Waits until each caller has used a lock that it requested after `healed`, and each library
    /// has used every kind of lock. Otherwise returns a failure that names the others.
    pub(crate) fn await_progress(&self, healed: Instant) -> Option<String> {
        let within = PROGRESS_TIMEOUT.saturating_sub(healed.elapsed());
        let idle = || self.judge().idle_since(healed);
        until_or(within, || idle().is_empty().then_some(()));
        let idle = idle().join("; ");
        (!idle.is_empty()).then(|| format!("within {PROGRESS_TIMEOUT:?} of the last fault: {idle}"))
    }

    /// Judges the run. The libraries allow for clocks that are at most 1 % fast.
    pub(crate) fn violations(&self, rate_per_mille: u64) -> Vec<String> {
        self.judge().violations(rate_per_mille <= 10)
    }

    /// The accepted increments, by language.
    pub(crate) fn increments(&self) -> Counts {
        self.judge().increments.clone()
    }

    /// The calls that failed, by language and class of error.
    pub(crate) fn errors(&self) -> Counts {
        self.judge().errors.clone()
    }
}

/// Runs the callers of a library until the load ends.
pub(crate) fn work(driver: &Driver<'_>) {
    thread::scope(|scope| {
        for (number, kinds) in CALLERS.into_iter().enumerate() {
            scope.spawn(move || Caller::new(driver, number).work(kinds));
        }
    });
}

/// Checks that the rounds of a caller make this library batch, find the leader and get a release
/// accepted. The nodes do not count by client, so no other client may run yet.
fn await_features(driver: &Driver<'_>, cluster: &Cluster) {
    let caller = Caller::new(driver, 0);
    for (what, metric) in [
        (
            "sends a batch",
            r#"evermind_http_requests_total{operation="batch""#,
        ),
        (
            "gets a release accepted",
            "evermind_accepted_releases_total",
        ),
    ] {
        let count = || total(cluster, metric);
        let before = until("the nodes report metrics", PROGRESS_TIMEOUT, count);
        let what = format!("{} {what}", driver.language);
        until(&what, PROGRESS_TIMEOUT, || {
            caller.round(Kind::Exclusive, Duration::ZERO);
            (count()? > before).then_some(())
        });
    }
}

/// Sums the series of all nodes that start with `metric`.
fn total(cluster: &Cluster, metric: &str) -> Option<u64> {
    let mut sum = 0;
    for id in cluster.ids() {
        let metrics = cluster.get(id, "/metrics")?.body;
        for line in String::from_utf8_lossy(&metrics).lines() {
            if line.starts_with(metric) {
                sum += line.rsplit(' ').next()?.parse::<u64>().ok()?;
            }
        }
    }
    Some(sum)
}
