//! The fault matrix: real `evermind serve` processes, real faults, and a check of every answer that
//! their clients received.

mod cluster;
mod context;
mod faults;
mod load;
mod matrix;
mod outcome;
mod report;
mod requirements;
mod run;
mod selection;
mod setup;
mod system;
mod tally;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;

use crate::load::Workload;
use crate::load::libraries::Commands;
use crate::matrix::Row;
use crate::outcome::{Outcome, Status};
use crate::report::Report;
use crate::run::budget::Budget;
use crate::selection::Shard;

/// Inject faults into a real cluster and check every answer that its clients receive
#[derive(Debug, Parser)]
#[command(
    bin_name = "cargo xtask faults",
    after_help = "Add --release for optimised builds: several times as many operations, but without \
                  the server's assertions. Add --clients to build the client libraries of all \
                  languages, and to run them in every row."
)]
#[allow(clippy::struct_excessive_bools, reason = "flags are")]
struct Cli {
    /// Run only this row (repeatable)
    #[arg(long, value_name = "N")]
    row: Vec<u32>,
    /// Run every row once, within one hour in total (or --minutes)
    #[arg(long, conflicts_with_all = ["row", "ci"])]
    all: bool,
    /// With --all: run only the Ith of N parts of the matrix, one part per machine
    #[arg(long, value_name = "I/N", requires = "all")]
    shard: Option<Shard>,
    /// Repeat the rows for this long; with --all, the time for all rows
    #[arg(long, value_name = "M")]
    minutes: Option<u64>,
    /// Inject the faults of each row for this long; a row always completes its round
    #[arg(long, value_name = "S")]
    seconds: Option<u64>,
    /// Run the shorter set for continuous integration
    #[arg(long)]
    ci: bool,
    /// Pause each recorded client for this long between two rounds, to use less CPU time
    #[arg(long, value_name = "MS", default_value_t = 0)]
    pause: u64,
    /// Run client libraries too: a JSON object with the command of each language's driver
    #[arg(long, value_name = "FILE", value_parser = read_drivers, conflicts_with = "ci")]
    drivers: Option<Commands>,
    /// Internal: the binary of tests/porcupine, which xtask builds
    #[arg(long, hide = true, value_name = "FILE", required_unless_present_any = ["list", "hold"])]
    porcupine: Option<PathBuf>,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
    /// List the rows and exit
    #[arg(long)]
    list: bool,
    /// Directory for data, logs and the report
    #[arg(long, value_name = "DIR", default_value = "target/faults")]
    dir: PathBuf,
    /// Internal: act as the client of row 8, which holds this lock and writes
    #[arg(long, hide = true, value_name = "KEY", requires = "at")]
    hold: Option<String>,
    /// Internal: the node that the --hold client connects to
    #[arg(long, hide = true, value_name = "HOST:PORT")]
    at: Option<String>,
}

fn read_drivers(path: &str) -> Result<Commands, String> {
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    serde_json::from_slice(&bytes).map_err(|error| error.to_string())
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    if let (Some(key), Some(at)) = (&cli.hold, &cli.at) {
        faults::pause::hold(key, at);
        return ExitCode::SUCCESS;
    }
    let mut report = Report::default();
    report.needs_every_kind = cli.all || cli.minutes.is_some();
    let rows = match selection::rows(&cli, &mut report) {
        Ok(rows) => rows,
        Err(error) => {
            eprintln!("error: {error}");
            return ExitCode::from(2);
        }
    };
    if cli.list {
        print!("{}", report::list(&rows));
        return ExitCode::SUCCESS;
    }
    // A failing row panics. Its message is part of the report, so one line is enough here.
    std::panic::set_hook(Box::new(|panic| eprintln!("   {panic}")));
    system::cleanup::on_signals();
    fs::create_dir_all(&cli.dir).expect("a directory for the runs");
    let dir = fs::canonicalize(&cli.dir).expect("it exists");
    let rows = requirements::supported(rows, &dir, &mut report);
    if cli.all {
        run_once(&cli, &rows, &dir, &mut report);
    } else {
        run_repeatedly(&cli, &rows, &dir, &mut report);
    }
    if cli.json {
        print!("{}", report.json());
    } else {
        print!("{}", report.text());
    }
    ExitCode::from(u8::from(report.has_failed()))
}

/// Runs every row once, as long as there is time.
fn run_once(cli: &Cli, rows: &[Row], dir: &Path, report: &mut Report) {
    let budget = Budget::new(cli.minutes);
    for (at, row) in rows.iter().enumerate() {
        match budget.seconds(row.setup.seconds, rows.len() - at) {
            Some(seconds) => run_row(cli, row, seconds, dir, 1, report),
            None => report.fail_to_run(row, "no time was left"),
        }
    }
}

/// Runs the rows once, or repeatedly until `--minutes` have elapsed.
fn run_repeatedly(cli: &Cli, rows: &[Row], dir: &Path, report: &mut Report) {
    let minutes = |minutes: u64| Instant::now() + Duration::from_secs(minutes * 60);
    let ends = cli.minutes.map(minutes);
    let is_over = || ends.is_none_or(|ends| Instant::now() >= ends);
    for round in 1.. {
        for row in rows {
            if round > 1 && is_over() {
                return;
            }
            let seconds = row.setup.ci_seconds.filter(|_| cli.ci);
            let seconds = seconds.unwrap_or(row.setup.seconds);
            run_row(cli, row, seconds, dir, round, report);
        }
        if is_over() {
            return;
        }
    }
}

/// Runs a row, with its progress on standard error, and adds its outcome to the report.
fn run_row(cli: &Cli, row: &Row, seconds: u64, dir: &Path, round: u64, report: &mut Report) {
    let seconds = cli.seconds.unwrap_or(seconds);
    let run_dir = dir.join(format!("{}-row-{}-{round}", std::process::id(), row.number));
    eprintln!("== row {}: {} ({seconds} s)", row.number, row.fault);
    let workload = Workload {
        pause: Duration::from_millis(cli.pause),
        drivers: cli.drivers.clone().unwrap_or_default(),
    };
    let porcupine = cli.porcupine.as_ref().expect("required for a run");
    let mut outcome = run::run(row, &workload, porcupine, seconds, &run_dir, round);
    if outcome.status == Status::Failed {
        outcome.kept.push(run_dir.display().to_string());
    }
    eprintln!("{}", progress(&outcome));
    report.outcomes.push(outcome);
    // After each run, so that an interrupted call keeps its results.
    let path = dir.join("report.json");
    if let Err(error) = fs::write(&path, report.json()) {
        eprintln!("error: {}: {error}", path.display());
    }
}

fn progress(outcome: &Outcome) -> String {
    let mut text = format!(
        "== row {}: {:?} after {} s, {} faults, {} operations; holders: {}",
        outcome.row,
        outcome.status,
        outcome.took_s,
        outcome.injected,
        outcome.operations,
        outcome.holders
    );
    for failure in &outcome.failures {
        text.push_str("\n   ");
        text.push_str(failure);
    }
    text
}
