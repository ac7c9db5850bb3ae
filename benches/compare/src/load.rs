//! The load: each client acquires a key without contention, releases it, and continues with the
//! next key.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

/// The number of keys, as in `evermind bench`.
const KEYS: u64 = 10_000;
/// The lease of every lock: longer than it takes to acquire all locks of any part.
pub(crate) const LEASE_MS: u64 = 600_000;
/// The time between every client's first cycle and the measurement, so that queues reach their
/// usual length.
const SETTLE: Duration = Duration::from_millis(300);
/// With thousands of clients, a cycle can take longer than a second. The measurement then continues
/// until the average client has completed this many.
const CYCLES_MIN: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The pause after a failure, to avoid flooding a system that is down.
const PAUSE: Duration = Duration::from_millis(10);
/// The longest wait for the first cycles, for the minimum of cycles, and for the last responses.
const OVERTIME_MAX: Duration = Duration::from_secs(20);
/// Responses that take longer than a minute are counted as one minute.
const MICROS_MAX: u64 = 60_000_000;

/// One cycle of a client.
#[derive(Debug, Default)]
pub(crate) struct Turn {
    /// A key that no other client uses.
    pub(crate) key: String,
    /// Identifies the holder of this cycle.
    pub(crate) owner: String,
}

impl Turn {
    fn choose(&mut self, run: u64, client: u64, clients: u64, number: u64) {
        let own_keys = (KEYS / clients).max(1);
        self.key.clear();
        self.owner.clear();
        let key = client + clients * (number % own_keys);
        write!(self.key, "bench-{key}").expect("writing to a string cannot fail");
        write!(self.owner, "{run}-{client}-{number}").expect("writing to a string cannot fail");
    }
}

/// A client of one system.
pub(crate) trait Client {
    /// Fails if the lock was not granted.
    async fn acquire(&mut self, turn: &Turn) -> Result<()>;
    /// Fails if the lock was not held.
    async fn release(&mut self, turn: &Turn) -> Result<()>;
}

/// A client that waits for a lock as the clients of its system do.
pub(crate) trait Waiter {
    /// Returns once the lock is held.
    async fn lock(&mut self, turn: &Turn) -> Result<()>;
    async fn unlock(&mut self, turn: &Turn) -> Result<()>;
}

/// The operations within the measured time.
pub(crate) struct Done {
    pub(crate) elapsed: Duration,
    pub(crate) cycles: u64,
    /// In microseconds, like `releases`.
    pub(crate) acquires: Histogram<u64>,
    pub(crate) releases: Histogram<u64>,
    /// The number of failures by their text, including those before and after the measured time.
    pub(crate) failures: BTreeMap<String, u64>,
}

impl Done {
    #[allow(clippy::cast_precision_loss, reason = "up to 2^53 cycles are exact")]
    pub(crate) fn cycles_per_second(&self) -> f64 {
        self.cycles as f64 / self.elapsed.as_secs_f64()
    }
}

/// State shared by the clients, which run on one thread.
struct Board {
    /// Makes the owners unique across runs.
    run: u64,
    /// The number of clients whose first cycle has ended.
    started: Cell<u64>,
    is_over: Cell<bool>,
    is_measured: Cell<bool>,
    done: RefCell<Done>,
}

impl Board {
    fn record(&self, which: fn(&mut Done) -> &mut Histogram<u64>, start: Instant) {
        if self.is_measured.get() {
            let micros = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
            which(&mut self.done.borrow_mut()).saturating_record(micros);
        }
    }

    fn failed(&self, why: String) {
        *self.done.borrow_mut().failures.entry(why).or_default() += 1;
    }
}

/// Runs the clients for at least `duration`, and reads the meter at the start and at the end.
pub(crate) async fn closed_loop<C: Client + 'static, M>(
    clients: Vec<C>,
    duration: Duration,
    meter: impl Fn() -> Result<M>,
) -> Result<(Done, M, M)> {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let histogram = || Histogram::new_with_bounds(1, MICROS_MAX, 3).context("creating a histogram");
    let board = Rc::new(Board {
        run: RUNS.fetch_add(1, Ordering::Relaxed),
        started: Cell::new(0),
        is_over: Cell::new(false),
        is_measured: Cell::new(false),
        done: RefCell::new(Done {
            elapsed: Duration::ZERO,
            cycles: 0,
            acquires: histogram()?,
            releases: histogram()?,
            failures: BTreeMap::new(),
        }),
    });
    let count = clients.len() as u64;
    let mut working = JoinSet::new();
    for (number, client) in (0..).zip(clients) {
        working.spawn_local(work(client, number, count, Rc::clone(&board)));
    }
    wait_for(|| board.started.get() == count).await;
    tokio::time::sleep(SETTLE).await;
    let before = meter()?;
    let start = Instant::now();
    board.is_measured.set(true);
    tokio::time::sleep(duration).await;
    wait_for(|| board.done.borrow().releases.len() >= CYCLES_MIN * count).await;
    board.is_measured.set(false);
    let elapsed = start.elapsed();
    let after = meter()?;
    board.is_over.set(true);
    let all = async { while working.join_next().await.is_some() {} };
    if tokio::time::timeout(OVERTIME_MAX, all).await.is_err() {
        working.shutdown().await;
        board.failed(format!("no response within {OVERTIME_MAX:?}"));
    }
    let Ok(board) = Rc::try_unwrap(board) else {
        bail!("a client of the closed loop is still running");
    };
    let mut done = board.done.into_inner();
    done.elapsed = elapsed;
    // Many clients move in step: all acquire, and then all release. A count of the releases alone
    // would depend on the phase in which the measurement ends.
    done.cycles = done.acquires.len().midpoint(done.releases.len());
    Ok((done, before, after))
}

/// Returns when the condition holds, or after `OVERTIME_MAX`.
async fn wait_for(condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() && start.elapsed() < OVERTIME_MAX {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn work(mut client: impl Client, number: u64, clients: u64, board: Rc<Board>) {
    let mut turn = Turn::default();
    for cycle in 0.. {
        if board.is_over.get() {
            return;
        }
        turn.choose(board.run, number, clients, cycle);
        if let Err(error) = one_cycle(&mut client, &turn, &board).await {
            board.failed(format!("{error:#}"));
            tokio::time::sleep(PAUSE).await;
        }
        if cycle == 0 {
            board.started.set(board.started.get() + 1);
        }
    }
}

async fn one_cycle(client: &mut impl Client, turn: &Turn, board: &Board) -> Result<()> {
    let start = Instant::now();
    client.acquire(turn).await.context("acquire")?;
    board.record(|done| &mut done.acquires, start);
    let start = Instant::now();
    client.release(turn).await.context("release")?;
    board.record(|done| &mut done.releases, start);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn no_two_clients_want_the_same_key() {
        let mut keys = HashSet::new();
        let mut turn = Turn::default();
        for client in 0..64 {
            for number in 0..KEYS / 64 {
                turn.choose(1, client, 64, number);
                assert!(keys.insert(turn.key.clone()), "{}", turn.key);
            }
        }
    }

    /// Takes a millisecond per step. Every third acquire fails.
    struct Slow(u32);

    impl Client for Slow {
        async fn acquire(&mut self, _: &Turn) -> Result<()> {
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.0 += 1;
            if self.0.is_multiple_of(3) {
                bail!("no");
            }
            Ok(())
        }

        async fn release(&mut self, _: &Turn) -> Result<()> {
            tokio::time::sleep(Duration::from_millis(1)).await;
            Ok(())
        }
    }

    #[test]
    fn only_what_was_done_in_time_is_counted() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let local = tokio::task::LocalSet::new();
        let run = closed_loop(
            vec![Slow(0), Slow(1)],
            Duration::from_millis(200),
            || Ok(()),
        );
        let (done, (), ()) = local.block_on(&runtime, run).unwrap();
        assert!(done.cycles > 2 && done.cycles <= 200, "{}", done.cycles);
        assert!(done.acquires.min() >= 1000, "{}", done.acquires.min());
        assert!(done.releases.len().abs_diff(done.cycles) <= 2);
        assert!(done.failures["acquire: no"] >= 2);
    }

    #[tokio::test]
    async fn a_measurement_that_is_shorter_than_a_cycle_is_extended() {
        let run = closed_loop(vec![Slow(0), Slow(1)], Duration::ZERO, || Ok(()));
        let (done, (), ()) = tokio::task::LocalSet::new().run_until(run).await.unwrap();
        assert!(done.releases.len() >= 2 * CYCLES_MIN);
    }
}
