//! Tests the tuning advice for a lock with simulated clients whose work time is known.
//!
//! Each seed generates a distribution of work times, a load and the lock settings. The clients run
//! against the real rules, first with those settings and then with the advised ones.
//! `EVERMIND_ADVICE_SEEDS` runs more seeds.

#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "random numbers of a test"
)]

use std::thread;

use evermind_advice::advice::{Advice, advise};
use evermind_advice::replay::{self, Job, Replay, run};
use evermind_advice::{LockStatistics, LockSummary};
use evermind_lock::lock_event::AcquireParams;
use evermind_lock::metering::retries;
use evermind_lock::names::TenantId;

/// The number of jobs that a node keeps for a replay.
const JOBS: usize = 4_000;
const NEVER_MS: u64 = u64::MAX / 4;

#[derive(Debug, Clone, Copy)]
enum Kind {
    Exponential,
    LogNormal,
    /// One in 50 takes 20 times as long.
    Bimodal,
    /// Pareto with exponent 2: no variance.
    HeavyTail,
    /// Clients come in bursts.
    OnOff,
    /// Each run ends with work that takes twice as long as at its beginning.
    SlowLeak,
}

const KINDS: [Kind; 6] = [
    Kind::Exponential,
    Kind::LogNormal,
    Kind::Bimodal,
    Kind::HeavyTail,
    Kind::OnOff,
    Kind::SlowLeak,
];

/// `SplitMix64` (Steele et al., 2014).
struct Random(u64);

impl Random {
    /// A uniform random number above 0, and up to 1.
    fn part(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (((bits ^ (bits >> 31)) >> 11) + 1) as f64 / (1_u64 << 53) as f64
    }

    fn between(&mut self, least: f64, most: f64) -> f64 {
        least * (most / least).powf(self.part())
    }

    fn exponential(&mut self) -> f64 {
        -self.part().ln()
    }

    fn normal(&mut self) -> f64 {
        (2.0 * self.exponential()).sqrt() * (std::f64::consts::TAU * self.part()).cos()
    }

    /// A work time with a mean of about 1. `progress` is the completed fraction of the run.
    fn work(&mut self, kind: Kind, progress: f64) -> f64 {
        match kind {
            Kind::Exponential | Kind::OnOff => self.exponential(),
            Kind::LogNormal => (self.normal() - 0.5).exp(),
            Kind::Bimodal if self.part() < 0.02 => 14.0 * (0.8 + 0.4 * self.part()),
            Kind::Bimodal => 0.7 * (0.8 + 0.4 * self.part()),
            Kind::HeavyTail => 0.5 / self.part().sqrt(),
            Kind::SlowLeak => self.exponential() * (1.0 + progress) / 1.5,
        }
    }
}

/// The clients' behaviour on refusal and on release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Clients {
    /// A refused client gives up.
    Plain,
    /// As `Plain`, and 0.1 % of clients never release.
    Failing,
    /// A refused client retries until it gets the lock.
    Persistent,
}

struct World {
    kind: Kind,
    work_ms: f64,
    load: f64,
    clients: Clients,
    random: Random,
}

impl World {
    fn new(seed: u64, clients: Clients) -> (Self, AcquireParams) {
        let mut random = Random(seed);
        let work_ms = random.between(50.0, 2_000.0);
        let requested = AcquireParams {
            since_ms: 0,
            lease_ms: (work_ms * random.between(3.0, 300.0)) as u32,
            window_ms: (work_ms * random.between(2.0, 30.0)).min(300_000.0) as u32,
            retry_attempts: 10,
            fifo: false,
            is_shared: false,
            is_several: false,
            is_pool: false,
            is_frozen: false,
            caller: 0,
        };
        let world = Self {
            kind: KINDS[seed as usize % KINDS.len()],
            clients,
            work_ms,
            load: 0.2 + 0.6 * random.part(),
            random,
        };
        (world, requested)
    }

    fn jobs(&mut self, count: usize) -> Vec<Job> {
        let mut at_ms = 0.0;
        let job = |number: usize| {
            let random = &mut self.random;
            // Bursts of 50 at three times the speed.
            let pace = match self.kind {
                Kind::OnOff if !number.is_multiple_of(50) => 1.0 / 3.0,
                Kind::OnOff => 50.0 - 49.0 / 3.0,
                _ => 1.0,
            };
            at_ms += random.exponential() * pace * self.work_ms / self.load;
            let has_failed = random.part() < 0.001 && self.clients == Clients::Failing;
            let work_ms = random.work(self.kind, number as f64 / count as f64) * self.work_ms;
            Job {
                at_ms: at_ms as u64,
                work_ms: if has_failed { NEVER_MS } else { work_ms as u64 },
                wait_max_ms: NEVER_MS,
                extends: false,
                repeats: if self.clients == Clients::Persistent {
                    u16::MAX
                } else {
                    0
                },
                pause_ms: self.work_ms as u64,
            }
        };
        (0..count).map(job).collect()
    }
}

/// Runs jobs, and returns the statistics that a node then has for the lock.
fn watched(jobs: &[Job], requested: AcquireParams) -> (Replay, LockStatistics, LockSummary) {
    let mut statistics = LockStatistics::new(0);
    let mut now_ms = 0;
    let mut resource = None;
    let replay = run(jobs, requested, &mut |event| {
        // The last client may have failed: nobody waits for its lease to end.
        if event.at_ms <= jobs[jobs.len() - 1].at_ms {
            now_ms = event.at_ms;
            statistics.note(event);
            resource.get_or_insert_with(|| event.resource.clone());
        }
    });
    let tenant: TenantId = resource.unwrap().tenant;
    let summary = statistics.summary(0, &tenant, "", now_ms).unwrap();
    (replay, statistics, summary)
}

fn take(advice: &[Advice], requested: AcquireParams) -> AcquireParams {
    let mut then = requested;
    for advice in advice {
        match *advice {
            Advice::LongerLease(ms) | Advice::ShorterLease(ms) => then.lease_ms = ms as u32,
            Advice::LongerWindow(ms) => then.window_ms = ms as u32,
            Advice::FinerKeys => {}
        }
    }
    // The advice of `GET /v1/optimize`: the fewest retries that fill the window.
    then.retry_attempts = then.window_ms.div_ceil(60_000);
    then
}

/// The advice on retries alone changes no wait, and costs what the recorded waits had predicted.
fn check_retries(seed: u64, jobs: &[Job], requested: AcquireParams, before: &Replay) {
    let then = take(&[], requested);
    let after = run(jobs, then, &mut |_| ());
    assert!(
        after.waits_ms == before.waits_ms && after.attempts <= before.attempts,
        "seed {seed}"
    );
    if jobs[0].repeats > 0 {
        assert_eq!(
            after.granted, JOBS as u64,
            "seed {seed}: every client is granted the lock"
        );
        // They span several requests, so the formula does not apply.
        return;
    }
    let window_ms = then.window_ms.into();
    let cost = |waited_ms: &u64| u64::from(1 + retries(*waited_ms, then.retry_attempts, window_ms));
    let predicted =
        before.waits_ms.iter().map(cost).sum::<u64>() + before.refused * cost(&window_ms);
    assert_eq!(error(after.attempts, predicted), 0, "seed {seed}");
}

fn error(real: u64, forecast: u64) -> u64 {
    real.abs_diff(forecast) * 100 / real.max(1)
}

/// Totals over all seeds, and the number of seeds that missed each bound.
#[derive(Debug, Default)]
struct Tally {
    seeds: u64,
    /// Advised to change more than the retries.
    advised: u64,
    /// Clients in 20,000 that still work when their lease ends.
    late_before: u64,
    late_after: u64,
    seeds_with_late: u64,
    attempts_before: u64,
    attempts_after: u64,
    seeds_that_cost_more: u64,
    /// Costlier seeds in which a longer lease lets clients finish that had lost the lock.
    cost_more_for_safety: u64,
    /// The largest rise of the attempts, in percent.
    worst_rise: u64,
    refused_before: u64,
    refused_after: u64,
    seeds_that_wait_longer: u64,
    /// The largest error of a forecast of the attempts, in percent.
    worst_attempts_forecast: u64,
    /// More than 10 % off.
    attempts_forecasts_off: u64,
    wait_forecasts_off: u64,
    /// Forecasts of refusals or expiries that are off by over 10 % and three standard deviations.
    count_forecasts_off: u64,
    /// Wrong forecasts in seeds where a different number of holders crashed. No record shows that a
    /// refused client would have crashed, and each crash causes a run of refusals.
    off_by_failures: u64,
}

/// The results of one set of clients without the advice and with it.
struct Outcome {
    is_advised: bool,
    before: Replay,
    after: Replay,
    /// The node's forecast for the advised settings.
    forecast: Replay,
    /// Neither the lease nor the window got longer. Longer ones give clients the lock that were
    /// refused, and let others finish: both take time. Persistent clients get the lock with any
    /// window.
    is_as_short: bool,
    /// Clients in 20,000 that outlive their lease, before and after.
    late: [u64; 2],
}

impl Outcome {
    fn of(seed: u64, clients: Clients) -> Self {
        let (mut world, requested) = World::new(seed, clients);
        let jobs = world.jobs(JOBS);
        let once = |job| Job { repeats: 0, ..job };
        let few: Vec<_> = world.jobs(190).into_iter().map(once).collect();
        assert_eq!(advise(&watched(&few, requested).2), [], "seed {seed}");
        let (before, statistics, lock) = watched(&jobs, requested);
        check_retries(seed, &jobs, requested, &before);
        let advice = advise(&lock);
        let then = take(&advice, requested);
        let recorded = replay::jobs(&statistics.arrivals(&lock.resource));
        let others = world.jobs(20_000);
        let late = |requested: AcquireParams| {
            let works = others.iter().filter(|job| job.work_ms < NEVER_MS);
            let late = works.filter(|job| job.work_ms > requested.lease_ms.into());
            late.count() as u64
        };
        Self {
            is_advised: !advice.is_empty(),
            before,
            after: run(&jobs, then, &mut |_| ()),
            forecast: run(&recorded, then, &mut |_| ()),
            is_as_short: (then.window_ms == requested.window_ms || clients == Clients::Persistent)
                && then.lease_ms <= requested.lease_ms,
            late: [requested, then].map(late),
        }
    }
}

impl Tally {
    fn add(&mut self, outcome: &Outcome) {
        let Outcome {
            before,
            after,
            forecast,
            ..
        } = outcome;
        self.seeds += 1;
        self.advised += u64::from(outcome.is_advised);
        self.late_before += outcome.late[0];
        self.late_after += outcome.late[1];
        self.seeds_with_late += u64::from(outcome.late[1] > 20);
        self.attempts_before += before.attempts;
        self.attempts_after += after.attempts;
        if after.attempts * 100 > before.attempts * 102 {
            self.seeds_that_cost_more += 1;
            self.cost_more_for_safety += u64::from(after.expired_at_work < before.expired_at_work);
            self.worst_rise = self.worst_rise.max(error(before.attempts, after.attempts));
        }
        self.refused_before += before.refused;
        self.refused_after += after.refused;
        let is_slower = after.p99_wait_ms() * 100 > before.p99_wait_ms() * 105;
        self.seeds_that_wait_longer += u64::from(outcome.is_as_short && is_slower);
        self.attempts_forecasts_off += u64::from(error(after.attempts, forecast.attempts) > 10);
        let worst = &mut self.worst_attempts_forecast;
        *worst = (*worst).max(error(after.attempts, forecast.attempts));
        let off = error(after.mean_wait_ms(), forecast.mean_wait_ms());
        // A mean is only meaningful over many waits.
        let has_many = after.waits_ms.iter().filter(|ms| **ms > 0).count() >= 400;
        self.wait_forecasts_off += u64::from(has_many && off > 10);
        let is_off = |real: u64, forecast: u64| {
            error(real, forecast) > 10 && real.abs_diff(forecast).pow(2) > 9 * real.max(1)
        };
        let is_off =
            is_off(after.refused, forecast.refused) || is_off(after.expired, forecast.expired);
        let failed = |replay: &Replay| replay.expired - replay.expired_at_work;
        self.count_forecasts_off += u64::from(is_off);
        self.off_by_failures += u64::from(is_off && failed(after) != failed(forecast));
    }
}

#[test]
fn clients_that_take_the_advice_are_better_off() {
    let tally = check(Clients::Plain);
    check_single_tries(&tally);
    assert!(tally.count_forecasts_off <= tally.seeds / 20);
}

#[test]
fn the_advice_also_helps_if_some_clients_fail() {
    check_single_tries(&check(Clients::Failing));
}

#[test]
fn the_advice_also_helps_clients_that_ask_until_they_get_the_lock() {
    let tally = check(Clients::Persistent);
    // Advice on retries delays nobody: `check_retries`. A longer window changes who waits longest.
    assert!(tally.seeds_that_wait_longer <= tally.seeds / 10);
}

/// The tighter bounds for clients that try only once.
fn check_single_tries(tally: &Tally) {
    assert!(tally.worst_rise < 10 && tally.worst_attempts_forecast <= 10);
    assert!(tally.seeds_that_wait_longer <= tally.seeds / 20);
}

fn check(clients: Clients) -> Tally {
    let seeds = std::env::var("EVERMIND_ADVICE_SEEDS").map_or(100, |seeds| seeds.parse().unwrap());
    let mut tally = Tally::default();
    thread::scope(|scope| {
        let half = |first: u64| {
            let seeds = (first..seeds).step_by(2);
            scope.spawn(move || {
                seeds
                    .map(|seed| Outcome::of(seed, clients))
                    .collect::<Vec<_>>()
            })
        };
        for half in [0, 1].map(half) {
            half.join()
                .unwrap()
                .iter()
                .for_each(|outcome| tally.add(outcome));
        }
    });
    println!("{clients:?}: {tally:#?}");
    let few = seeds / 20;
    assert!(tally.late_after <= seeds * 20 && tally.seeds_with_late <= few);
    assert!(tally.attempts_after * 2 <= tally.attempts_before);
    assert_eq!(tally.seeds_that_cost_more, tally.cost_more_for_safety);
    assert!(tally.refused_after <= tally.refused_before);
    assert!(tally.attempts_forecasts_off <= few);
    // For persistent clients 45 of 1,000 are off, so a shorter run needs a margin.
    let is_short = clients == Clients::Persistent && seeds < 1_000;
    assert!(tally.wait_forecasts_off <= if is_short { 2 * few } else { few });
    assert!(
        tally.count_forecasts_off - tally.off_by_failures <= few
            && tally.off_by_failures <= 2 * few
    );
    tally
}
