//! One of the concurrent callers of a library.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::POLL;
use super::driver::Driver;
use super::judge::Holding;
use super::kind::{Kind, LEASE_MS, WAIT_MS};

/// The number of uncontended locks that start and end together with each lock, so that the library
/// batches. Some libraries batch only the releases that exceed their lane of 4 requests.
const COMPANIONS: usize = 7;
/// Only a long wait or hold renews the companions. Renewals do not slow down with the cluster, so
/// frequent renewals would overload a busy machine.
const COMPANION_LEASE_MS: u64 = 6_000;
const PAUSE: Duration = Duration::from_millis(300);

pub(super) struct Caller<'a> {
    driver: &'a Driver<'a>,
    companions: Vec<Value>,
}

impl<'a> Caller<'a> {
    pub(super) fn new(driver: &'a Driver<'a>, number: usize) -> Self {
        let companion = |place| {
            let key = format!("library-{}-{number}-{place}", driver.language);
            let command =
                json!({ "op": "lock", "key": key, "lease": COMPANION_LEASE_MS, "wait": WAIT_MS });
            driver
                .load
                .recorder
                .with(|history| history.unrecorded.insert(key));
            command
        };
        let companions = (0..COMPANIONS).map(companion).collect();
        Self { driver, companions }
    }

    /// Takes each kind of lock in turn, until the load ends.
    pub(super) fn work(&self, kinds: &[Kind]) {
        let mut grants = 0;
        while self.driver.is_running() {
            // Some holders outlast their first lease, so the library must renew it.
            let is_long = fastrand::u8(..10) == 0;
            let holds = Duration::from_millis(if is_long { LEASE_MS + 500 } else { 100 });
            grants += usize::from(self.round(kinds[grants % kinds.len()], holds));
            thread::sleep(PAUSE);
        }
    }

    /// Takes, holds and releases one lock with its companions. Returns `true` if it was granted.
    pub(super) fn round(&self, kind: Kind, holds: Duration) -> bool {
        let driver = self.driver;
        let end = |held: &Value| json!({ "op": "end", "of": held["id"] });
        let mut lock = kind.command();
        let mut close = None;
        if kind == Kind::Session {
            let Some(session) = driver.call(json!({ "op": "session", "ttl": LEASE_MS })) else {
                return false;
            };
            lock["session"] = session["id"].clone();
            close = Some(end(&session));
        }
        let asked = Instant::now();
        // The contended lock is last, because the first calls may leave as single requests.
        let mut calls = driver.send(self.companions.iter().cloned().chain([lock]));
        let granted = calls.pop().and_then(|call| driver.result(&call));
        if let Some(granted) = &granted {
            self.hold(kind, granted, asked, holds);
        }
        let is_granted = granted.is_some();
        let held = calls.iter().filter_map(|call| driver.result(call));
        for call in driver.send(held.chain(granted).map(|held| end(&held))) {
            driver.result(&call);
        }
        if let Some(close) = close {
            driver.call(close);
        }
        is_granted
    }

    /// Holds a lock for some time. A writer reads the counter first, and writes it at the end, even
    /// if the lock was lost.
    fn hold(&self, kind: Kind, granted: &Value, asked: Instant, holds: Duration) {
        let driver = self.driver;
        let libraries = &driver.load.libraries;
        let from = Instant::now();
        let token = granted["fencingToken"].as_u64().unwrap_or_default();
        let value = kind.writes().then(|| libraries.judge().read(token));
        let mut deadline = from;
        loop {
            // The library reads its clock later than this, so its deadline is no earlier.
            let now = Instant::now();
            let answer = driver.call(json!({ "op": "remaining", "of": granted["id"] }));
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
            kind,
            token,
            asked,
            from,
            until: deadline.min(Instant::now()),
        };
        libraries
            .judge()
            .finish(holding, value.map(|value| value + 1));
    }
}
