//! Limits the time that a node spends on large reads: event streams, listings and statistics.
//!
//! Their responses are built on the threads that also serve lock operations and heartbeats. The
//! work is split into short steps, scheduled round-robin between licences. All steps
//! pause when their total time exceeds the budget. Steps differ in length by a factor of 1,000, so
//! a licence also pauses when it exceeds an equal share of the budget.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use evermind_admission::RoundRobin;
use evermind_admission::limits::LARGE_READS;
use evermind_lock::command::LicenceId;
use parking_lot::Mutex;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

/// The amount by which large reads may overrun their time budget before they pause. Timers have a
/// resolution of 1 ms, so pausing after every short read would waste most of the budget.
const AHEAD_MAX: Duration = Duration::from_millis(8);
/// The estimated time to write the output of one step of a large read, such as a listing, to a
/// socket. Each step is charged this time in addition to its measured run time.
const WRITE_COST: Duration = Duration::from_micros(20);
/// The estimated time to accept a connection and read the request head. The first step of a large
/// read is charged this overhead instead of `WRITE_COST`.
const REQUEST_COST: Duration = Duration::from_micros(250);
/// The cap on the time charged for one step of a large read. A step that takes longer is assumed to
/// have been interrupted, for example by a process pause.
const STEP_COST_MAX: Duration = Duration::from_millis(50);
/// The time for which a licence can save up its share. A licence with short steps needs this
/// to catch up after it has waited for the long steps of others.
const SAVED_MAX: Duration = Duration::from_secs(1);

/// Divides a node's time budget for large reads fairly between licences.
pub(crate) struct TimeBudget {
    queue: RoundRobin,
    parallelism: u32,
    /// The time at which the time budget will have recovered from the cost of all earlier large
    /// reads.
    paid_at: Mutex<Instant>,
    /// The latest step of each licence; `None` is the operator. Bounded by the number of licences.
    latest: Mutex<HashMap<Option<LicenceId>, Step>>,
    /// Has one more reference for each licence that wants to run a step.
    contenders: Arc<()>,
}

/// The latest step of a licence.
#[derive(Clone, Copy)]
struct Step {
    /// The time from which the share of the licence pays for the step.
    charged_from: Instant,
    /// The time in which the whole budget recovers from the step.
    recovery: Duration,
}

impl TimeBudget {
    /// Creates the budget of a node on which `parallelism` worker threads can run at once.
    pub(crate) fn new(parallelism: NonZeroU32) -> Self {
        let parallelism = parallelism.get();
        // The fewest concurrent steps that can use the whole budget.
        let concurrency = parallelism.div_ceil(LARGE_READS.time_divisor);
        Self {
            queue: RoundRobin::new(concurrency as usize),
            parallelism,
            paid_at: Mutex::new(Instant::now()),
            latest: Mutex::default(),
            contenders: Arc::default(),
        }
    }

    /// Runs one step of a large read once the time budget allows it. Cancel-safe.
    pub(crate) async fn run<T>(&self, licence: Option<LicenceId>, step: impl FnOnce() -> T) -> T {
        self.charge(licence, WRITE_COST, 1, step).await
    }

    /// Runs the first step of a large read. Works like [`Self::run`], but charges the time budget
    /// `REQUEST_COST` instead of `WRITE_COST`. Cancel-safe.
    pub(crate) async fn begin<T>(&self, licence: Option<LicenceId>, step: impl FnOnce() -> T) -> T {
        self.charge(licence, REQUEST_COST, 1, step).await
    }

    /// Works like [`Self::begin`], for a step that holds the lock of the table. No entry is applied
    /// meanwhile, so the step pays for the time of every worker. Cancel-safe.
    pub(crate) async fn begin_exclusive<T>(
        &self,
        licence: Option<LicenceId>,
        step: impl FnOnce() -> T,
    ) -> T {
        self.charge(licence, REQUEST_COST, self.parallelism, step)
            .await
    }

    /// Works like [`Self::run`], and pays for every worker as [`Self::begin_exclusive`] does.
    pub(crate) async fn run_exclusive<T>(
        &self,
        licence: Option<LicenceId>,
        step: impl FnOnce() -> T,
    ) -> T {
        self.charge(licence, WRITE_COST, self.parallelism, step)
            .await
    }

    async fn charge<T>(
        &self,
        licence: Option<LicenceId>,
        fixed_cost: Duration,
        blocked_workers: u32,
        step: impl FnOnce() -> T,
    ) -> T {
        // A larger budget pauses rarely or never, but the worker must still poll its sockets.
        if self.parallelism > 1 {
            yield_now().await;
        }
        let pause = async {
            let contender = Arc::clone(&self.contenders);
            let latest = self.latest.lock().get(&licence).copied();
            let charged_from = match latest {
                Some(step) => self.pay_for(step).await,
                None => Instant::now(),
            };
            (contender, charged_from)
        };
        let (_permit, (_contender, charged_from)) = self.queue.acquire_after(licence, pause).await;
        let paid_at = *self.paid_at.lock();
        if paid_at > Instant::now() + AHEAD_MAX {
            sleep_until(paid_at - AHEAD_MAX).await;
        }
        // Use the runtime's clock: in the simulator, it does not advance during a step.
        let began = Instant::now();
        let result = step();
        let cost = began.elapsed().min(STEP_COST_MAX) + fixed_cost;
        let recovery = cost * blocked_workers * LARGE_READS.time_divisor / self.parallelism;
        let mut paid_at = self.paid_at.lock();
        *paid_at = began.max(*paid_at) + recovery;
        let latest = Step {
            charged_from,
            recovery,
        };
        self.latest.lock().insert(licence, latest);
        result
    }

    /// Waits until one contender's share of the budget has recovered from `step`. Returns the time
    /// since which the share is unused.
    async fn pay_for(&self, step: Step) -> Instant {
        loop {
            let contenders = u32::try_from(Arc::strong_count(&self.contenders) - 1);
            let contenders = contenders.expect("at most one for each licence");
            let paid_at = step.charged_from + step.recovery * contenders;
            let now = Instant::now();
            if paid_at <= now + AHEAD_MAX {
                return paid_at + (now - paid_at).saturating_sub(SAVED_MAX);
            }
            // The share grows when other licences finish.
            let recount_at = now + step.recovery.max(AHEAD_MAX);
            sleep_until(recount_at.min(paid_at - AHEAD_MAX)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;

    use super::*;

    const STEP: Duration = Duration::from_millis(2);

    /// Runs one step for each licence at once. Returns the time until all are done.
    async fn elapsed(ids: impl Iterator<Item = u64>) -> Duration {
        let budget = &TimeBudget::new(NonZeroU32::MIN);
        let began = Instant::now();
        let step = |id| async move {
            let licence = LicenceId(id);
            budget.run(Some(licence), || std::thread::sleep(STEP)).await;
        };
        join_all(ids.map(step)).await;
        began.elapsed()
    }

    #[tokio::test]
    async fn a_licence_and_all_licences_have_a_bounded_share() {
        // The last step is not paid for yet.
        let one = elapsed((0..21).map(|_| 1)).await;
        assert!(one + AHEAD_MAX >= 20 * STEP * 4, "{one:?}");
        let many = elapsed(0..21).await;
        assert!(many + AHEAD_MAX >= 20 * STEP * 4, "{many:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_budget_is_a_quarter_of_each_worker() {
        for workers in [1, 2, 4, 32] {
            let budget = TimeBudget::new(NonZeroU32::new(workers).unwrap());
            let began = Instant::now();
            let licences = [1, 2, 3, 4].map(LicenceId);
            let steps = licences.into_iter().cycle().take(100 * workers as usize);
            let cost = Duration::from_millis(10);
            join_all(steps.map(|licence| budget.charge(Some(licence), cost, 1, || ()))).await;
            let elapsed_ms = began.elapsed().as_millis();
            assert!(
                (3_900..=4_100).contains(&elapsed_ms),
                "{workers}: {elapsed_ms}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn more_workers_give_no_more_time_with_the_lock_of_the_table() {
        let budget = TimeBudget::new(NonZeroU32::new(8).unwrap());
        let began = Instant::now();
        for _ in 0..=1_000 {
            budget.begin_exclusive(None, || ()).await;
            budget.run_exclusive(None, || ()).await;
        }
        assert!(began.elapsed() + AHEAD_MAX >= 1_000 * (REQUEST_COST + WRITE_COST) * 4);
    }

    #[tokio::test]
    async fn a_step_that_needs_no_pause_lets_other_tasks_run() {
        let budget = TimeBudget::new(NonZeroU32::new(8).unwrap());
        let other = tokio::spawn(async {});
        assert!(budget.run(None, || other.is_finished()).await);
    }

    #[tokio::test]
    async fn new_requests_are_charged_even_if_their_steps_take_no_time() {
        let budget = TimeBudget::new(NonZeroU32::MIN);
        let began = Instant::now();
        join_all((0..101).map(|_| budget.begin(None, || ()))).await;
        assert!(began.elapsed() + AHEAD_MAX >= Duration::from_millis(100));
    }

    #[tokio::test]
    async fn another_licence_does_not_wait_for_the_backlog() {
        let [busy, other] = [1, 2].map(LicenceId);
        let budget = TimeBudget::new(NonZeroU32::MIN);
        let done = Cell::new(0);
        let step = || {
            std::thread::sleep(STEP);
            done.set(done.get() + 1);
        };
        let backlog = join_all((0..25).map(|_| budget.run(Some(busy), step)));
        let (_, done_before) =
            tokio::join!(biased; backlog, budget.run(Some(other), || done.get()));
        assert!(done_before < 10, "{done_before}");
    }

    #[tokio::test(start_paused = true)]
    async fn licences_share_the_time_whatever_the_length_of_their_steps() {
        let budget = TimeBudget::new(NonZeroU32::MIN);
        let end = Instant::now() + Duration::from_secs(8);
        let used_ms = async |step_ms: u64| {
            let licence = LicenceId(step_ms);
            let cost = Duration::from_millis(step_ms);
            let mut used_ms = 0;
            while Instant::now() < end {
                budget
                    .charge(Some(licence), cost, 1, || used_ms += step_ms)
                    .await;
            }
            used_ms
        };
        for used_ms in join_all([40, 41, 42, 1].map(&used_ms)).await {
            assert!((400..=650).contains(&used_ms), "{used_ms}");
        }
    }
}
