//! `evermind cluster`: cluster status and membership.

mod bootstrap;
mod config_map;
mod context;
mod kubernetes;
mod majority;
mod members;
pub(crate) mod mismatch;
mod names;
mod ok_to_stop;
mod poll;
pub(crate) mod quorum;
pub(crate) mod reachability;
mod rollout;
mod select;
pub(crate) mod status;
mod table;
pub(crate) mod views;
mod wait;

use std::process::ExitCode;

use clap::Subcommand;
use evermind_process::exit::Failure;

use super::backup::RecoverArgs;
use crate::cli::status_connection::StatusConnection;

/// Show cluster status and manage members
///
/// Without a subcommand, shows the members and the health of the cluster, and warns if a voter is
/// down. Exits with code 69 if no majority of the voters agrees on a leader, if the nodes belong to
/// different clusters, or if the status cannot be determined: the URLs must reach the leader or
/// every voter.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    status: Status,
}

#[derive(Debug, clap::Args)]
struct Status {
    #[command(flatten)]
    connection: StatusConnection,
    /// Print the nodes' responses as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the members and the health of the cluster (the default)
    Status(Status),
    Bootstrap(bootstrap::Args),
    #[command(flatten)]
    Members(members::Command),
    OkToStop(ok_to_stop::Args),
    Rollout(rollout::Args),
    Recover(RecoverArgs),
    EndHoldOff(crate::admin::backup::hold_off::Args),
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        None => status::run(&args.status.connection, args.status.json),
        Some(Command::Status(args)) => status::run(&args.connection, args.json),
        Some(Command::Bootstrap(args)) => bootstrap::run(args),
        Some(Command::OkToStop(args)) => ok_to_stop::run(args),
        Some(Command::Rollout(args)) => rollout::run(args),
        Some(Command::Members(command)) => members::run(command),
        Some(Command::EndHoldOff(args)) => crate::admin::backup::hold_off::run(args),
        Some(Command::Recover(args)) => crate::admin::backup::recover(args),
    }
}
