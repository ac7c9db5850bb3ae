//! Records the requests and responses of every client, for the checker.
//!
//! All clients are threads of this process, so one monotonic clock orders all events.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

pub use evermind_checker::history::{Details, Op, Record, Reply};
use evermind_checker::history::{Moment, Recorder};
use evermind_checker::{ClockBound, check_history};
use serde_json::Value;

use super::http::Answer;

/// A history that is being recorded.
#[derive(Debug)]
pub struct History {
    began: Instant,
    recorder: Recorder,
    clients: AtomicU64,
}

impl Default for History {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            recorder: Recorder::default(),
            clients: AtomicU64::new(0),
        }
    }
}

impl History {
    /// Returns a new client number.
    pub fn new_client(&self) -> u64 {
        self.clients.fetch_add(1, Ordering::Relaxed)
    }

    pub fn record(&self, record: Record) {
        self.recorder.record(record);
    }

    /// Records an acquire by a new client. The request is taken from the response, which repeats
    /// it. The node is not recorded.
    pub fn acquired(&self, answer: &Answer) {
        let config = &answer.json()["config"];
        let text = |field: &str| config[field].as_str().unwrap_or_default().to_owned();
        let op = acquire(config);
        let reply = reply(&op, answer);
        self.record(Record {
            client: self.new_client(),
            node: 0,
            key: text("key"),
            uuid: text("uuid"),
            idempotency: None,
            op,
            invoked: self.moment(answer.invoked),
            returned: self.moment(answer.returned),
            reply,
            log_index: answer.log_index(),
            details: Details::default(),
        });
    }

    pub fn records(&self) -> Vec<Record> {
        self.recorder.with(|history| history.records.clone())
    }

    /// Converts an instant to the clock of the history.
    pub fn moment(&self, instant: Instant) -> Moment {
        let since = instant.saturating_duration_since(self.began).as_nanos();
        Moment(u64::try_from(since).expect("a test is shorter than 500 years"))
    }

    /// The time of the first grant to a request that was sent after `instant`.
    pub fn first_grant_asked_after(&self, instant: Instant) -> Option<Instant> {
        let after = self.moment(instant);
        let first = self.recorder.with(|history| {
            let new = history.records.iter().filter(|r| r.invoked >= after);
            new.filter(|r| matches!(r.reply, Reply::Granted { .. }))
                .map(|r| r.returned.0)
                .min()
        });
        first.map(|ns| self.began + Duration::from_nanos(ns))
    }

    /// Checks every rule that needs only the history, and panics with the violations. All nodes run
    /// on this machine, so their clocks have the same rate.
    #[track_caller]
    pub fn assert_safe(&self) {
        self.recorder
            .with(|history| check_history(history, ClockBound::EXACT, None))
            .assert_clean();
    }
}

/// Parses the body of `POST /lock/acquire`, with the defaults of `docs/reference/spec.md`.
pub fn acquire(body: &Value) -> Op {
    let number = |field: &str, default| body[field].as_u64().unwrap_or(default);
    Op::Acquire {
        lease_ms: number("lease", 10_000),
        retry_attempts: u32::try_from(number("retryAttempts", 10)).unwrap_or(u32::MAX),
        retry_delay_ms: number("retryDelay", 500),
        retry_jitter_ms: number("retryJitter", 0),
        fifo: body["fifo"].as_bool().unwrap_or_default(),
    }
}

/// Classifies the response to a request.
pub fn reply(op: &Op, answer: &Answer) -> Reply {
    let retry_after = answer.header("retry-after");
    let retry_after_s = retry_after.and_then(|value| value.parse().ok());
    Reply::of(op, answer.status, retry_after_s, &answer.json())
}
