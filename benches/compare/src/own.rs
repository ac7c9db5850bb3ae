//! Measurements of Evermind alone: `cargo xtask bench --own`. For hand-off, failover and idle CPU,
//! use the comparison with `--only evermind`.

mod background;
mod load;
mod mass;

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::Serialize;

use crate::bench::Bench;
use crate::report::table;
use crate::results::Spread;
use crate::server::total_cpu_seconds;
use crate::systems::{Evermind, Kind, Replicated as _, Setup, System as _};

/// The measurements to run.
#[derive(clap::Args)]
pub(crate) struct Plan {
    #[command(flatten)]
    bench: Bench,
    /// Number of leases or keys in the large workloads
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=4_000_000))]
    many: u32,
    /// Measure only these parts
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_enum)]
    only: Vec<Part>,
}

/// A workload of `--own`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Many live leases
    Leases,
    /// Many leases that expire at the same moment
    MassExpiry,
    /// Many keys, each acquired and released once
    Keys,
    /// 64 clients while backups are saved
    Backup,
    /// 64 clients, with 1,000 subscribers to other locks
    Subscribers,
    /// 10,000 sessions, each kept alive once a second
    Sessions,
}

/// The number of leases or keys in the small reference workloads.
const FEW: u32 = 1_000;
/// Twice the interval at which nodes check the size of their log.
const SETTLE: Duration = Duration::from_secs(5);

/// A row of the table.
#[derive(Debug, Serialize)]
struct Row {
    what: String,
    unit: &'static str,
    digits: usize,
    values: Vec<f64>,
}

impl Row {
    fn new(what: impl Into<String>, unit: &'static str, digits: usize) -> Self {
        Self {
            what: what.into(),
            unit,
            digits,
            values: Vec::new(),
        }
    }

    fn cells(&self) -> Vec<String> {
        let show = |value: f64| format!("{value:.*}", self.digits);
        let spread = Spread::of(self.values.iter().copied());
        let range = spread.map(|spread| format!("{}–{}", show(spread.min), show(spread.max)));
        vec![
            self.what.clone(),
            spread.map_or_else(|| "–".to_owned(), |spread| show(spread.median)),
            range.unwrap_or_default(),
            self.values.len().to_string(),
            self.unit.to_owned(),
        ]
    }
}

/// Runs all measurements, prints them and writes them to `own.json`.
pub(crate) async fn all(plan: &Plan) -> Result<()> {
    let program = Kind::Evermind.program(&plan.bench.evermind, None, None)?;
    let dir = plan.bench.directory()?;
    let setup = Setup {
        kind: Kind::Evermind,
        dir: dir.join("own-data"),
        program,
    };
    let mut rows = Vec::new();
    for part in <Part as clap::ValueEnum>::value_variants() {
        if !plan.only.is_empty() && !plan.only.contains(part) {
            continue;
        }
        rows.extend(match part {
            Part::Leases => leases(plan, &setup).await?,
            Part::MassExpiry => mass_expiry(plan, &setup).await?,
            Part::Keys => keys(plan, &setup).await?,
            Part::Backup => vec![backup(plan, &setup).await?],
            Part::Subscribers => vec![subscribers(plan, &setup).await?],
            Part::Sessions => sessions(plan, &setup).await?,
        });
    }
    let values = serde_json::to_string_pretty(&rows).context("writing JSON")?;
    let heads = ["", "median", "min–max", "runs", "unit"];
    let mut cells = vec![heads.map(str::to_owned).to_vec()];
    cells.extend(rows.iter().map(Row::cells));
    let tables = table::markdown(&cells);
    plan.bench.report(&dir.join("own.json"), &values, &tables)
}

/// Starts a new cluster in an empty directory.
async fn cluster(setup: &Setup) -> Result<Evermind> {
    setup.clear_dir()?;
    let mut cluster = Evermind::start(setup).await.context("starting")?;
    cluster.find_leader().await?;
    Ok(cluster)
}

/// Calls `measure` with a new cluster in each round. It returns one value for each row.
async fn rounds<const N: usize>(
    plan: &Plan,
    setup: &Setup,
    mut rows: [Row; N],
    measure: impl AsyncFn(Evermind) -> Result<[f64; N]>,
) -> Result<Vec<Row>> {
    for round in 1..=plan.bench.rounds {
        let values = measure(cluster(setup).await?).await?;
        eprintln!("round {round}  {}: {values:.2?}", rows[0].what);
        for (row, value) in rows.iter_mut().zip(values) {
            row.values.push(value);
        }
    }
    Ok(rows.into())
}

async fn leases(plan: &Plan, setup: &Setup) -> Result<Vec<Row>> {
    let many = plan.many;
    let rows = [
        Row::new(format!("{many} leases taken, 64 clients"), "leases/s", 0),
        Row::new(format!("leader's peak memory with {many}"), "MB", 0),
        Row::new(format!("p99 of acquire with {many} ÷ with {FEW}"), "", 2),
        Row::new(format!("cycles/s with {many} leases ÷ with {FEW}"), "", 2),
    ];
    let measure = async |cluster: Evermind| {
        let run = |clients| {
            load::run(
                setup,
                &cluster,
                plan.bench.duration,
                &["--clients", clients],
            )
        };
        run("64")?;
        load::hold(setup, &cluster, FEW)?;
        let few = run("8")?;
        let held = load::hold(setup, &cluster, many)?;
        // A snapshot has been built by then.
        tokio::time::sleep(SETTLE).await;
        let full = run("8")?;
        Ok([
            held.cycles_per_second,
            cluster.servers()[cluster.leader()].peak_memory_mb()?,
            full.acquire_p99()? / few.acquire_p99()?,
            full.cycles_per_second / few.cycles_per_second,
        ])
    };
    rounds(plan, setup, rows, measure).await
}

async fn mass_expiry(plan: &Plan, setup: &Setup) -> Result<Vec<Row>> {
    let title = format!("{} leases expire at once", plan.many);
    let rows = [
        Row::new(format!("{title}: p99 of other clients"), "ms", 1),
        Row::new(format!("{title}: maximum latency"), "ms", 1),
        Row::new(format!("{title}: until all are removed"), "s", 2),
        Row::new(format!("{title}: elections"), "", 0),
    ];
    let measure = async |cluster| {
        let ended = mass::expiry(cluster, plan.many).await?;
        Ok([ended.p99_ms, ended.max_ms, ended.backlog_s, ended.elections])
    };
    rounds(plan, setup, rows, measure).await
}

async fn keys(plan: &Plan, setup: &Setup) -> Result<Vec<Row>> {
    let many = plan.many;
    let row = Row::new(format!("cycles/s over {many} keys ÷ over {FEW}"), "", 2);
    let measure = async |cluster: Evermind| {
        let run = |keys: u32| {
            let workload = ["--clients", "64", "--keys", &keys.to_string()];
            load::run(setup, &cluster, plan.bench.duration, &workload)
                .map(|load| load.cycles_per_second)
        };
        run(many)?;
        let (before, with_many, after) = (run(FEW)?, run(many)?, run(FEW)?);
        Ok([with_many / f64::midpoint(before, after)])
    };
    rounds(plan, setup, [row], measure).await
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
        let (value, after) = (with()?, without()?);
        let ratio = value / f64::midpoint(before, after);
        eprintln!("{what} {round}/{}: {ratio:.2}", plan.bench.rounds);
        row.values.push(ratio);
        before = after;
    }
    Ok(row)
}

async fn backup(plan: &Plan, setup: &Setup) -> Result<Row> {
    let cluster = cluster(setup).await?;
    load::hold(setup, &cluster, 100_000)?;
    tokio::time::sleep(SETTLE).await;
    let p99 =
        || load::run(setup, &cluster, plan.bench.duration, &["--clients", "64"])?.acquire_p99();
    ratios(
        plan,
        "p99 of acquire during backups of 100,000 leases ÷ without",
        p99,
        || background::backups(setup, &cluster, p99),
    )
}

async fn subscribers(plan: &Plan, setup: &Setup) -> Result<Row> {
    let cluster = cluster(setup).await?;
    let other_key = background::other_team(&cluster).await?;
    let used = || total_cpu_seconds(cluster.servers());
    let cpu = || {
        let before = used()?;
        let load = load::run(setup, &cluster, plan.bench.duration, &["--clients", "64"])?;
        Ok((used()? - before) / load.cycles)
    };
    ratios(
        plan,
        "server CPU per cycle with 1,000 quiet subscribers ÷ without",
        cpu,
        || {
            let _subscribers = background::subscribers(&cluster, &other_key, 1_000)?;
            cpu()
        },
    )
}

async fn sessions(plan: &Plan, setup: &Setup) -> Result<Vec<Row>> {
    /// The sessions are open by then.
    const OPENING: Duration = Duration::from_secs(6);
    /// Covers two checkpoints.
    const MEASURED: Duration = Duration::from_secs(20);
    let rows = [
        Row::new("10,000 sessions: CPU of the leader", "% of a core", 1),
        Row::new("10,000 sessions: CPU of both followers", "% of a core", 1),
    ];
    let measure = async |cluster: Evermind| {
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
        Ok([0, 1].map(|at| 100.0 * (after[at] - before[at]) / MEASURED.as_secs_f64()))
    };
    rounds(plan, setup, rows, measure).await
}
