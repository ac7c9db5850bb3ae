//! One run of one row: a new cluster, its load, the faults, the recovery, the checks.

pub(crate) mod budget;
pub(crate) mod checks;
mod porcupine;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::{Duration, Instant};

use evermind_checker::history::{History, Reply};
use evermind_checker::{Check, Verdict, Violation};
use evermind_harness::until;

use crate::cluster::Cluster;
use crate::context::Context;
use crate::load::holders::{Holders, Summary};
use crate::load::{Load, Workload, kinds, redis};
use crate::matrix::Row;
use crate::outcome::{Outcome, Status};
use crate::setup::Expect;
use crate::system::archive::Archive;

/// The last lease ends after a minute, and then the queues empty.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_mins(2);
/// Longer than the second between two ticks of the leader and between two checkpoints.
const IDLE_FOR: Duration = Duration::from_millis(2_500);
const FAILURES_MAX: usize = 8;

/// The observations of a run, whether or not it completed.
#[derive(Debug, Default)]
struct Course {
    injected: u64,
    observed: u64,
    effects: Vec<(&'static str, u64)>,
    notes: Vec<String>,
    holders: Summary,
    served_after: Duration,
    /// The index that every node has applied, once they agree.
    applied: Option<u64>,
    failures: Vec<String>,
}

/// Runs a row and injects faults for `seconds`. The new directory `dir` is kept if the run fails.
pub(crate) fn run(
    row: &Row,
    workload: &Workload,
    porcupine: &Path,
    seconds: u64,
    dir: &Path,
    seed: u64,
) -> Outcome {
    let start = Instant::now();
    fs::create_dir_all(dir).expect("a directory for the run");
    let load = Load::new();
    let mut course = Course::default();
    let mut panics = Vec::new();
    let mut verdict = None;
    let finished = attempt(&mut course.failures, || {
        let cluster = Cluster::prepare(&row.setup, dir);
        let data_dir = |id| cluster.node(id).data_dir.clone();
        let archive = Archive::start(cluster.ids().into_iter().map(data_dir).collect());
        let completed = attempt(&mut panics, || {
            inject(row, workload, seconds, &cluster, &load, seed)
        });
        archive.finish();
        cluster.kill_all();
        let mut course = completed.unwrap_or_default();
        course.failures.extend(unexpected_panics(row, &cluster));
        let verdict = load
            .recorder
            .with(|history| checks::check(history, &load, &cluster, &row.setup, course.applied));
        (course, verdict)
    });
    if let Some((completed, found)) = finished {
        course = completed;
        verdict = Some(found);
    }
    course.failures.append(&mut panics);
    let drift = row.setup.rate_per_mille;
    let second = load
        .recorder
        .with(|history| porcupine::check(porcupine, history, drift, dir));
    let outcome = judge(row, course, verdict, second, &load, start.elapsed());
    if outcome.status != Status::Failed {
        let _ = fs::remove_dir_all(dir);
    }
    outcome
}

/// Injects the faults while the clients run, heals the cluster, and waits until the nodes agree.
fn inject(
    row: &Row,
    workload: &Workload,
    seconds: u64,
    cluster: &Cluster,
    load: &Load,
    seed: u64,
) -> Course {
    cluster.start();
    let drivers = load.libraries.start(&workload.drivers, cluster, load);
    // The negative control loses grants, which would explain the loss of any lock.
    let mut holders = match row.setup.expect {
        Expect::Loss => Holders::default(),
        _ => Holders::start(cluster, load, &drivers),
    };
    let mut summary = Summary::default();
    let context = Context::new(cluster, load, Duration::from_secs(seconds), seed);
    let mut failures = Vec::new();
    let served_after = attempt(&mut failures, || {
        load.run(cluster, &row.setup, workload.pause, &drivers, || {
            let served_after = holders.watch(|| inject_and_heal(row, &context));
            let (finished, losses) = holders.finish(cluster, &context.outages());
            summary = finished;
            for loss in losses {
                context.require(false, || loss);
            }
            served_after
        })
    });
    // A library would renew the locks that its callers have left behind.
    drop(drivers);
    let applied = served_after.and_then(|_| attempt(&mut failures, || await_agreement(cluster)));
    if applied.is_some() {
        failures.extend(load.table_views.read_idle(cluster).err());
    }
    failures.extend(context.failures());
    failures.extend(missing_effects(&context));
    failures.extend(failed_operations(row.setup.expect, load));
    Course {
        injected: context.injected(),
        observed: context.observed(),
        effects: context.effects(),
        notes: context.notes(),
        holders: summary,
        served_after: served_after.unwrap_or_default(),
        applied,
        failures,
    }
}

/// Returns the time from the last fault until every node served.
fn inject_and_heal(row: &Row, context: &Context<'_>) -> Duration {
    let load = context.load;
    context.await_progress();
    if row.setup.expect == Expect::NoRetry {
        load.healthy.start(&load.timeline);
    }
    (row.inject)(context);
    load.healthy.end(&load.timeline);
    let healed = Instant::now();
    let served_after = context.heal();
    context.await_progress();
    if row.setup.expect != Expect::Loss {
        load.healthy
            .observe_healed(load.timeline.at(healed), &load.timeline);
        let of_libraries = load.libraries.await_progress(healed);
        let of_redis = redis::await_progress(load, load.timeline.at(healed));
        for failure in [of_libraries, of_redis].into_iter().flatten() {
            context.require(false, || failure);
        }
    }
    load.healthy.end(&load.timeline);
    served_after
}

fn missing_effects(context: &Context<'_>) -> Vec<String> {
    let effects = context.effects();
    let mut failures = Vec::new();
    if context.observed() == 0 {
        failures.push("no injected fault had an observed effect".to_owned());
    }
    for (name, times) in effects {
        if times == 0 {
            failures.push(format!("the fault had no effect: {name} is 0"));
        }
    }
    failures
}

fn failed_operations(expect: Expect, load: &Load) -> Vec<String> {
    let mut failures = Vec::new();
    if expect == Expect::NoRetry && load.retries() > 0 {
        failures.push(format!("{} retries without a fault", load.retries()));
    }
    let failed = load.failures();
    if matches!(expect, Expect::NoFailure | Expect::NoRetry)
        && let Some(first) = failed.first()
    {
        failures.push(format!("{} operations failed: {first}", failed.len()));
    }
    failures
}

/// Waits until all nodes have applied the same index and stay idle. Returns the index.
fn await_agreement(cluster: &Cluster) -> u64 {
    let mut since = (Instant::now(), None);
    until("the nodes agree and are idle", CONVERGENCE_TIMEOUT, || {
        let applied_by = |id| cluster.view(id).map(|view| view.applied);
        let applied: Vec<_> = cluster.ids().into_iter().map(applied_by).collect();
        let equal = applied[0].is_some() && applied.iter().all(|index| *index == applied[0]);
        if !equal || since.1 != applied[0] {
            since = (Instant::now(), applied[0]);
        }
        let is_idle = equal && since.0.elapsed() >= IDLE_FOR;
        applied[0].filter(|_| is_idle)
    })
}

/// Runs a step that fails by a panic, and keeps the panic's message.
fn attempt<R>(failures: &mut Vec<String>, step: impl FnOnce() -> R) -> Option<R> {
    match catch_unwind(AssertUnwindSafe(step)) {
        Ok(result) => Some(result),
        Err(payload) => {
            let text = payload
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| payload.downcast_ref::<&str>().map(ToString::to_string));
            failures.push(text.unwrap_or_else(|| "a panic without a message".to_owned()));
            None
        }
    }
}

fn unexpected_panics(row: &Row, cluster: &Cluster) -> Vec<String> {
    let mut found = Vec::new();
    for id in cluster.ids() {
        let text = cluster.node(id).log_text();
        let lines = text.lines().filter(|line| line.contains("panicked at"));
        let unexpected = lines.filter(|line| !row.setup.panics.iter().any(|p| line.contains(p)));
        found.extend(unexpected.map(|line| format!("node {id} panicked: {line}")));
    }
    found
}

fn judge(
    row: &Row,
    course: Course,
    verdict: Option<Verdict>,
    porcupine: Result<porcupine::Verdict, String>,
    load: &Load,
    took: Duration,
) -> Outcome {
    let checked = verdict.is_some();
    let verdict = verdict.unwrap_or_default();
    let mut failures = course.failures;
    let lost = loss(&verdict, &failures);
    let has_effects = course.observed > 0 && course.effects.iter().all(|(_, times)| *times > 0);
    let is_undecided = porcupine.is_err();
    let porcupine = porcupine.unwrap_or_else(|why| {
        failures.push(format!("Porcupine has no verdict: {why}"));
        porcupine::Verdict::default()
    });
    if let Some(lock) = &porcupine.rejected {
        failures.push(format!("Porcupine rejects the history of the lock {lock}"));
    }
    if !checked || !verdict.is_clean() {
        let text = verdict.to_string();
        failures.extend(text.lines().skip(1).map(str::to_owned));
    }
    let of_libraries = load.libraries.violations(row.setup.rate_per_mille);
    let violations =
        verdict.violations.len() + of_libraries.len() + usize::from(porcupine.rejected.is_some());
    failures.extend(of_libraries);
    let status = match (row.setup.expect, &lost) {
        _ if is_undecided => Status::Failed,
        (Expect::Loss, Some(_)) if has_effects => Status::FailedAsExpected,
        (Expect::Loss, _) => {
            failures.push("no loss was found although fsync was off".to_owned());
            Status::Failed
        }
        _ if failures.is_empty() => Status::Passed,
        _ => Status::Failed,
    };
    if row.setup.expect == Expect::Loss {
        failures.splice(0..0, lost.map(|lost| format!("lost: {lost}")));
    }
    failures.truncate(FAILURES_MAX);
    Outcome {
        row: row.number,
        fault: row.fault,
        runs: 1,
        injected: course.injected,
        observed: course.observed,
        effects: course.effects,
        notes: course.notes,
        operations: verdict.operations,
        grants: load.recorder.with(|history| kinds::grants(history)),
        others: load.recorder.with(|history| kinds::others(history)),
        increments: load.libraries.increments(),
        library_errors: load.libraries.errors(),
        holders: course.holders,
        ambiguous: verdict.ambiguous,
        resolved: verdict.resolved,
        took_effect: verdict.took_effect,
        without_effect: verdict.without_effect,
        windows: verdict.windows,
        porcupine_operations: porcupine.accepted,
        live_views: verdict.live_views,
        retries: load.retries(),
        healthy_ms: load.healthy.total_ms(),
        violations,
        undecided: verdict.undecided.len() + usize::from(is_undecided),
        longest_gap_ms: load.recorder.with(|history| longest_gap_ms(history)),
        served_after_ms: u64::try_from(course.served_after.as_millis()).unwrap_or(u64::MAX),
        took_s: took.as_secs(),
        status,
        failures,
        kept: Vec::new(),
    }
}

/// The loss that a run shows: an acknowledged operation that is in no log, logs or tables that
/// contradict each other, or a node that found its own log too short. Other failures show no loss.
fn loss(verdict: &Verdict, failures: &[String]) -> Option<String> {
    let is_loss = |violation: &&Violation| {
        matches!(violation.check, Check::Durability | Check::ReplicaAgreement)
    };
    let found = verdict.violations.iter().find(is_loss);
    let refused = failures.iter().find(|failure| is_refused_start(failure));
    found.map(ToString::to_string).or_else(|| refused.cloned())
}

/// Returns `true` if a node refused to start because data is missing.
fn is_refused_start(failure: &str) -> bool {
    let ended = ["exited during startup", "exited after the last fault"];
    let gone = [
        "vanished",
        "is gone",
        "damaged",
        "leave this node off",
        "keep this node offline",
    ];
    let contains = |texts: &[&str]| texts.iter().any(|text| failure.contains(text));
    failure.contains("cannot start") && contains(&ended) && contains(&gone)
}

fn longest_gap_ms(history: &History) -> u64 {
    let is_definite = |reply: &Reply| match reply {
        Reply::Unknown => false,
        Reply::Refused { status, .. } => *status < 500,
        _ => true,
    };
    let mut moments: Vec<u64> = history
        .records
        .iter()
        .filter(|record| is_definite(&record.reply))
        .map(|record| record.returned.0)
        .collect();
    moments.sort_unstable();
    let gaps = moments.windows(2).map(|pair| pair[1] - pair[0]);
    gaps.max().unwrap_or_default() / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(check: Check) -> Verdict {
        Verdict {
            violations: vec![Violation::new(check, "a violation")],
            ..Verdict::default()
        }
    }

    #[test]
    fn a_row_passes_only_if_porcupine_accepts_its_history() {
        let status = |porcupine| {
            let row = &crate::matrix::ROWS[0];
            let clean = Some(Verdict::default());
            judge(
                row,
                Course::default(),
                clean,
                porcupine,
                &Load::new(),
                Duration::ZERO,
            )
            .status
        };
        let verdict = |rejected| porcupine::Verdict {
            accepted: 1,
            rejected,
        };
        assert_eq!(status(Ok(verdict(None))), Status::Passed);
        assert_eq!(status(Ok(verdict(Some("k".to_owned())))), Status::Failed);
        assert_eq!(status(Err("a timeout".to_owned())), Status::Failed);
    }

    #[test]
    fn the_negative_control_accepts_only_a_loss() {
        for check in Check::ALL {
            let is_loss = matches!(check, Check::Durability | Check::ReplicaAgreement);
            assert_eq!(loss(&found(check), &[]).is_some(), is_loss, "{check}");
        }
        let shows = |failure: &str| loss(&Verdict::default(), &[failure.to_owned()]).is_some();
        let start = "node 2 exited during startup: error: the node cannot start";
        assert!(shows(&format!(
            "{start}: entries that were on disk have vanished"
        )));
        assert!(!shows(&format!("{start}: the address is in use")));
        assert!(!shows("the clients receive answers: not within 30 s"));
    }
}
