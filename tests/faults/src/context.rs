//! The context of a fault: the cluster, the load, and the recorded effects.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use evermind_checker::history::{Op, Reply};
use evermind_harness::until;
use fastrand::Rng;

use crate::cluster::Cluster;
use crate::load::Load;
use crate::load::caller::Caller;
use crate::load::holders::Outage;
use crate::load::operation::Operation;
use crate::tally::Tally;

/// After the last fault, every node must serve again within this time.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(30);

/// First number of the clients that check whether a node serves.
const PROBES: u64 = 2_000;

/// One run of one row, while its faults are injected.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) load: &'a Load,
    ends: Instant,
    injected: AtomicU64,
    tally: Mutex<Tally>,
    effects: Mutex<Vec<(&'static str, u64)>>,
    failures: Mutex<Vec<String>>,
    notes: Mutex<Vec<String>>,
    outages: Mutex<Vec<Outage>>,
    rng: Mutex<Rng>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(cluster: &'a Cluster, load: &'a Load, duration: Duration, seed: u64) -> Self {
        Self {
            cluster,
            load,
            ends: Instant::now() + duration,
            injected: AtomicU64::new(0),
            tally: Mutex::default(),
            effects: Mutex::default(),
            failures: Mutex::default(),
            notes: Mutex::default(),
            outages: Mutex::default(),
            rng: Mutex::new(Rng::with_seed(seed)),
        }
    }

    /// Returns `true` if there is time for another fault. At least one is always injected.
    pub(crate) fn has_time(&self) -> bool {
        self.injected() == 0 || Instant::now() < self.ends
    }

    pub(crate) fn record_fault(&self) {
        self.injected.fetch_add(1, Ordering::Relaxed);
        guard(&self.tally).record_fault();
    }

    pub(crate) fn injected(&self) -> u64 {
        self.injected.load(Ordering::Relaxed)
    }

    pub(crate) fn observed(&self) -> u64 {
        guard(&self.tally).observed()
    }

    /// Adds to an effect, as reported by a node or by the kernel: never the fault's own count. A
    /// row fails if one of its effects is 0 in the end.
    pub(crate) fn record_effect(&self, name: &'static str, times: u64) {
        guard(&self.tally).record_effect(times);
        let mut effects = guard(&self.effects);
        match effects.iter_mut().find(|(other, _)| *other == name) {
            Some((_, sum)) => *sum += times,
            None => effects.push((name, times)),
        }
    }

    pub(crate) fn effects(&self) -> Vec<(&'static str, u64)> {
        guard(&self.effects).clone()
    }

    /// Records that the injected fault has left no working majority from `since` until now. The
    /// recovery of the cluster is not part of that time.
    pub(crate) fn record_outage(&self, since: Instant) {
        guard(&self.outages).push(since..Instant::now());
    }

    pub(crate) fn outages(&self) -> Vec<Outage> {
        guard(&self.outages).clone()
    }

    /// Fails the row with this message unless `condition` holds.
    pub(crate) fn require(&self, condition: bool, message: impl FnOnce() -> String) {
        if !condition {
            guard(&self.failures).push(message());
        }
    }

    pub(crate) fn failures(&self) -> Vec<String> {
        guard(&self.failures).clone()
    }

    pub(crate) fn note(&self, text: String) {
        guard(&self.notes).push(text);
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        guard(&self.notes).clone()
    }

    pub(crate) fn random_node(&self) -> u64 {
        guard(&self.rng)
            .choice(self.cluster.ids())
            .expect("there are nodes")
    }

    pub(crate) fn random_below(&self, bound: u64) -> u64 {
        guard(&self.rng).u64(..bound)
    }

    /// Sleeps while the cluster and the clients keep running.
    #[allow(clippy::unused_self, reason = "reads as part of the run")]
    pub(crate) fn sleep_ms(&self, millis: u64) {
        thread::sleep(Duration::from_millis(millis));
    }

    /// Waits until the clients have received some more answers.
    pub(crate) fn await_progress(&self) {
        let before = self.load.answered();
        until("the clients receive answers", SERVICE_TIMEOUT, || {
            (self.load.answered() >= before + 50).then_some(())
        });
    }

    /// Waits until `ids` have a leader in a term above `term`.
    pub(crate) fn await_term_above(&self, term: u64, ids: &[u64]) {
        until("a new term has a leader", Duration::from_secs(20), || {
            let leader = self.cluster.leader_among(ids);
            let view = self.cluster.view(leader)?;
            (view.term > term).then_some(())
        });
        self.record_effect("terms changed", 1);
    }

    /// Heals all links and restarts or resumes all nodes. Returns the time until all of them serve.
    pub(crate) fn heal(&self) -> Duration {
        let cluster = self.cluster;
        if let Some(lan) = &cluster.lan {
            lan.heal();
        }
        for id in cluster.ids() {
            if !cluster.node(id).is_running() {
                // Reaps a process that exited by itself.
                cluster.kill(id);
                cluster.launch(id);
            } else if cluster.node(id).is_stopped() {
                cluster.resume(id);
            }
        }
        let healed = Instant::now();
        for id in cluster.ids() {
            until(
                &format!("node {id} serves after the last fault"),
                SERVICE_TIMEOUT.saturating_sub(healed.elapsed()),
                || {
                    assert!(
                        cluster.node(id).is_running(),
                        "node {id} exited after the last fault: {}",
                        cluster.last_log_lines(id)
                    );
                    self.serves(id).then_some(())
                },
            );
        }
        healed.elapsed()
    }

    /// Returns `true` if a node grants a free lock and releases it.
    pub(crate) fn serves(&self, id: u64) -> bool {
        let uuid = format!("probe-{id}-{}", self.load.timeline.now().0);
        let mut caller = self.caller(PROBES + id, id);
        let operation = |op| Operation::of(&uuid, &uuid, op);
        let acquire = operation(Op::Acquire {
            lease_ms: 1_000,
            retry_attempts: 0,
            retry_delay_ms: 0,
            retry_jitter_ms: 0,
            fifo: false,
        });
        let granted = matches!(caller.call_once(&acquire), Reply::Granted { .. });
        let released = caller.call_once(&operation(Op::Release));
        granted && released == Reply::Released
    }

    /// A client in addition to the load's clients, which starts at `node`.
    pub(crate) fn caller(&self, number: u64, node: u64) -> Caller<'a> {
        Caller::new(self.cluster, self.load, number, node)
    }
}

fn guard<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
