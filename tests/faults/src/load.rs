//! The clients of a run, and the state that they share.

pub(crate) mod caller;
mod freezer;
pub(crate) mod healthy;
pub(crate) mod holders;
pub(crate) mod kinds;
pub(crate) mod libraries;
pub(crate) mod operation;
pub(crate) mod redis;
pub(crate) mod store;
pub(crate) mod table_views;
pub(crate) mod time;
pub(crate) mod worker;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::Duration;

use evermind_checker::history::numbering::Numbering;
use evermind_checker::history::{History, Moment, Recorder};

use self::healthy::HealthyPeriods;
use self::libraries::{Commands, Driver, Libraries};
use self::store::FencedStores;
use self::table_views::TableViews;
use self::time::Timeline;
use self::worker::Worker;
use crate::cluster::Cluster;
use crate::setup::{Expect, Setup};

/// The tenant of the configured API key.
pub(crate) const TENANT: &str = "default";

/// The choices of the command line that apply to the clients of every row.
#[derive(Debug)]
pub(crate) struct Workload {
    /// The pause of each recorded client between two rounds.
    pub(crate) pause: Duration,
    pub(crate) drivers: Commands,
}

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) recorder: Recorder,
    pub(crate) numbering: Numbering,
    pub(crate) timeline: Timeline,
    pub(crate) stores: FencedStores,
    pub(crate) table_views: TableViews,
    pub(crate) libraries: Libraries,
    stop: AtomicBool,
    answered: AtomicU64,
    /// Requests that were retried because they had no definite answer.
    retries: AtomicU64,
    pub(crate) healthy: HealthyPeriods,
    failures: Mutex<Vec<String>>,
    rejoin: OnceLock<Rejoin>,
}

/// A node that has lost its data, and has joined under a new id.
#[derive(Debug)]
struct Rejoin {
    old_id: u64,
    wiped_at: Moment,
    new_id: u64,
}

impl Load {
    pub(crate) fn new() -> Self {
        Self {
            recorder: Recorder::default(),
            numbering: Numbering::default(),
            timeline: Timeline::start(),
            stores: FencedStores::default(),
            table_views: TableViews::default(),
            libraries: Libraries::default(),
            stop: AtomicBool::new(false),
            answered: AtomicU64::new(0),
            retries: AtomicU64::new(0),
            healthy: HealthyPeriods::default(),
            failures: Mutex::default(),
            rejoin: OnceLock::new(),
        }
    }

    pub(crate) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    pub(crate) fn count_answer(&self) {
        self.answered.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_retry(&self) {
        self.retries.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn retries(&self) -> u64 {
        self.retries.load(Ordering::Relaxed)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Records an operation that failed although its client followed the contract.
    pub(crate) fn record_failure(&self, message: String) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.push(message);
    }

    pub(crate) fn failures(&self) -> Vec<String> {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.clone()
    }

    /// Notes that a node has a new id.
    pub(crate) fn rejoined(&self, old_id: u64, wiped_at: Moment, new_id: u64) {
        let rejoin = Rejoin {
            old_id,
            wiped_at,
            new_id,
        };
        self.rejoin.set(rejoin).expect("one wipe in a run");
    }

    /// Corrects the node of the requests after a wipe. Clients know only addresses, but the checker
    /// matches requests and log entries by the node's id.
    pub(crate) fn assign_node_ids(&self, history: &mut History) {
        let Some(rejoin) = self.rejoin.get() else {
            return;
        };
        for record in &mut history.records {
            if record.node == rejoin.old_id && record.invoked >= rejoin.wiped_at {
                record.node = rejoin.new_id;
            }
        }
    }

    /// Writes to the store that `key` protects. Returns `true` if the write was accepted.
    pub(crate) fn write(&self, key: &str, uuid: &str, token: u64) -> bool {
        self.write_as(key, uuid, token, None)
    }

    /// Does the same for any holder. Only a reader has `fence_from`.
    fn write_as(&self, key: &str, uuid: &str, token: u64, fence_from: Option<u64>) -> bool {
        self.stores
            .write(&self.recorder, self.timeline, key, uuid, token, fence_from)
    }

    /// Runs `task` while the clients work, spread over the nodes. Returns after they have stopped.
    pub(crate) fn run<R>(
        &self,
        cluster: &Cluster,
        setup: &Setup,
        pause: Duration,
        drivers: &[Driver<'_>],
        task: impl FnOnce() -> R,
    ) -> R {
        thread::scope(|scope| {
            // Also if the task panics: the scope waits for the clients.
            let _stop = StopAtEnd(&self.stop);
            for client in 0..setup.clients {
                scope.spawn(move || {
                    let mut worker = Worker::new(cluster, self, client);
                    while !self.is_over() {
                        worker.cycle();
                        thread::sleep(pause);
                    }
                });
            }
            // The negative control checks a log that ends at the last entry that a reply names. A
            // later Redis command or freeze would be taken for the loss that it must find.
            if setup.expect != Expect::Loss {
                scope.spawn(|| freezer::work(cluster, self));
                for number in 0..redis::CLIENTS.len() {
                    scope.spawn(move || redis::work(cluster, self, number));
                }
            }
            for driver in drivers {
                scope.spawn(move || libraries::work(driver));
            }
            scope.spawn(|| self.table_views.poll(cluster, || self.is_over()));
            task()
        })
    }
}

/// Sets a flag when it is dropped, also by a panic: threads that a scope waits for then end.
pub(crate) struct StopAtEnd<'a>(pub(crate) &'a AtomicBool);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
