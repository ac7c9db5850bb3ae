//! `evermind cluster end-hold-off`.

use std::process::ExitCode;

use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;

use crate::cli::admin_connection::AdminConnection;
use crate::cli::client_error::to_failure;
use crate::cli::output;

/// Grant locks again after a restore, before the hold-off ends
///
/// Clients of the old cluster may still use locks that the backup does not contain. End the hold-off
/// only after those clients have stopped, or their leases have expired: otherwise two clients can
/// hold one lock. Succeeds and changes nothing if there is no hold-off.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    connection: AdminConnection,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let client = args.connection.client()?;
    let ended = single_threaded()?.block_on(client.end_hold_off());
    ended.map_err(to_failure)?;
    output::line("no hold-off is in effect now: the cluster grants locks")?;
    Ok(ExitCode::SUCCESS)
}
