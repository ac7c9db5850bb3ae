//! Compares Evermind with a baseline (the "limit") and with other lock services. The systems run
//! on this machine, one at a time, under the same load: acquire a key without contention, release
//! it.
//!
//! `cargo xtask bench --compare` builds and starts this binary; `cargo xtask bench --own` measures
//! Evermind alone.

mod bench;
mod cycles;
mod groups;
mod http;
mod limit;
mod load;
mod own;
mod parts;
mod report;
mod results;
mod run;
mod server;
mod systems;
mod warm_up;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use clap::{Parser, Subcommand};

use bench::Bench;
use results::Part;
use systems::Kind;

/// The same allocator as in Evermind, for the limit.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compare Evermind with a baseline and with other lock services, one at a time.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    plan: Plan,
}

/// The measurements to run.
#[derive(clap::Args)]
struct Plan {
    #[command(flatten)]
    bench: Bench,
    /// Numbers of concurrent clients; each needs up to three file descriptors, so see `ulimit -n`
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "1,8,64,256",
          value_parser = clap::value_parser!(u32).range(1..=4096))]
    clients: Vec<u32>,
    /// Measure only these systems
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_enum)]
    only: Vec<Kind>,
    /// Workloads to measure
    #[arg(
        long,
        value_name = "NAME,…",
        value_delimiter = ',',
        value_enum,
        default_value = "cycles"
    )]
    parts: Vec<Part>,
    /// An etcd binary to use instead of Debian's
    #[arg(long, value_name = "FILE")]
    etcd: Option<PathBuf>,
    /// The Consul binary, for the row consul
    #[arg(long, value_name = "FILE")]
    consul: Option<PathBuf>,
}

/// The subcommands. This binary also runs the servers of the baseline.
#[derive(Subcommand)]
enum Command {
    /// Measure Evermind alone: many leases, many keys, backups, subscribers, sessions
    Own(own::Plan),
    /// The limit's leader
    #[command(hide = true)]
    LimitLeader(limit::LeaderArgs),
    /// One of the limit's followers
    #[command(hide = true)]
    LimitFollower(limit::FollowerArgs),
}

fn main() -> ExitCode {
    match start(Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start(cli: Cli) -> Result<()> {
    match cli.command {
        Some(Command::LimitLeader(args)) => limit::lead(&args),
        Some(Command::LimitFollower(args)) => limit::follow(&args),
        Some(Command::Own(plan)) => measure(own::all(&plan)),
        None => measure(run::all(&cli.plan)),
    }
}

/// Runs on one thread: a client that used both cores would take them from the servers.
fn measure(all: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    let local = tokio::task::LocalSet::new();
    // Dropping this future stops its servers.
    local.block_on(&runtime, async {
        tokio::select! {
            outcome = all => outcome,
            asked = asked_to_stop() => asked.and_then(|()| bail!("interrupted by a signal")),
        }
    })
}

async fn asked_to_stop() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hangup = listen(SignalKind::hangup())?;
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
    }
    Ok(())
}

/// Parses `4s` or `500ms`.
fn duration(text: &str) -> Result<Duration> {
    let (digits, unit_ms) = match (text.strip_suffix("ms"), text.strip_suffix('s')) {
        (Some(digits), _) => (digits, 1),
        (None, Some(digits)) => (digits, 1000),
        (None, None) => bail!("{text} has no unit: write it as 4s or 500ms"),
    };
    let count: u64 = digits
        .parse()
        .map_err(|_| anyhow!("{text} is not a duration: write it as 4s or 500ms"))?;
    let ms = count.saturating_mul(unit_ms);
    if !(100..=3_600_000).contains(&ms) {
        bail!("{text} is not between 100ms and 3600s");
    }
    Ok(Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("4s").unwrap(), Duration::from_secs(4));
        assert_eq!(duration("250ms").unwrap(), Duration::from_millis(250));
        for wrong in ["4", "4m", "s", "-1s", "1ms", "99999s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_flags_are_consistent() {
        use clap::CommandFactory as _;
        Cli::command().debug_assert();
        let cli = Cli::parse_from(["x", "--only", "evermind,limit", "--clients", "1,8"]);
        assert_eq!(cli.plan.parts, [Part::Cycles]);
        assert_eq!(cli.plan.only, [Kind::Evermind, Kind::Limit]);
        assert_eq!(cli.plan.clients, [1, 8]);
    }
}
