//! Backups: `evermind backup` and `evermind cluster recover`.

mod aside;
mod freezes;
pub(crate) mod hold_off;
mod list;
mod long_locks;
mod recover;
mod report;
mod restore;
mod save;
mod summary;
mod terms;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Subcommand;
use evermind_storage::state_machine::{BackupFile, SNAPSHOT_BYTES_MAX, SnapshotError};

use self::summary::Summary;
use crate::cli::admin_connection::AdminConnection;
use crate::cli::output;
use evermind_process::exit::Failure;
use evermind_server::backup::{Bucket, PATH_VARIABLE, scan, store_from_stdin};

pub(crate) use freezes::Freezes;
pub(crate) use long_locks::LongLocks;
pub(crate) use recover::{Args as RecoverArgs, run as recover};

/// Save, verify and restore cluster backups
///
/// A backup is a point-in-time copy of all locks, licences and key hashes. Store it where only
/// operators can read it. `evermind backup restore` creates a new cluster from a backup.
///
/// For S3-compatible storage, use `s3://BUCKET/KEY` as the file, and set `AWS_ACCESS_KEY_ID`,
/// `AWS_SECRET_ACCESS_KEY`, and `AWS_REGION` or `AWS_ENDPOINT_URL`. `AWS_CA_BUNDLE` names a private CA.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Save a backup of the running cluster
    ///
    /// The backup is written to a temporary file, verified, and then renamed to FILE. An existing
    /// FILE is replaced only if it is a regular file. If FILE is - or a URL, the backup is verified
    /// in memory and then written to stdout or uploaded.
    ///
    /// If no node gives a backup, the command saves the newest state of the nodes that have lost
    /// their files. That state may be stale, so the command warns, and replaces no FILE. If FILE
    /// is -, it writes that state, but exits with code 69.
    Save {
        /// Output file, `s3://BUCKET/KEY`, or - for stdout
        file: PathBuf,
        #[command(flatten)]
        connection: AdminConnection,
        #[arg(long, help = JSON)]
        json: bool,
    },
    /// List the backups in a directory or a bucket, oldest first
    ///
    /// Reads only their headers. `evermind backup verify` checks that a backup is complete.
    List {
        /// Directory, or `s3://BUCKET/PREFIX`
        #[arg(env = "EVERMIND_BACKUP_DIR")]
        dir: PathBuf,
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
    Restore(restore::Args),
    /// Internal to scheduled backups: saves the backup that a node writes to stdin
    #[command(hide = true)]
    Store {
        keep: usize,
        #[arg(env = PATH_VARIABLE)]
        file: PathBuf,
    },
    /// Internal to scheduled backups: finds the newest backup of a cluster
    #[command(hide = true)]
    Scan {
        cluster: u128,
        #[arg(env = PATH_VARIABLE)]
        dir: PathBuf,
    },
}

const FILE: &str = "Backup file, s3://BUCKET/KEY, or - for stdin";
const JSON: &str = "Print the result as JSON";

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Save {
            file,
            connection,
            json,
        } => save::run(&connection.client()?, file, *json),
        Command::Restore(args) => restore::run(args),
        Command::List { dir, json } => list::run(dir, *json),
        Command::Scan { cluster, dir } => {
            output::line(&scan(dir, *cluster)?)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Store { keep, file } => store_from_stdin(file, *keep),
        Command::Inspect { file, json } => Summary::of_file(file)?.print(*json),
        Command::Verify { file } => {
            open(file)?.load().map_err(|error| refused(file, &error))?;
            output::line(&format!("{} is complete and undamaged", file.display()))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Opens the backup in a file, at `s3://BUCKET/KEY`, or on stdin for `-`. An object or a pipe is
/// buffered in memory, because a backup is read more than once. Must not run on an async runtime.
pub(crate) fn open(path: &Path) -> Result<BackupFile, Failure> {
    fn from_stream(stream: impl Read) -> Result<BackupFile, SnapshotError> {
        let mut bytes = Vec::new();
        stream.take(SNAPSHOT_BYTES_MAX).read_to_end(&mut bytes)?;
        BackupFile::from_bytes(bytes)
    }
    let opened = if path.as_os_str() == "-" {
        from_stream(io::stdin())
    } else if let Some(bucket) = Bucket::of(path)? {
        BackupFile::from_bytes(bucket.download(path)?)
    } else if path.is_file() {
        BackupFile::open(path)
    } else {
        File::open(path).map_err(Into::into).and_then(from_stream)
    };
    opened.map_err(|error| refused(path, &error))
}

/// Returns the failure for a backup that cannot be opened, verified or loaded.
pub(crate) fn refused(path: &Path, error: &SnapshotError) -> Failure {
    let hint = match error {
        SnapshotError::Unsupported(reason) => reason.hint(),
        SnapshotError::Io(_) => {
            "check the path and its permissions; `evermind backup list DIR` shows the backups in a directory"
        }
        SnapshotError::Invalid(_) => {
            "the file is as it was written, but its records form no valid lock table: use another \
             backup, and report this as a bug"
        }
        SnapshotError::Damaged { .. } => {
            "use the file exactly as `evermind backup save` wrote it, not compressed or converted to text; \
             or use another backup: a damaged or incomplete one cannot be partially restored"
        }
    };
    let path = match error {
        SnapshotError::Io(_) => evermind_text::path::shown(path),
        _ => path.to_string_lossy(),
    };
    Failure::caused_by(&format!("cannot use backup {path}"), error).hint(hint)
}
