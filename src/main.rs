//! `evermind`: a replicated lock server and its command-line tools.

// These macros panic on a closed pipe or a full disk. `cli::output` and `say!` do not.
#![warn(clippy::print_stdout, clippy::print_stderr)]

#[cfg(windows)]
compile_error!(
    "Evermind runs on Linux. On Windows, use WSL2: run `wsl --install`, then build inside it."
);

mod admin;
mod bench;
mod cli;
mod dev;
mod doctor;
mod healthcheck;
mod lock;
mod optimize;
mod serve;
mod session;
mod top;

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use self::admin::{audit, backup, cluster, context, init, keys, licences, tls};

/// The global allocator. mimalloc suits the server, where most small allocations are freed on
/// another thread. See docs/performance.md for measurements.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A replicated lock server: leases, fencing tokens, FIFO waits
#[derive(Parser)]
#[command(name = "evermind", version, arg_required_else_help = true)]
#[command(after_help = "To start a local three-node cluster, run `evermind dev`.")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Dev(dev::Args),
    Init(init::Args),
    Serve(Box<evermind_server::Args>),
    Lock(lock::Args),
    Session(session::Args),
    Elect(lock::elect::Args),
    Keys(keys::Args),
    Licences(licences::Args),
    Cluster(cluster::Args),
    Context(context::Args),
    Doctor(doctor::Args),
    Top(top::Args),
    Optimize(optimize::Args),
    Audit(audit::Args),
    Backup(backup::Args),
    Restore(backup::RestoreArgs),
    Tls(tls::Args),
    Bench(bench::Args),
    Healthcheck(healthcheck::Args),
    Completions(cli::manual::Completions),
    Man(cli::manual::Man),
}

fn main() -> ExitCode {
    abort_on_panic();
    let mut definition = Cli::command();
    let matches = definition.get_matches_mut();
    if let Err(failure) = cli::variables::check(&definition, &matches) {
        return failure.report();
    }
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let outcome = match cli.command {
        Command::Dev(args) => dev::run(&args),
        Command::Init(args) => init::run(&args),
        Command::Serve(args) => serve::run(&args, Cli::command(), &matches),
        Command::Lock(args) => lock::run(&args),
        Command::Session(args) => session::run(&args),
        Command::Elect(args) => lock::elect::run(args),
        Command::Keys(args) => keys::run(&args),
        Command::Licences(args) => licences::run(&args),
        Command::Cluster(args) => cluster::run(&args),
        Command::Context(args) => context::run(&args),
        Command::Doctor(args) => doctor::run(&args),
        Command::Top(args) => top::run(&args),
        Command::Optimize(args) => optimize::run(&args),
        Command::Audit(args) => audit::run(&args),
        Command::Backup(args) => backup::run(&args),
        Command::Restore(args) => backup::restore(&args),
        Command::Tls(args) => tls::run(&args),
        Command::Bench(args) => bench::run(&args),
        Command::Healthcheck(args) => healthcheck::run(&args),
        Command::Completions(args) => cli::manual::completions(&args, Cli::command()),
        Command::Man(args) => cli::manual::man(&args, Cli::command()),
    };
    cli::known_cluster::save();
    outcome.unwrap_or_else(|failure| failure.report())
}

/// Makes any panic abort the process. By default, a broken invariant would stop only one task.
fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        tracing::error!(%panic, "broken invariant, aborting");
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serve_accepts_the_variables_of_every_subcommand() {
        let check = |name: &str| {
            let set = [(name.into(), "x".into())];
            evermind_server::check_variables(set.into_iter(), &Cli::command())
        };
        for name in [
            "EVERMIND_CONFIG",
            "EVERMIND_LICENCE_KEY",
            "EVERMIND_BASE_URL",
            "EVERMIND_CA_FILE",
            "EVERMIND_CONTEXT",
            "EVERMIND_CONTEXTS_FILE",
        ] {
            assert!(check(name).is_ok(), "{name}");
        }
        assert!(check("EVERMIND_LICENSE_KEY").is_err());
    }
}
