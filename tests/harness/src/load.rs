//! Background load: clients acquire and release locks in a closed loop, through every node.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::caller::{Caller, Failed};
use super::cluster::{NODES, TestCluster};
use super::history::History;
use super::until::until;

/// The number of locks that all clients share. Each client also uses a lock of its own.
const SHARED_KEYS: u64 = 4;
/// Much longer than a failover. If the lease expired during one, a lost grant would go unnoticed.
const LEASE_MS: u64 = 20_000;

/// The results of a load run.
#[derive(Debug)]
pub struct Report {
    /// Completed cycles of acquire and release.
    pub cycles: u64,
    /// Number of failovers to another node.
    pub moves: u64,
    /// Operations that failed although the client followed the contract.
    pub failures: Vec<String>,
    /// Number of operations that needed more than one retry.
    pub retried_twice: u64,
    pub took: Duration,
}

impl Report {
    /// Asserts that no operation failed or needed more than one retry.
    #[track_caller]
    pub fn assert_seamless(&self) {
        assert!(self.failures.is_empty(), "{:#?}", self.failures);
        assert_eq!(self.retried_twice, 0, "operations needed a second retry");
    }

    pub fn cycles_per_second(&self) -> f64 {
        #[allow(clippy::cast_precision_loss, reason = "only printed")]
        let cycles = self.cycles as f64;
        cycles / self.took.as_secs_f64()
    }
}

/// The running clients.
#[derive(Debug, Default)]
pub struct Load {
    stop: AtomicBool,
    cycles: AtomicU64,
    moves: AtomicU64,
    retried_twice: AtomicU64,
    /// Number of calls to `spread`.
    spreads: AtomicU64,
    failures: Mutex<Vec<String>>,
}

impl Load {
    /// Redistributes the clients evenly over the running nodes.
    pub fn spread(&self) {
        self.spreads.fetch_add(1, Ordering::Relaxed);
    }

    /// The completed cycles so far.
    pub fn cycles(&self) -> u64 {
        self.cycles.load(Ordering::Relaxed)
    }

    /// Waits until the clients have completed more than `count` further cycles. Panics after 20 s.
    #[track_caller]
    pub fn await_cycles(&self, count: u64) {
        let target = self.cycles() + count;
        until("the load runs", Duration::from_secs(20), || {
            (self.cycles() > target).then_some(())
        });
    }
}

/// Stops the clients even if the test panics, because its thread waits for them.
#[derive(Debug)]
pub struct StopAtEnd<'a>(pub &'a AtomicBool);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `scenario` while clients, spread over the nodes, generate load.
pub fn under_load<R>(
    cluster: &TestCluster,
    clients: u64,
    history: &History,
    scenario: impl FnOnce(&Load) -> R,
) -> (R, Report) {
    let load = Load::default();
    let started = Instant::now();
    let result = thread::scope(|scope| {
        for client in 0..clients {
            let load = &load;
            scope.spawn(move || work(cluster, client, history, load));
        }
        let _stop = StopAtEnd(&load.stop);
        scenario(&load)
    });
    let report = Report {
        cycles: load.cycles(),
        moves: load.moves.load(Ordering::Relaxed),
        failures: load.failures.into_inner().unwrap(),
        retried_twice: load.retried_twice.load(Ordering::Relaxed),
        took: started.elapsed(),
    };
    (result, report)
}

fn work(cluster: &TestCluster, client: u64, history: &History, load: &Load) {
    let home = || {
        let running = NODES
            .into_iter()
            .filter(|id| cluster.node(*id).is_running());
        running
            .cycle()
            .nth(usize::try_from(client % 3).unwrap())
            .unwrap_or(NODES[0])
    };
    let mut caller = Caller::new(cluster, home(), history);
    let mut spreads = 0;
    let mut round = client;
    while !load.stop.load(Ordering::Relaxed) {
        round += 1;
        if spreads < load.spreads.load(Ordering::Relaxed) {
            spreads += 1;
            caller.go_to(home());
        }
        match cycle(&mut caller, client, round) {
            Ok(()) => load.cycles.fetch_add(1, Ordering::Relaxed),
            Err(failed) => {
                load.failures.lock().unwrap().push(failed.0);
                break;
            }
        };
    }
    load.retried_twice
        .fetch_add(caller.retried_twice, Ordering::Relaxed);
    load.moves.fetch_add(caller.moves, Ordering::Relaxed);
}

/// Alternates between the client's own lock, so that it always makes progress, and the shared
/// locks. Half of the clients ask for FIFO order.
fn cycle(caller: &mut Caller<'_>, client: u64, round: u64) -> Result<(), Failed> {
    let key = if round.is_multiple_of(2) {
        format!("own-{client}")
    } else {
        format!("shared-{}", (round / 2) % SHARED_KEYS)
    };
    let uuid = uuid::Uuid::now_v7().to_string();
    let more = json!({
        "lease": LEASE_MS, "retryAttempts": 40, "retryDelay": 500, "fifo": client.is_multiple_of(2),
    });
    let answer = caller.acquire(&key, &uuid, &more)?;
    if answer.status != 200 {
        return Err(Failed(format!(
            "{key} was not granted within 20 s: {answer}"
        )));
    }
    caller.release(&key, &uuid).map(|_| ())
}
