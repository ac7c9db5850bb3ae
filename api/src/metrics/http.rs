//! Lock-free request counters.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use evermind_protocol::Code;
use evermind_raft::node::Histogram;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::page::Page;
use super::table::{LOCK_WAIT, REFUSED_SCRIPTS, REQUEST_DURATION, REQUESTS};
use crate::contract::problem::LockOperation;

/// The `operation` label of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Acquire,
    Extend,
    Release,
    Session,
    /// A batch as a whole. Each of its operations is also counted, under its own label.
    Batch,
    Events,
    Read,
    Keys,
    Admin,
    /// Health checks, the documentation, and unknown paths.
    Other,
}

/// The label values, in the order of [`Operation`].
const OPERATIONS: [&str; 10] = [
    "acquire", "extend", "release", "session", "batch", "events", "read", "keys", "admin", "other",
];

impl Operation {
    pub(crate) fn label(self) -> &'static str {
        OPERATIONS[self as usize]
    }

    pub(crate) fn of(operation: LockOperation, path: &str) -> Self {
        match operation {
            LockOperation::Acquire => Self::Acquire,
            LockOperation::Extend => Self::Extend,
            LockOperation::Release => Self::Release,
            LockOperation::Other if path.starts_with("/v1/sessions") => Self::Session,
            LockOperation::Other if path == "/v1/batch" => Self::Batch,
            LockOperation::Other if path == "/v1/events" => Self::Events,
            LockOperation::Other if path.starts_with("/v1/") => Self::Read,
            LockOperation::Other if path == "/api-key" => Self::Keys,
            LockOperation::Other if path.starts_with("/admin/") => Self::Admin,
            LockOperation::Other => Self::Other,
        }
    }
}

/// The `outcome` label of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The request succeeded. `waited` is true if it waited for a lock.
    Ok {
        waited: bool,
    },
    /// An acquire of a batch has to wait for its lock.
    Queued,
    Failed(Code),
    /// The client disconnected before the response.
    Disconnected,
}

const OK: usize = 0;
const DISCONNECTED: usize = 1;
const QUEUED: usize = 2;
const OUTCOMES: usize = Code::ALL.len() + 3;

pub(crate) struct HttpMetrics {
    requests: [[AtomicU64; OUTCOMES]; OPERATIONS.len()],
    durations: [Histogram; OPERATIONS.len()],
    /// The wait times of the acquires that were granted through this node.
    pub(crate) waits: Histogram,
    refused_scripts: AtomicU64,
    script_refused_at: Mutex<Option<Instant>>,
}

impl HttpMetrics {
    pub(crate) fn count(&self, operation: Operation, outcome: Outcome, took: Duration) {
        let number = match outcome {
            Outcome::Ok { waited } => {
                if !waited {
                    self.durations[operation as usize].observe(took);
                }
                OK
            }
            Outcome::Disconnected => DISCONNECTED,
            Outcome::Queued => QUEUED,
            Outcome::Failed(code) => code as usize + 3,
        };
        self.requests[operation as usize][number].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_refused_script(&self) {
        self.refused_scripts.fetch_add(1, Ordering::Relaxed);
        *self.script_refused_at.lock() = Some(Instant::now());
    }

    /// Returns the time since the last refusal of a script, in ms.
    pub(crate) fn refused_script_age_ms(&self) -> Option<u64> {
        let age = self.script_refused_at.lock().as_ref()?.elapsed();
        u64::try_from(age.as_millis()).ok()
    }

    pub(crate) fn write(&self, page: &mut Page) {
        for (operation, outcomes) in OPERATIONS.iter().zip(&self.requests) {
            // Two variants of `Code` share one label, so their counts are summed.
            let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
            let codes = Code::ALL.iter().map(|code| code.row().code);
            let names = ["ok", "disconnected", "queued"].into_iter().chain(codes);
            for (name, count) in names.zip(outcomes) {
                *counts.entry(name).or_default() += count.load(Ordering::Relaxed);
            }
            for (outcome, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
                page.count(REQUESTS, &[operation, outcome], count);
            }
        }
        for (operation, durations) in OPERATIONS.iter().zip(&self.durations) {
            let read = durations.read();
            if read.counts.iter().any(|count| *count > 0) {
                page.distribution(REQUEST_DURATION, &[operation], read);
            }
        }
        page.distribution(LOCK_WAIT, &[], self.waits.read());
        let refused_scripts = self.refused_scripts.load(Ordering::Relaxed);
        page.count(REFUSED_SCRIPTS, &[], refused_scripts);
    }
}

impl Default for HttpMetrics {
    fn default() -> Self {
        Self {
            requests: [const { [const { AtomicU64::new(0) }; OUTCOMES] }; OPERATIONS.len()],
            durations: [const { Histogram::new() }; OPERATIONS.len()],
            waits: Histogram::new(),
            refused_scripts: AtomicU64::new(0),
            script_refused_at: Mutex::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_has_its_name() {
        for (path, name) in [
            ("/v1/sessions/evs_1", "session"),
            ("/v1/batch", "batch"),
            ("/v1/events", "events"),
            ("/v1/locks", "read"),
            ("/api-key", "keys"),
            ("/admin/licences", "admin"),
            ("/livez", "other"),
        ] {
            let operation = Operation::of(LockOperation::Other, path);
            assert_eq!(OPERATIONS[operation as usize], name, "{path}");
        }
        assert_eq!(OPERATIONS[Operation::Other as usize], "other");
    }

    #[test]
    fn a_wait_for_a_lock_is_not_the_time_of_a_response() {
        let metrics = HttpMetrics::default();
        let (fast, slow) = (Duration::from_millis(1), Duration::from_mins(1));
        metrics.count(Operation::Acquire, Outcome::Ok { waited: false }, fast);
        metrics.count(Operation::Acquire, Outcome::Ok { waited: true }, slow);
        metrics.count(Operation::Acquire, Outcome::Failed(Code::LockHeld), slow);
        let mut page = Page::default();
        metrics.write(&mut page);
        let text = page.text();
        for line in [
            "evermind_http_requests_total{operation=\"acquire\",outcome=\"ok\"} 2",
            "evermind_http_requests_total{operation=\"acquire\",outcome=\"lock_held\"} 1",
            "evermind_http_request_duration_seconds_count{operation=\"acquire\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
