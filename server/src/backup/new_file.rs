//! A backup that is being written.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use evermind_process::exit::Failure;
use evermind_process::file_owner::FileOwner;
use evermind_storage::state_machine::{BackupFile, SnapshotError};
use evermind_text::path::shown;
use tempfile::NamedTempFile;

/// The file name suffix of a backup that is still being written.
pub(super) const UNFINISHED: &str = ".unfinished";

/// Sync interval in bytes. One large sync at the end would stall Raft log writes on the same disk.
const SYNC_INTERVAL_BYTES: usize = 2 << 20;

/// A temporary file that is renamed to its final path when complete, or deleted on drop.
pub(super) struct NewFile {
    path: PathBuf,
    file: NamedTempFile,
    unsynced_bytes: usize,
}

impl NewFile {
    /// Creates `<path>.<random>.unfinished` with mode 0600, because a backup contains the hashes of
    /// all keys. Fails on an I/O error, or if `path` exists and is not a regular file.
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        // A rename would replace a link, a pipe or a device such as /dev/stdout itself.
        if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
            let what = format!("{} exists and is not a regular file", path.display());
            return Err(Failure::usage(what).hint("specify a regular file, or - for stdout"));
        }
        let mut prefix = path.file_name().unwrap_or_default().to_owned();
        prefix.push(".");
        remove_abandoned(directory(path), &prefix.to_string_lossy());
        let mut options = File::options();
        options.write(true).create_new(true).mode(0o600);
        let file = tempfile::Builder::new()
            .prefix(&prefix)
            .suffix(UNFINISHED)
            // The error of `tempfile_in` would quote the path, which may be a secret.
            .make_in(directory(path), |path| options.open(path))
            .map_err(|error| failed(path, &error))?;
        // On a file system without locks, `remove_abandoned` cannot lock the file either.
        let _ = file.as_file().try_lock();
        Ok(Self {
            path: path.to_owned(),
            file,
            unsynced_bytes: 0,
        })
    }

    /// Appends bytes to the file, and syncs it after every 2 MiB. Fails on an I/O error.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let mut written = self.file.as_file().write_all(bytes);
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SYNC_INTERVAL_BYTES {
            self.unsynced_bytes = 0;
            written = written.and_then(|()| self.file.as_file().sync_data());
        }
        written.map_err(|error| failed(&self.path, &error))
    }

    /// Syncs the file and renames it to its final path. Returns this backup, even if another process
    /// has replaced it by then. Fails on an I/O error or an invalid backup.
    pub(super) fn finish(self) -> Result<BackupFile, Failure> {
        let Self { path, file, .. } = self;
        let synced = file.as_file().sync_all();
        synced.map_err(|error| failed(&path, &error))?;
        let backup = BackupFile::open(file.path()).map_err(|error| unverified(&error))?;
        backup.verify().map_err(|error| unverified(&error))?;
        rename(file, &path).map_err(|error| failed(&path, &error))?;
        Ok(backup)
    }
}

fn rename(file: NamedTempFile, path: &Path) -> io::Result<()> {
    if let Some(owner) = FileOwner::to_keep(path) {
        owner.give(file.path())?;
    }
    file.persist(path)?;
    match File::open(directory(path))?.sync_all() {
        // Some network file systems cannot sync a directory: fsync(2), EINVAL.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

fn directory(path: &Path) -> &Path {
    let parent = path.parent();
    let parent = parent.filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// Deletes the temporary files of killed processes, whose locks are free. An empty file stays,
/// because its writer may not have locked it yet.
fn remove_abandoned(dir: &Path, prefix: &str) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(prefix)
            && name.ends_with(UNFINISHED)
            && (entry.metadata()).is_ok_and(|found| found.is_file() && found.len() > 0)
            && File::open(entry.path()).is_ok_and(|file| file.try_lock_shared().is_ok())
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Returns the error for a downloaded backup that fails verification.
pub(super) fn unverified(error: &SnapshotError) -> Failure {
    match error {
        SnapshotError::Unsupported(reason) => {
            Failure::caused_by("the backup was not saved", error).hint(reason.hint())
        }
        _ => incomplete(error),
    }
}

/// Returns the error for a download that another attempt may complete.
pub(super) fn incomplete(error: &dyn std::error::Error) -> Failure {
    Failure::caused_by("the downloaded backup is incomplete", error)
        .hint("nothing was saved: try again, or select another node with --url")
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {error}", shown(path)))
        .hint(crate::unwritable::hint(error))
}

#[cfg(test)]
mod tests {
    use evermind_storage::codec::Unsupported;

    use super::*;

    #[test]
    fn a_backup_of_an_unsupported_version_is_not_called_incomplete() {
        let failure = unverified(&SnapshotError::Unsupported(Unsupported::TooOld));
        assert!(!failure.message.contains("incomplete"), "{failure:?}");
        assert_eq!(failure.hint.as_deref(), Some(Unsupported::TooOld.hint()));
    }
}
