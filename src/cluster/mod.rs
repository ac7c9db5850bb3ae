//! `evermind cluster`: the state of the cluster, and its members.

mod members;
pub(crate) mod mixture;
pub(crate) mod quorum;
pub(crate) mod status;
pub(crate) mod views;
mod wait;

use std::process::ExitCode;

use clap::Subcommand;

use crate::backup::RecoverArgs;
use crate::cli::connection::Connection;
use crate::cli::exit::Failure;

/// Show the cluster, and change its members
///
/// Without a command, shows the cluster as each node sees it. The views may differ while a leader is
/// elected. Warns if a voting node is down. Exits with code 69 if no majority of the voting nodes agrees
/// on a leader, if the nodes belong to different clusters, or if it cannot tell: --url must reach the
/// leader or every voting node.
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
        Some(Command::Recover(args)) => crate::backup::recover(args),
    }
}
