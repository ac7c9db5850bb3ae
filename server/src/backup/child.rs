//! The child processes that do all I/O of scheduled backups.
//!
//! A write to a frozen file system cannot be interrupted, not even by SIGKILL. In a thread of the
//! node it would keep the process from exiting, and the data directory locked. A child also keeps
//! the S3 client, and its failures, out of the node.

use std::io::{self, BufRead as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::SystemTime;

use evermind_process::exit::Failure;
use evermind_storage::data_dir::ClusterId;
use serde::{Deserialize, Serialize};

use super::new_file::incomplete;
use super::retention::Retention;
use super::store::Store;

/// The exit code of a child that has saved its backup, but could not delete an old one.
pub(super) const NOT_PRUNED: u8 = 4;

/// The environment variable with the path for a child. Every user can read the arguments of a
/// process, and `--backup-dir` may have been set to a secret by mistake.
pub const PATH_VARIABLE: &str = "EVERMIND_BACKUP_PATH";

/// The result of a scan of the backup directory.
#[derive(Serialize, Deserialize)]
pub(super) struct Scan {
    /// The time at which the cluster's newest scheduled backup was saved.
    pub(super) newest: Option<SystemTime>,
    /// The creation time of the directory. A bucket has none.
    pub(super) created: Option<SystemTime>,
}

/// Saves a backup as `path` in a child process, and blocks until the child exits. The child also
/// deletes the oldest backups until `keep` remain.
pub(super) fn store_in_child(
    path: &Path,
    keep: usize,
    chunks: impl Iterator<Item = impl AsRef<[u8]>>,
) -> Result<(), Failure> {
    run("store", &keep.to_string(), path, chunks).map(drop)
}

/// Scans `dir` in a child process, and blocks until the child exits.
pub(super) fn scan_in_child(dir: &Path, cluster: ClusterId) -> Result<Scan, Failure> {
    let cluster = u128::from_be_bytes(cluster).to_string();
    let json = run("scan", &cluster, dir, std::iter::empty::<&[u8]>())?;
    serde_json::from_slice(&json)
        .map_err(|error| Failure::caused_by("the backup process failed", &error))
}

/// Runs `evermind backup SUBCOMMAND ARGUMENT` for `path` with `input` on stdin. Returns its stdout.
fn run(
    subcommand: &str,
    argument: &str,
    path: &Path,
    mut input: impl Iterator<Item = impl AsRef<[u8]>>,
) -> Result<Vec<u8>, Failure> {
    let failed = |error: io::Error| Failure::new(format!("cannot run the backup process: {error}"));
    // This link points to the running binary even after an upgrade has replaced the file.
    let mut binary = PathBuf::from("/proc/self/exe");
    if !binary.exists() {
        binary = std::env::current_exe().map_err(failed)?;
    }
    let mut command = Command::new(binary);
    command.args(["backup", subcommand, "--", argument]);
    command.env(PATH_VARIABLE, path).stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        // If a write fails, the child has exited and reports why.
        let _ = input.try_for_each(|chunk| stdin.write_all(chunk.as_ref()));
    }
    let ended = child.wait_with_output().map_err(failed)?;
    if ended.status.success() {
        return Ok(ended.stdout);
    }
    let said = String::from_utf8_lossy(&ended.stderr);
    let line = |prefix: &str| {
        let found = said.lines().find_map(|line| line.strip_prefix(prefix));
        found.map(str::to_owned)
    };
    let exited = || format!("the backup process failed: {}", ended.status);
    let mut failure = Failure::new(line("error: ").unwrap_or_else(exited));
    failure.hint = line("hint: ");
    if ended.status.code() == Some(NOT_PRUNED.into()) {
        failure.code = NOT_PRUNED;
    }
    Err(failure)
}

/// Reads a backup from stdin and saves it as `path`. Then deletes the cluster's older backups in
/// that directory until `keep` remain. Fails on an I/O error or an invalid backup; if the backup
/// was not saved, or `keep` is 0, nothing is deleted.
pub fn store_from_stdin(path: &Path, keep: usize) -> Result<ExitCode, Failure> {
    let mut stdin = io::stdin().lock();
    let chunks = std::iter::from_fn(|| {
        let chunk = stdin.fill_buf().map(<[u8]>::to_vec);
        stdin.consume(chunk.as_ref().map_or(0, Vec::len));
        let is_end = chunk.as_ref().is_ok_and(Vec::is_empty);
        (!is_end).then(|| chunk.map_err(|error| incomplete(&error)))
    });
    let store = Store::of(path)?;
    let saved = store.save(path, chunks)?;
    if keep == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    let bytes = saved.bytes().map_err(|error| incomplete(&error))?;
    let retention = Retention {
        dir: path.parent().unwrap_or(Path::new(".")),
        cluster: saved.header().cluster,
    };
    retention
        .delete_old(&store, (path, bytes), keep)
        .map_err(|failure| {
            Failure::new(format!("cannot delete old backups: {}", failure.message)).code(NOT_PRUNED).hint(
                "the new backup was written; check that the node may list, read and delete backups, or set --backup-keep 0",
            )
        })?;
    Ok(ExitCode::SUCCESS)
}

/// Finds the newest scheduled backup of a cluster in `dir`. Returns JSON for the node that runs
/// this process. Fails if `dir` cannot be read.
pub fn scan(dir: &Path, cluster: u128) -> Result<String, Failure> {
    let cluster = cluster.to_be_bytes();
    let scan = Scan {
        newest: Retention { dir, cluster }.last_saved(&Store::of(dir)?)?,
        created: dir.metadata().and_then(|dir| dir.created()).ok(),
    };
    serde_json::to_string(&scan).map_err(|error| Failure::new(error.to_string()))
}
