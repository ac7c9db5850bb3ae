//! An honest tenant that measures its latency at every node.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::http::Connection;
use crate::harness::load::StopAtEnd;

/// The interval between two cycles of one client.
const CYCLE_INTERVAL: Duration = Duration::from_millis(20);
/// The lease whose expiry hands a lock to a waiter.
const LEASE_MS: u64 = 100;

#[derive(Default)]
pub(super) struct Observed {
    /// Response times of acquires and releases, sorted. A stall also counts for the cycles that
    /// it kept from being sent.
    pub(super) latencies: Vec<Duration>,
    /// Times from the end of a lease until its waiter had the lock, sorted.
    pub(super) hand_offs: Vec<Duration>,
    /// The requests that failed, although no other client used their locks.
    pub(super) refusals: Vec<String>,
    /// The increase of the Raft term.
    pub(super) elections: u64,
}

pub(super) fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let at = (sorted.len() * percent / 100).min(sorted.len().saturating_sub(1));
    sorted.get(at).copied().unwrap_or_default()
}

/// Runs two clients of the default tenant at each node during `attack`. `name` makes their keys
/// unique.
pub(super) fn observe<T>(
    cluster: &TestCluster,
    name: &str,
    attack: impl FnOnce() -> T,
) -> (Observed, T) {
    let term = || cluster.status(cluster.leader()).unwrap()["term"].as_u64();
    let term_before = term().unwrap();
    let (is_over, observed) = (&AtomicBool::new(false), Mutex::new(Observed::default()));
    let work = |node: u64, hands_off: bool| {
        let client = cluster.client(node);
        let mut connection = Connection::open(client.address).unwrap();
        let mut call = |path: &str, body: &Value| {
            let began = Instant::now();
            let refusal = match connection.call(&client.request(path, body), super::SOON) {
                Ok(answer) if answer.status == 200 => return began.elapsed(),
                Ok(answer) => format!("{path}: {} {}", answer.status, answer.code()),
                Err(error) => format!("{path}: {error}"),
            };
            observed.lock().unwrap().refusals.push(refusal);
            began.elapsed()
        };
        for round in (0..u64::MAX).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let key = format!("{name}-{node}-{hands_off}-{round}");
            let take =
                |lease| json!({ "key": key, "uuid": "a", "lease": lease, "retryAttempts": 0 });
            if hands_off {
                call("/lock/acquire", &take(LEASE_MS));
                let wait = json!({ "key": key, "lease": LEASE_MS, "retryAttempts": 1,
                    "retryDelay": 2_000 });
                let waited = call("/lock/acquire", &wait);
                let late = waited.saturating_sub(Duration::from_millis(LEASE_MS));
                observed.lock().unwrap().hand_offs.push(late);
                continue;
            }
            let took = [
                call("/lock/acquire", &take(60_000)),
                call("/lock/release", &json!({ "key": key, "uuid": "a" })),
            ];
            // Corrects for coordinated omission, as HdrHistogram does.
            let omitted = |took: &Duration| took.checked_sub(CYCLE_INTERVAL);
            let samples = took.map(|took| std::iter::successors(Some(took), omitted));
            (observed.lock().unwrap().latencies).extend(samples.into_iter().flatten());
            thread::sleep(CYCLE_INTERVAL.saturating_sub(took.iter().sum()));
        }
    };
    let result = thread::scope(|scope| {
        for node in NODES {
            scope.spawn(move || work(node, false));
            scope.spawn(move || work(node, true));
        }
        let _stop = StopAtEnd(is_over);
        attack()
    });
    let mut observed = observed.into_inner().unwrap();
    observed.latencies.sort();
    observed.hand_offs.sort();
    observed.elections = term().unwrap() - term_before;
    (observed, result)
}
