//! Backups: `evermind backup`, `evermind restore` and `evermind cluster recover`.

mod aside;
mod recover;
mod report;
mod restore;
mod summary;
mod terms;

use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Subcommand;
use evermind_client::Client;
use evermind_storage::state_machine::{BackupFile, SNAPSHOT_BYTES_MAX, SnapshotError};

use self::summary::Summary;
use crate::cli::admin_connection::AdminConnection;
use crate::cli::client_error::to_failure;
use crate::cli::output;
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use evermind_server::backup::{NewFile, incomplete, store_from_stdin};

pub(crate) use recover::{Args as RecoverArgs, run as recover};
pub(crate) use restore::{Args as RestoreArgs, run as restore};

/// Save, inspect and verify cluster backups
///
/// A backup is a point-in-time copy of all locks, licences and key hashes. Store it where only
/// operators can read it. `evermind restore` creates a new cluster from a backup.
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
    /// The backup is written to a temporary file, verified, and then renamed to FILE. An existing
    /// FILE is replaced only if it is a regular file. If FILE is -, the backup is verified in
    /// memory and then written to stdout.
    #[command(verbatim_doc_comment)]
    Save {
        /// Output file, or - for stdout
        file: PathBuf,
        #[command(flatten)]
        connection: AdminConnection,
        #[arg(long, help = JSON)]
        json: bool,
    },
    /// Show a summary of a backup
    Inspect {
        #[arg(help = FILE)]
        file: PathBuf,
        #[arg(long, help = JSON)]
        json: bool,
    },
    /// Verify the integrity of a backup
    Verify {
        #[arg(help = FILE)]
        file: PathBuf,
    },
    /// Internal to scheduled backups: saves the backup that a node writes to stdin
    #[command(hide = true)]
    Store { keep: usize, file: PathBuf },
}

const FILE: &str = "Backup file, or - for stdin";
const JSON: &str = "Print the result as JSON";

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Save {
            file,
            connection,
            json,
        } => {
            let client = connection.client()?;
            if file.as_os_str() == "-" {
                return single_threaded()?.block_on(save_to_stdout(&client, *json));
            }
            single_threaded()?.block_on(save(&client, file))?;
            Summary::of_header(file, &open(file)?)?.print(*json)
        }
        Command::Store { keep, file } => store_from_stdin(file, *keep),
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
    let mut file = NewFile::create(path)?;
    let mut backup = client.backup().await.map_err(to_failure)?;
    while let Some(bytes) = backup.next().await.map_err(to_failure)? {
        file.write(&bytes)?;
    }
    file.finish()
}

async fn save_to_stdout(client: &Client, json: bool) -> Result<ExitCode, Failure> {
    if json || io::stdout().is_terminal() {
        return Err(Failure::usage(
            "cannot write a backup to a terminal, or to stdout with --json",
        )
        .hint("redirect stdout: `evermind backup save - > FILE`; with `docker exec`, omit -t"));
    }
    let (mut backup, mut bytes) = (client.backup().await.map_err(to_failure)?, Vec::new());
    while let Some(more) = backup.next().await.map_err(to_failure)? {
        bytes.extend_from_slice(&more);
        if bytes.len() as u64 > SNAPSHOT_BYTES_MAX {
            return Err(incomplete(&io::Error::from(io::ErrorKind::FileTooLarge)));
        }
    }
    let verified = BackupFile::from_bytes(bytes.clone()).and_then(|backup| backup.verify());
    verified.map_err(|error| incomplete(&error))?;
    output::unescaped(&bytes)?;
    say!("wrote a verified backup of {} bytes to stdout", bytes.len());
    Ok(ExitCode::SUCCESS)
}

/// Opens a backup. A pipe is buffered in memory, because a backup is read more than once.
fn open(path: &Path) -> Result<BackupFile, Failure> {
    fn from_stream(stream: impl Read) -> Result<BackupFile, SnapshotError> {
        let mut bytes = Vec::new();
        stream.take(SNAPSHOT_BYTES_MAX).read_to_end(&mut bytes)?;
        BackupFile::from_bytes(bytes)
    }
    let opened = if path.as_os_str() == "-" {
        from_stream(io::stdin())
    } else if path.is_file() {
        BackupFile::open(path)
    } else {
        File::open(path).map_err(Into::into).and_then(from_stream)
    };
    opened.map_err(|error| match error {
        SnapshotError::Unsupported(reason) => unusable(path, &reason).hint(reason.hint()),
        error => damaged(path, &error),
    })
}

fn unusable(path: &Path, error: &dyn std::error::Error) -> Failure {
    Failure::caused_by(&format!("cannot use backup {}", path.display()), error)
}

fn damaged(path: &Path, error: &dyn std::error::Error) -> Failure {
    unusable(path, error)
        .hint("use another backup: a damaged or incomplete backup cannot be partially restored")
}
