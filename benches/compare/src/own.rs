//! Measurements of Evermind alone: handing a lock to the next waiter, losing the leader, holding a
//! million leases, and idling.
//!
//! Started by `cargo xtask bench --own`.

mod beside;
mod failover;
mod load;
mod mass;

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::Serialize;

use crate::bench::Bench;
use crate::figures::Spread;
use crate::parts::idle;
use crate::server::Server;
use crate::systems::{Evermind, Kind, Replicated as _, Setup, System as _};
use crate::table;

/// What is measured.
#[derive(clap::Args)]
pub(crate) struct Plan {
    #[command(flatten)]
    bench: Bench,
    /// How many leases, and keys, are many
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=4_000_000))]
    many: u32,
    /// Only these parts
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_enum)]
    only: Vec<Part>,
}

/// One part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// 32 clients queue for one key
    HandOff,
    /// kill -9 of the leader under 16 clients
    Failover,
    /// Many live leases
    Leases,
    /// Many leases that end at the same moment
    MassExpiry,
    /// Many keys, each acquired and released once
    Keys,
    /// 64 clients while backups are saved
    Backup,
    /// 64 clients beside 1,000 subscribers to other locks
    Subscribers,
    /// 10,000 sessions, each kept alive once a second
    Sessions,
    /// Nothing at all
    Idle,
}

/// Election timeouts are random, so a median of fewer runs would say little.
const FAILOVERS: u32 = 10;
/// The number of leases that counts as few.
const FEW: u32 = 1_000;
/// Twice the interval at which nodes check the size of their log.
const SETTLE: Duration = Duration::from_secs(5);

/// A row of the table.
#[derive(Debug, Serialize)]
struct Row {
    what: String,
    unit: &'static str,
    digits: usize,
    figures: Vec<f64>,
}

impl Row {
    fn new(what: impl Into<String>, unit: &'static str, digits: usize) -> Self {
        Self {
            what: what.into(),
            unit,
            digits,
            figures: Vec::new(),
        }
    }

    fn cells(&self) -> Vec<String> {
        let show = |figure: f64| format!("{figure:.*}", self.digits);
        let spread = Spread::of(self.figures.iter().copied());
        let range = spread.map(|spread| format!("{}–{}", show(spread.min), show(spread.max)));
        vec![
            self.what.clone(),
            spread.map_or_else(|| "–".to_owned(), |spread| show(spread.median)),
            range.unwrap_or_default(),
            self.figures.len().to_string(),
            self.unit.to_owned(),
        ]
    }
}

/// Runs all measurements, prints them and writes them to `own.json`.
pub(crate) async fn all(plan: &Plan) -> Result<()> {
    let program = Kind::Evermind.program(&plan.bench.evermind, None)?;
    let dir = plan.bench.directory()?;
    let setup = Setup {
        kind: Kind::Evermind,
        dir: dir.join("own-data"),
        program,
    };
    let wanted = |part| plan.only.is_empty() || plan.only.contains(&part);
    let mut rows = Vec::new();
    if wanted(Part::HandOff) {
        rows.extend(hand_off(plan, &setup).await?);
    }
    if wanted(Part::Failover) {
        rows.extend(failovers(&setup).await?);
        failover::draw(&setup, cluster(&setup).await?, &dir.join("failover.svg")).await?;
    }
    if wanted(Part::Leases) {
        rows.extend(leases(plan, &setup).await?);
    }
    if wanted(Part::MassExpiry) {
        rows.extend(mass_expiry(plan, &setup).await?);
    }
    if wanted(Part::Keys) {
        rows.extend(keys(plan, &setup).await?);
    }
    if wanted(Part::Backup) {
        rows.push(backup(plan, &setup).await?);
    }
    if wanted(Part::Subscribers) {
        rows.push(subscribers(plan, &setup).await?);
    }
    if wanted(Part::Sessions) {
        rows.extend(sessions(plan, &setup).await?);
    }
    if wanted(Part::Idle) {
        rows.extend(idle(plan, &setup).await?);
    }
    let figures = serde_json::to_string_pretty(&rows).context("writing JSON")?;
    let heads = ["", "median", "least–most", "times", "unit"];
    let mut cells = vec![heads.map(str::to_owned).to_vec()];
    cells.extend(rows.iter().map(Row::cells));
    let tables = table::markdown(&cells);
    plan.bench.report(&dir.join("own.json"), &figures, &tables)
}

/// Starts a new cluster in an empty directory.
async fn cluster(setup: &Setup) -> Result<Evermind> {
    crate::run::empty(&setup.dir)?;
    let mut cluster = Evermind::start(setup).await.context("starting")?;
    cluster.find_leader().await?;
    Ok(cluster)
}

async fn hand_off(plan: &Plan, setup: &Setup) -> Result<[Row; 2]> {
    let mut rows = [
        Row::new("hand-off to the first of 32 waiting clients, p50", "ms", 2),
        Row::new("the same ÷ one uncontended acquire's p50", "", 2),
    ];
    for round in 1..=plan.bench.rounds {
        let cluster = cluster(setup).await?;
        let run = |workload: &[&str]| load::run(setup, &cluster, plan.bench.duration, workload);
        run(&["--clients", "64"])?;
        // Uncontended runs before and after, so that drift affects both.
        let before = run(&["--clients", "1"])?.at("acquire", "p50")?;
        let contended = run(&["--workload", "contended", "--clients", "32"])?;
        let after = run(&["--clients", "1"])?.at("acquire", "p50")?;
        let took = contended.at("handOff", "p50")?;
        let ratio = took / f64::midpoint(before, after);
        eprintln!(
            "hand-off {round}/{}: {:.2} ms, {ratio:.2}",
            plan.bench.rounds,
            took / 1e3
        );
        rows[0].figures.push(took / 1e3);
        rows[1].figures.push(ratio);
    }
    Ok(rows)
}

async fn failovers(setup: &Setup) -> Result<[Row; 1]> {
    let mut row = Row::new(
        "first grant after kill -9 of the leader, 16 clients",
        "ms",
        0,
    );
    for time in 1..=FAILOVERS {
        let took = failover::first_grant(cluster(setup).await?).await?;
        eprintln!("failover {time}/{FAILOVERS}: {} ms", took.as_millis());
        row.figures.push(took.as_secs_f64() * 1e3);
    }
    Ok([row])
}

async fn leases(plan: &Plan, setup: &Setup) -> Result<[Row; 4]> {
    let many = plan.many;
    let mut rows = [
        Row::new(format!("{many} leases taken, 64 clients"), "leases/s", 0),
        Row::new(format!("leader's peak memory with {many}"), "MB", 0),
        Row::new(format!("p99 of acquire with {many} ÷ with {FEW}"), "", 2),
        Row::new(format!("cycles/s with {many} leases ÷ with {FEW}"), "", 2),
    ];
    for round in 1..=plan.bench.rounds {
        let cluster = cluster(setup).await?;
        let run = |workload: &[&str]| load::run(setup, &cluster, plan.bench.duration, workload);
        run(&["--clients", "64"])?;
        load::hold(setup, &cluster, FEW)?;
        let few = run(&["--clients", "8"])?;
        let held = load::hold(setup, &cluster, many)?;
        // A snapshot has been built by then.
        tokio::time::sleep(SETTLE).await;
        let full = run(&["--clients", "8"])?;
        let peak = cluster.servers()[cluster.leader()].peak_memory_mb()?;
        let p99 = full.at("acquire", "p99")? / few.at("acquire", "p99")?;
        let cycles = full.cycles_per_second()? / few.cycles_per_second()?;
        let figures = [held.cycles_per_second()?, peak, p99, cycles];
        eprintln!("leases {round}/{}: {figures:.2?}", plan.bench.rounds);
        for (row, figure) in rows.iter_mut().zip(figures) {
            row.figures.push(figure);
        }
    }
    Ok(rows)
}

async fn mass_expiry(plan: &Plan, setup: &Setup) -> Result<[Row; 4]> {
    let many = plan.many;
    let mut rows = [
        Row::new(
            format!("{many} leases end at once: p99 of others' operations"),
            "ms",
            1,
        ),
        Row::new("the same: their longest", "ms", 1),
        Row::new("the same: until the last is ended", "s", 2),
        Row::new("the same: elections", "", 0),
    ];
    for round in 1..=plan.bench.rounds {
        let ended = mass::expiry(cluster(setup).await?, many).await?;
        let figures = [ended.p99_ms, ended.max_ms, ended.backlog_s, ended.elections];
        eprintln!("mass expiry {round}/{}: {figures:.2?}", plan.bench.rounds);
        for (row, figure) in rows.iter_mut().zip(figures) {
            row.figures.push(figure);
        }
    }
    Ok(rows)
}

async fn keys(plan: &Plan, setup: &Setup) -> Result<[Row; 1]> {
    let many = plan.many.to_string();
    let mut row = Row::new(format!("cycles/s over {many} keys ÷ over {FEW}"), "", 2);
    for round in 1..=plan.bench.rounds {
        let cluster = cluster(setup).await?;
        let run = |keys: &str| {
            let workload = ["--clients", "64", "--keys", keys];
            load::run(setup, &cluster, plan.bench.duration, &workload)?.cycles_per_second()
        };
        run(&many)?;
        let before = run(&FEW.to_string())?;
        let with_many = run(&many)?;
        let after = run(&FEW.to_string())?;
        let ratio = with_many / f64::midpoint(before, after);
        eprintln!("keys {round}/{}: {ratio:.2}", plan.bench.rounds);
        row.figures.push(ratio);
    }
    Ok([row])
}

/// Measures `with` between two runs of `without` in each round, so that drift affects both.
fn ratios(
    plan: &Plan,
    what: &str,
    without: impl Fn() -> Result<f64>,
    with: impl Fn() -> Result<f64>,
) -> Result<Row> {
    let mut row = Row::new(what, "", 2);
    let mut before = without()?;
    for round in 1..=plan.bench.rounds {
        let (figure, after) = (with()?, without()?);
        let ratio = figure / f64::midpoint(before, after);
        eprintln!("{what} {round}/{}: {ratio:.2}", plan.bench.rounds);
        row.figures.push(ratio);
        before = after;
    }
    Ok(row)
}

async fn backup(plan: &Plan, setup: &Setup) -> Result<Row> {
    let cluster = cluster(setup).await?;
    load::hold(setup, &cluster, 100_000)?;
    tokio::time::sleep(SETTLE).await;
    let p99 = || {
        load::run(setup, &cluster, plan.bench.duration, &["--clients", "64"])?.at("acquire", "p99")
    };
    ratios(
        plan,
        "p99 of acquire during backups of 100,000 leases ÷ without",
        p99,
        || beside::backups(setup, &cluster, p99),
    )
}

async fn subscribers(plan: &Plan, setup: &Setup) -> Result<Row> {
    let cluster = cluster(setup).await?;
    let other_key = beside::other_team(&cluster).await?;
    let used = || {
        cluster
            .servers()
            .iter()
            .map(Server::cpu_seconds)
            .sum::<Result<f64>>()
    };
    let cpu = || {
        let before = used()?;
        let load = load::run(setup, &cluster, plan.bench.duration, &["--clients", "64"])?;
        Ok((used()? - before) / load.cycles()?)
    };
    ratios(
        plan,
        "server CPU per cycle with 1,000 quiet subscribers ÷ without",
        cpu,
        || {
            let _subscribers = beside::subscribers(&cluster, &other_key, 1_000)?;
            cpu()
        },
    )
}

async fn sessions(plan: &Plan, setup: &Setup) -> Result<[Row; 2]> {
    /// The sessions are open by then.
    const OPENING: Duration = Duration::from_secs(6);
    /// Covers two checkpoints.
    const MEASURED: Duration = Duration::from_secs(20);
    let mut rows = [
        Row::new("10,000 sessions: CPU of the leader", "% of a core", 1),
        Row::new("the same: both followers together", "% of a core", 1),
    ];
    for _ in 0..plan.bench.rounds {
        let cluster = cluster(setup).await?;
        let cpu_after = |time| -> Result<[f64; 2]> {
            std::thread::sleep(time);
            let mut seconds = [0.0; 2];
            for (number, server) in cluster.servers().iter().enumerate() {
                seconds[usize::from(number != cluster.leader())] += server.cpu_seconds()?;
            }
            Ok(seconds)
        };
        let workload = ["--workload", "sessions", "--clients", "10000"];
        let (before, after) = std::thread::scope(|scope| {
            let load = scope.spawn(|| load::run(setup, &cluster, OPENING + MEASURED, &workload));
            let seconds = (cpu_after(OPENING)?, cpu_after(MEASURED)?);
            load.join()
                .ok()
                .context("keeping the sessions")?
                .map(|_| seconds)
        })?;
        for (at, row) in rows.iter_mut().enumerate() {
            row.figures
                .push(100.0 * (after[at] - before[at]) / MEASURED.as_secs_f64());
        }
    }
    Ok(rows)
}

async fn idle(plan: &Plan, setup: &Setup) -> Result<[Row; 1]> {
    let mut row = Row::new("CPU of three idle nodes without leases", "% of a core", 2);
    for round in 1..=plan.bench.rounds {
        let cluster = cluster(setup).await?;
        let share = idle::percent_of_a_core(cluster.servers()).await?;
        eprintln!("idle {round}/{}: {share:.2} % of a core", plan.bench.rounds);
        row.figures.push(share);
    }
    Ok([row])
}
