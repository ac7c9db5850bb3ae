//! A lock that a client library keeps with its default settings.

use std::time::Duration;

use evermind_harness::holders::{Cli, Grant, PUNCTUAL, TIMEOUT};
use evermind_harness::until;
use serde_json::{Value, json};

use crate::load::libraries::Driver;

pub(super) struct LibraryLock<'a> {
    driver: &'a Driver<'a>,
    grant: Grant,
    /// The driver's names for the lock and for its session.
    id: Value,
    session: Option<Value>,
}

impl<'a> LibraryLock<'a> {
    pub(super) fn with_lease(driver: &'a Driver<'a>, key: String) -> Self {
        Self::acquire(driver, key, None)
    }

    pub(super) fn in_session(driver: &'a Driver<'a>, key: String) -> Self {
        let opened = driver.try_call(json!({ "op": "session" }));
        let opened = opened.unwrap_or_else(|error| panic!("{key} has no session: {error}"));
        Self::acquire(driver, key, Some(opened["id"].clone()))
    }

    fn acquire(driver: &'a Driver<'a>, key: String, session: Option<Value>) -> Self {
        let mut command = json!({ "op": "lock", "key": key });
        if let Some(session) = &session {
            command["session"] = session.clone();
        }
        let granted = driver.try_call(command);
        let granted = granted.unwrap_or_else(|error| panic!("{key} was not granted: {error}"));
        let token = granted["fencingToken"].as_u64().expect("a fencing token");
        Self {
            driver,
            grant: Grant { key, token },
            id: granted["id"].clone(),
            session,
        }
    }

    /// The time until the library's deadline, or zero after a loss.
    pub(super) fn remaining(&self) -> Duration {
        let answer = self
            .driver
            .call(json!({ "op": "remaining", "of": self.id }));
        let left_ms = answer.and_then(|answer| answer["remaining"].as_f64());
        Duration::from_secs_f64(left_ms.unwrap_or_default().max(0.0) / 1_000.0)
    }

    /// Waits for the first or an overdue renewal. Returns `false` if the lock is lost instead.
    pub(super) fn await_renewal(&self) -> bool {
        let what = format!("{} is renewed for 30 s", self.grant.key);
        until(&what, TIMEOUT, || {
            let left = self.remaining();
            (left.is_zero() || left > PUNCTUAL).then_some(!left.is_zero())
        })
    }

    /// Checks that the library still has its grant, and releases it. A loss has the library's error.
    pub(super) fn finish(self, cli: Cli<'_>) -> Result<(), String> {
        let held = if self.await_renewal() {
            self.grant.remaining(cli).map(drop)
        } else {
            Err("its deadline has passed".to_owned())
        };
        let end = |id: &Value| json!({ "op": "end", "of": id });
        let ended = self.driver.try_call(end(&self.id));
        if let Some(session) = &self.session {
            self.driver.call(end(session));
        }
        held.map_err(|finding| format!("{}: {}", self.grant.key, ended.err().unwrap_or(finding)))
    }
}
