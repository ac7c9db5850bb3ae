//! The client libraries of all languages increment one fenced counter under one lock.
//!
//! Their requests are not recorded. They are judged by what they tell their callers.

mod driver;
mod judge;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use evermind_harness::until::until_or;
use fastrand::Rng;
use serde_json::{Value, json};

pub(crate) use self::driver::Driver;
use self::judge::{Holding, Judge};
use crate::cluster::Cluster;
use crate::load::Load;
use crate::load::kinds::Counts;

/// The command of each language's conformance driver.
pub(crate) type Commands = BTreeMap<String, Vec<String>>;

/// The counter's lock, and the second key of a multi-key request.
const KEYS: [&str; 2] = ["library-counter", "library-other"];
/// A lease, and the time to live of a session. No recorded session has this time to live, so the
/// checker cannot mistake one for the other.
const LEASE_MS: u64 = 2_000;
const WAIT_MS: u64 = 10_000;
/// The interval at which a holder asks its library for the remaining time.
const POLL: Duration = Duration::from_millis(100);
/// After the last fault, each library must increment the counter within this time.
const PROGRESS_WITHIN: Duration = Duration::from_secs(30);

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
        (load.recorder).with(|history| history.unrecorded.extend(keys));
        let start = |(language, words): (&String, &Vec<String>)| {
            self.judge().increments.insert(language.clone(), 0);
            Driver::start(language, words, cluster, load)
        };
        commands.iter().map(start).collect()
    }

    /// Increments the counter until the load ends: with a lease, with two keys, or in a session.
    pub(crate) fn work(&self, mut driver: Driver<'_>) {
        let mut rng = Rng::new();
        while driver.is_running() {
            let mut lock = json!({ "op": "lock", "wait": WAIT_MS });
            match rng.u8(..3) {
                0 => lock["keys"] = json!(KEYS),
                _ => lock["key"] = json!(KEYS[0]),
            }
            // Some holders outlast their first lease, so the library must renew it.
            let is_long = rng.u8(..10) == 0;
            let holds = Duration::from_millis(if is_long { LEASE_MS + 500 } else { 100 });
            if rng.u8(..3) > 0 {
                lock["lease"] = json!(LEASE_MS);
                self.increment(&mut driver, lock, holds);
            } else if let Some(session) = driver.call(json!({ "op": "session", "ttl": LEASE_MS })) {
                lock["session"] = session["id"].clone();
                self.increment(&mut driver, lock, holds);
                driver.call(json!({ "op": "end", "of": session["id"] }));
            }
            thread::sleep(POLL);
        }
    }

    /// Reads the counter, holds the lock for some time, and writes even if the lock was lost.
    fn increment(&self, driver: &mut Driver<'_>, lock: Value, holds: Duration) {
        let asked = Instant::now();
        let Some(granted) = driver.call(lock) else {
            return;
        };
        let (from, id) = (Instant::now(), &granted["id"]);
        let token = granted["fencingToken"].as_u64().unwrap_or_default();
        let value = self.judge().read(token);
        let mut deadline = from;
        loop {
            // The library reads its clock later than this, so its deadline is no earlier.
            let now = Instant::now();
            let answer = driver.call(json!({ "op": "remaining", "of": id }));
            let left_ms = answer.and_then(|answer| answer["remaining"].as_f64());
            let Some(left_ms) = left_ms.filter(|left_ms| *left_ms > 0.0) else {
                break;
            };
            deadline = deadline.max(now + Duration::from_secs_f64(left_ms / 1_000.0));
            if from.elapsed() >= holds {
                break;
            }
            thread::sleep(POLL);
        }
        let holding = Holding {
            language: driver.language.clone(),
            token,
            asked,
            from,
            until: deadline.min(Instant::now()),
        };
        self.judge().write(holding, value + 1);
        driver.call(json!({ "op": "end", "of": id }));
    }

    /// Waits until each library has incremented the counter under a lock that it requested after
    /// `healed`. Returns a failure for each that has not.
    pub(crate) fn await_progress(&self, healed: Instant) -> Vec<String> {
        let within = PROGRESS_WITHIN.saturating_sub(healed.elapsed());
        let idle = || self.judge().idle_since(healed);
        until_or(within, || idle().is_empty().then_some(()));
        let failure = |language| {
            format!("{language} made no increment within {PROGRESS_WITHIN:?} of the last fault")
        };
        idle().into_iter().map(failure).collect()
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
