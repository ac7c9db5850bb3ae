//! Backups: `evermind backup`, `evermind restore`, `evermind cluster recover`, and those that a node makes
//! regularly.

mod aside;
mod new_file;
mod recover;
mod restore;
mod retention;
mod schedule;
mod summary;
mod terms;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Subcommand;
use evermind_client::Client;
use evermind_storage::state_machine::BackupFile;

use crate::cli::admin_connection::AdminConnection;
use crate::cli::exit::Failure;
use crate::cli::output;
use crate::cli::runtime::single_threaded;
use new_file::NewFile;
use summary::Summary;

pub(crate) use recover::{Args as RecoverArgs, run as recover};
pub(crate) use restore::{Args as RestoreArgs, run as restore};
pub(crate) use schedule::{Every, Schedule};

/// Save the whole state of a cluster in a file, and check such files
///
/// A backup has all locks, licences and key hashes as of one moment. Keep it where only the operator can read
/// it. `evermind restore` makes a new cluster from it.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Save a backup of the running cluster
    ///
    /// The file appears under its name once it is complete and verified. It replaces an older one.
    #[command(verbatim_doc_comment)]
    Save {
        #[arg(help = FILE)]
        file: PathBuf,
        #[command(flatten)]
        connection: AdminConnection,
        #[arg(long, help = JSON)]
        json: bool,
    },
    /// Show what a backup has
    Inspect {
        #[arg(help = FILE)]
        file: PathBuf,
        #[arg(long, help = JSON)]
        json: bool,
    },
    /// Check every byte of a backup
    Verify {
        #[arg(help = FILE)]
        file: PathBuf,
    },
}

const FILE: &str = "File of the backup";
const JSON: &str = "Print the result as JSON";

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Save {
            file,
            connection,
            json,
        } => {
            let client = connection.client()?;
            single_threaded()?.block_on(save(&client, file))?;
            Summary::of_header(file, &open(file)?)?.print(*json)
        }
        Command::Inspect { file, json } => Summary::of_file(file)?.print(*json),
        Command::Verify { file } => {
            let backup = open(file)?;
            backup.load().map_err(|error| damaged(file, &error))?;
            output::line(&format!("{} is complete and undamaged", file.display()))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

async fn save(client: &Client, path: &Path) -> Result<(), Failure> {
    let mut backup = client.backup().await?;
    let mut file = NewFile::create(path)?;
    while let Some(bytes) = backup.next().await? {
        file.write(&bytes)?;
    }
    file.finish()
}

fn open(path: &Path) -> Result<BackupFile, Failure> {
    BackupFile::open(path).map_err(|error| damaged(path, &error))
}

/// The failure of a file that cannot be used.
fn damaged(path: &Path, error: &dyn std::error::Error) -> Failure {
    let what = format!("{} cannot be used", path.display());
    Failure::caused_by(&what, error).hint(
        "use another backup; a damaged or incomplete one is never restored in part. If a later version wrote it, use \
         that version",
    )
}
