//! `evermind cluster`: the state of the cluster, and its members.

mod members;
pub(crate) mod mixture;
pub(crate) mod status;

use std::process::ExitCode;

use clap::Subcommand;

use crate::backup::RecoverArgs;
use crate::cli::connection::Connection;
use crate::cli::exit::Failure;

/// Show the cluster, and change its members
///
/// Without a command, shows the cluster as each node sees it. The views may differ while a leader is
/// elected. If --url lists every member, the command exits with code 69 when no majority of the voting
/// nodes agrees on a leader, and warns when the loss of one more node would be an outage.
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
