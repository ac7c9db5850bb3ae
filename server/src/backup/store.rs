//! The child process that writes a scheduled backup.
//!
//! A write to a frozen file system cannot be interrupted, not even by SIGKILL. In a thread of the
//! node it would keep the process from exiting, and the data directory locked.

use std::io::{self, BufRead as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use evermind_process::exit::Failure;
use evermind_storage::state_machine::BackupFile;

use super::new_file::{NewFile, incomplete};
use super::retention::Retention;

/// Saves a backup as `path` in a child process, and blocks until the child exits. The child also
/// deletes the oldest backups until `keep` remain.
pub(super) fn in_child(
    path: &Path,
    keep: usize,
    mut chunks: impl Iterator<Item = impl AsRef<[u8]>>,
) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::new(format!("cannot run the backup process: {error}"));
    // This link points to the running binary even after an upgrade has replaced the file.
    let mut binary = PathBuf::from("/proc/self/exe");
    if !binary.exists() {
        binary = std::env::current_exe().map_err(failed)?;
    }
    let mut command = Command::new(binary);
    command.args(["backup", "store", "--", &keep.to_string()]);
    command.arg(path).stdin(Stdio::piped());
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        // If a write fails, the child has exited and reports why.
        let _ = chunks.try_for_each(|chunk| stdin.write_all(chunk.as_ref()));
    }
    let ended = child.wait_with_output().map_err(failed)?;
    if ended.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ended.stderr);
    let line = |prefix: &str| {
        let found = said.lines().find_map(|line| line.strip_prefix(prefix));
        found.map(str::to_owned)
    };
    let exited = || format!("the backup process failed: {}", ended.status);
    let mut failure = Failure::new(line("error: ").unwrap_or_else(exited));
    failure.hint = line("hint: ");
    Err(failure)
}

/// Reads a backup from stdin and saves it as `path`. Then deletes the cluster's older backups in
/// that directory until `keep` remain. Fails on an I/O error or an invalid backup.
pub fn store_from_stdin(path: &Path, keep: usize) -> Result<ExitCode, Failure> {
    let mut file = NewFile::create(path)?;
    let mut stdin = io::stdin().lock();
    loop {
        let bytes = stdin.fill_buf().map_err(|error| incomplete(&error))?;
        let length = bytes.len();
        if length == 0 {
            break;
        }
        file.write(bytes)?;
        stdin.consume(length);
    }
    file.finish()?;
    let saved = BackupFile::open(path).map_err(|error| incomplete(&error))?;
    let retention = Retention {
        dir: path.parent().unwrap_or(Path::new(".")).to_owned(),
        cluster: saved.header().cluster,
        keep,
    };
    retention.delete_old(path).map_err(|error| {
        Failure::new(format!("cannot delete old backups: {error}"))
            .hint("the new backup was saved; delete old backups manually before the disk fills up")
    })?;
    Ok(ExitCode::SUCCESS)
}
