//! `evermind-sim`: runs seeds, and prints the result of each as a line of JSON. Run it with
//! `cargo xtask sim`.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::process::{Command, ExitCode, Stdio};
use std::thread;

use anyhow::{Context as _, Result, bail};
use clap::Parser;
use evermind_sim::run::regions;
use evermind_sim::run::replacements;
use evermind_sim::run::{self, Report};
use evermind_sim::trace::Trace;
use serde_json::json;

/// The allocator of the server. The system's allocator makes a seed slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Run simulated clusters, one seed after another.
#[derive(Debug, Parser)]
struct Args {
    /// First seed to run.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of seeds to run.
    #[arg(long, default_value_t = 1)]
    count: u64,
    /// Run every n-th seed twice to check determinism (0 disables this).
    #[arg(long, default_value_t = 0)]
    twice_every: u64,
    /// Spread the cluster over three regions.
    #[arg(long)]
    regions: bool,
    /// Replace N nodes in sequence instead of running seeds.
    #[arg(long, value_name = "N", conflicts_with_all = ["count", "regions"])]
    replacements: Option<u64>,
    /// Stop after the first failing seed.
    #[arg(long)]
    until_found: bool,
    /// List the compiled-in seeded bugs as JSON lines, and exit.
    #[arg(long)]
    list_mutants: bool,
    /// Write the trace of a single seed to this file.
    #[arg(long)]
    trace: Option<String>,
    /// Write the history of a single seed to this file, as JSON. It is empty for a restore.
    #[arg(long)]
    history: Option<String>,
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> Result<()> {
    if !cfg!(tokio_unstable) {
        bail!(
            "built without --cfg tokio_unstable, so that runs of one seed may differ\n\
             hint: cargo xtask sim"
        );
    }
    if args.list_mutants {
        list_mutants();
        return Ok(());
    }
    if let Some(count) = args.replacements {
        mad_turmoil::rand::set_rng(rand::SeedableRng::seed_from_u64(args.seed));
        let report = replacements::run(args.seed, count, &Trace::new(None));
        let report = report.map_err(anyhow::Error::msg)?;
        println!("{}", json!(report));
        return Ok(());
    }
    // With a seeded bug the process may abort, which is a finding too.
    if args.count == 1 && args.twice_every == 0 && !args.until_found {
        return here(args);
    }
    for seed in args.seed..args.seed.saturating_add(args.count) {
        let mut line = elsewhere(args, seed)?;
        if args.twice_every > 0 && seed.is_multiple_of(args.twice_every) {
            let again = elsewhere(args, seed)?;
            if line != again {
                let what = format!("first {line}, then {again}");
                line = finding(seed, "not deterministic", &what);
            }
        }
        println!("{line}");
        if args.until_found && line["clean"] != true {
            break;
        }
    }
    Ok(())
}

fn here(args: &Args) -> Result<()> {
    if std::env::var_os("RUST_LOG").is_some() {
        start_logging();
    }
    mad_turmoil::rand::set_rng(rand::SeedableRng::seed_from_u64(args.seed));
    pick_mutant()?;
    let out = match &args.trace {
        Some(path) => {
            let file = File::create(path).with_context(|| format!("cannot write {path}"))?;
            Some(Box::new(BufWriter::new(file)) as Box<dyn Write + Send>)
        }
        None => None,
    };
    let line = match one(args, Trace::new(out)) {
        Ok(report) => {
            if let Some(path) = &args.history {
                let json = serde_json::to_vec(&report.outcome.history)?;
                std::fs::write(path, json).with_context(|| format!("cannot write {path}"))?;
            }
            result(&report)
        }
        Err(panic) => finding(args.seed, "panic", &panic),
    };
    println!("{line}");
    Ok(())
}

/// Logs to stderr. The filter's hash maps draw random keys, which would change the run. So this must
/// precede the seeding, and uses a thread of its own.
fn start_logging() {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            tracing_subscriber::fmt()
                .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
                .with_writer(std::io::stderr)
                .init();
        });
    });
}

/// Runs a seed in its own process, because libraries have process-wide counters such as task ids.
fn elsewhere(args: &Args, seed: u64) -> Result<serde_json::Value> {
    let program = std::env::current_exe().context("cannot find the path of this binary")?;
    let output = Command::new(program)
        .args(["--seed", &seed.to_string()])
        .args(args.regions.then_some("--regions"))
        .stderr(Stdio::null())
        .output()
        .context("cannot start the process for a seed")?;
    let text = String::from_utf8_lossy(&output.stdout);
    match serde_json::from_str(text.trim()) {
        Ok(line) if output.status.success() => Ok(line),
        // It did not even start.
        _ if output.status.code() == Some(1) && text.is_empty() => bail!(
            "seed {seed} cannot run: {}\nhint: evermind-sim --seed {seed}",
            output.status
        ),
        _ => Ok(finding(
            seed,
            "panic",
            &format!("the seed's process exited: {}", output.status),
        )),
    }
}

fn result(report: &Report) -> serde_json::Value {
    let mut line = serde_json::to_value(report).unwrap_or_default();
    line["clean"] = report.outcome.is_clean().into();
    line["caughtBy"] = report.outcome.caught_by().into();
    line
}

fn finding(seed: u64, what: &str, more: &str) -> serde_json::Value {
    json!({"seed": seed, "clean": false, "caughtBy": [what], "outcome": {"broken": format!("{what}: {more}")}})
}

fn list_mutants() {
    #[cfg(evermind_mutants)]
    for mutant in evermind_lock::mutant::Mutant::ALL {
        println!(
            "{}",
            json!({"name": mutant.name(), "about": mutant.about()})
        );
    }
}

fn pick_mutant() -> Result<()> {
    let Ok(name) = std::env::var("EVERMIND_MUTANT") else {
        return Ok(());
    };
    #[cfg(evermind_mutants)]
    {
        evermind_lock::mutant::pick(Some(name.parse().map_err(anyhow::Error::msg)?));
        Ok(())
    }
    #[cfg(not(evermind_mutants))]
    bail!("EVERMIND_MUTANT={name}, but no seeded bugs are compiled in\nhint: cargo xtask mutants")
}

/// Runs a seed in a thread, whose panic is a finding.
fn one(args: &Args, trace: Trace) -> Result<Report, String> {
    let run = if args.regions {
        regions::seed
    } else {
        run::seed
    };
    let seed = args.seed;
    let thread = thread::spawn(move || run(seed, &trace));
    thread.join().map_err(|panic| {
        panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
            .unwrap_or_else(|| "no message".to_owned())
    })
}
