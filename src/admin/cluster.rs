//! `evermind cluster`: cluster status and membership.

mod members;
pub(crate) mod mixture;
pub(crate) mod quorum;
pub(crate) mod status;
pub(crate) mod views;
mod wait;

use std::process::ExitCode;

use clap::Subcommand;
use evermind_process::exit::Failure;

use crate::admin::backup::RecoverArgs;
use crate::cli::connection::Connection;

/// Show cluster status and manage members
///
/// Without a subcommand, shows the status that each node reports, and warns if a voter is down. The
/// nodes may disagree during an election. Exits with code 69 if no majority of the voters agrees on
/// a leader, if the nodes belong to different clusters, or if the status cannot be determined:
/// --url must reach the leader or every voter.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    connection: Connection,
    /// Print the nodes' responses as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Members(members::Command),
    Recover(RecoverArgs),
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        None => status::run(&args.connection, args.json),
        Some(Command::Members(command)) => members::run(command),
        Some(Command::Recover(args)) => crate::admin::backup::recover(args),
    }
}
