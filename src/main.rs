//! `evermind`: a replicated lock server and its command-line tools.
//!
//! # Terms
//!
//! - A *context* is a cluster's addresses and credentials, saved under a name by `evermind
//!   context`, as in `kubectl`.
//! - A *view* is the result of asking one node for the status of the cluster.
//!
//! The other terms are defined in the crates `evermind_lock` (such as tenant, licence, grant and
//! freeze) and `evermind_raft` (such as seed, drill and accepted release).

// These macros panic on a closed pipe or a full disk. `cli::output` and `say!` do not.
#![warn(clippy::print_stdout, clippy::print_stderr)]

#[cfg(windows)]
compile_error!(
    "Evermind runs on Linux. On Windows, use WSL2: run `wsl --install`, then build inside it."
);

mod admin;
mod bench;
mod cli;
mod console;
mod dev;
mod doctor;
mod freeze;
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
/// another thread.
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
    Freeze(freeze::Args),
    Session(session::Args),
    Elect(lock::elect::Args),
    Keys(keys::Args),
    Licences(licences::Args),
    Cluster(cluster::Args),
    Context(context::Args),
    Doctor(doctor::Args),
    Console(console::Args),
    Top(top::Args),
    Optimize(optimize::Args),
    Audit(audit::Args),
    Backup(backup::Args),
    Tls(tls::Args),
    Bench(bench::Args),
    Healthcheck(healthcheck::Args),
    Completions(cli::manual::Completions),
    Man(cli::manual::Man),
    /// Print the version
    #[command(hide = true)]
    Version,
}

/// Returns the definition of the command line, with its aliases and the layout of its help.
fn definition() -> clap::Command {
    cli::help::with_groups(cli::usage::with_aliases(Cli::command()))
}

fn main() -> ExitCode {
    abort_on_panic();
    let words: Vec<_> = std::env::args_os().collect();
    if let Some(outcome) = lock::run::run_if_internal(&words) {
        return outcome.unwrap_or_else(|failure| failure.report());
    }
    let mut definition = definition();
    let matches = cli::usage::parse(&mut definition, &words).unwrap_or_else(|error| error.exit());
    if let Err(failure) = cli::variables::check(definition, &matches) {
        return failure.report();
    }
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let outcome = match cli.command {
        Command::Dev(args) => dev::run(&args),
        Command::Init(args) => init::run(&args),
        Command::Serve(args) => serve::run(&args, Cli::command(), &matches),
        Command::Lock(args) => lock::run(&args),
        Command::Freeze(args) => freeze::run(&args),
        Command::Session(args) => session::run(&args),
        Command::Elect(args) => lock::elect::run(args),
        Command::Keys(args) => keys::run(&args),
        Command::Licences(args) => licences::run(&args),
        Command::Cluster(args) => cluster::run(&args),
        Command::Context(args) => context::run(&args),
        Command::Doctor(args) => doctor::run(&args),
        Command::Console(args) => console::run(&args),
        Command::Top(args) => top::run(&args),
        Command::Optimize(args) => optimize::run(&args),
        Command::Audit(args) => audit::run(&args),
        Command::Backup(args) => backup::run(&args),
        Command::Tls(args) => tls::run(&args),
        Command::Bench(args) => bench::run(&args),
        Command::Healthcheck(args) => healthcheck::run(&args),
        Command::Completions(args) => cli::manual::completions(&args, &Cli::command()),
        Command::Man(args) => cli::manual::man(&args, Cli::command()),
        Command::Version => {
            cli::output::write(&Cli::command().render_version()).map(|()| ExitCode::SUCCESS)
        }
    };
    cli::known_cluster::save();
    outcome.unwrap_or_else(|failure| failure.report())
}

/// Makes any panic abort the process. By default, a broken invariant would stop only one task.
fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        tracing::error!(%panic, "broken invariant, aborting; hint: start the node again, which also replaces a damaged checkpoint, and report this error if it repeats");
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the name of the subcommand, or the error message.
    fn parse(line: &str) -> Result<String, String> {
        let words = ["evermind"].into_iter().chain(line.split(' '));
        let words: Vec<_> = words.map(Into::into).collect();
        let matches = cli::usage::parse(&mut definition(), &words);
        let matches = matches.map_err(|error| error.to_string())?;
        Cli::from_arg_matches(&matches).map_err(|error| error.to_string())?;
        Ok(matches.subcommand_name().unwrap_or_default().to_owned())
    }

    #[test]
    fn no_name_or_alias_is_defined_twice() {
        definition().debug_assert();
    }

    #[test]
    fn the_commands_of_other_tools_are_accepted() {
        for (line, name) in [
            ("status --json", "cluster"),
            ("cluster status --json", "cluster"),
            ("version", "version"),
            ("lock ls", "lock"),
            ("licenses ls", "licences"),
        ] {
            assert_eq!(parse(line).as_deref(), Ok(name), "{line}");
        }
    }

    #[test]
    fn a_wrong_word_gets_one_tip_that_applies() {
        for (line, tip) in [
            ("lock acquire k --ttl 5s", "--lease TIME"),
            ("lock run k --timeout=5s -- true", "--wait TIME"),
            ("lock run -n k -- true", "--wait 0"),
            ("lock run k ls -l", "come last, after '--'"),
            ("lock run k --leas 5s -- true", "exists: '--lease'"),
            ("elect k --ttl 5s -- true", "--lease TIME"),
            ("session open --lease 5s", "--ttl TIME"),
            ("ls", "evermind lock list"),
            ("run k -- true", "evermind lock run"),
            ("lock exec k -- true", "evermind lock run"),
            ("lock unlock k", "evermind lock release"),
            ("lock hold k", "evermind freeze add"),
            ("lock unhold k", "evermind freeze remove"),
            ("freeze deploy/web", "evermind freeze add"),
            ("freeze add k --for 3d", "--until TIME"),
            ("lock nightly ./job", "evermind lock run KEY -- COMMAND"),
            ("lock showx k", "'show'"),
            ("lock wait k", "'waiters'"),
            ("lock renew deploy/web", "'extend'"),
            ("cluster health", "'ok-to-stop'"),
            ("logs", "'audit'"),
            ("whoami", "'context'"),
            ("lock list --owner ann", "'--prefix'"),
            ("lock get k", "evermind lock show"),
            ("lock status k", "evermind lock show"),
            ("lock list deploy/", "--prefix TEXT"),
            ("lock list --endpoints a", "--url URL"),
            ("--endpoints a lock list", "after the command"),
            ("lock list -o json", "--json"),
            ("lock list --limit 3", "--page-size N"),
            ("lock release k --force", "evermind lock break"),
            ("lock release k", "evermind lock break"),
            ("lock extend k --by 1s", "prints the uuid"),
            ("lock run k echo done", "come last, after '--'"),
            ("elect k ./serve", "come last, after '--'"),
            ("lock list --failed", "lock history --failed"),
            ("jobs", "lock history --failed"),
            ("ui", "evermind console"),
            ("login", "evermind context add"),
            ("members", "'evermind cluster'"),
            ("cluster members", "'evermind cluster'"),
            ("restore --from f", "evermind backup restore"),
            ("backup restore f", "--from FILE"),
            ("keys create team", "--name TEXT"),
            ("lock run k --force -- true", "evermind lock admit"),
            ("lock run k --cooldown 1h -- true", "--min-hold TIME"),
            ("lock admit k", "evermind lock waiters"),
            ("lock run k --priority 10 -- true", "the flags include"),
            ("elect k", "'--observe'"),
            ("backup restore --from f", "cluster bootstrap --from FILE"),
            ("licences create --name ci", "'--tenant default'"),
            ("keys create --tenant x", "'--licence-key'"),
        ] {
            let message = parse(line).expect_err(line);
            assert!(message.contains(tip), "{line}: {message}");
            assert!(!message.contains("watchdog"), "{line}: {message}");
            assert_eq!(message.matches("tip:").count(), 1, "{line}: {message}");
        }
    }

    #[test]
    fn a_limit_of_zero_leads_to_a_freeze() {
        assert!(parse("lock limit k 1").is_ok());
        assert!(parse("lock limit k 0").is_err_and(|message| message.contains("freeze add")));
    }

    #[test]
    fn a_chart_is_not_written_under_the_name_of_another_format() {
        assert!(parse("bench --plot run.svg").is_ok());
        assert!(parse("bench --plot run.png").is_err_and(|message| message.contains("SVG")));
    }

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
            "EVERMIND_CERT_FILE",
            "EVERMIND_KEY_FILE",
            "EVERMIND_CONTEXT",
            "EVERMIND_CONTEXTS_FILE",
        ] {
            assert!(check(name).is_ok(), "{name}");
        }
        assert!(check("EVERMIND_LICENSE_KEY").is_err());
    }
}
