//! A backup that is being written.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use evermind_process::exit::Failure;
use evermind_process::file_owner::FileOwner;
use evermind_storage::state_machine::{BackupFile, SnapshotError};

/// The file name suffix of a backup that is still being written.
pub(super) const UNFINISHED: &str = ".unfinished";

/// Sync interval in bytes. One large sync at the end would stall Raft log writes on the same disk.
const SYNC_INTERVAL_BYTES: usize = 2 << 20;

/// A temporary file that is renamed to its final path when complete, or deleted on drop.
pub(super) struct NewFile {
    path: PathBuf,
    unfinished: PathBuf,
    file: File,
    unsynced_bytes: usize,
    is_finished: bool,
}

impl NewFile {
    /// Creates `<path>.unfinished` with mode 0600, because a backup contains the hashes of all
    /// keys. Fails on an I/O error, or if either path exists and is not a regular file.
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let mut unfinished = path.as_os_str().to_owned();
        unfinished.push(UNFINISHED);
        let unfinished = PathBuf::from(unfinished);
        // A rename would replace a link, a pipe or a device such as /dev/stdout itself.
        for path in [path, &unfinished] {
            if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
                let what = format!("{} exists and is not a regular file", path.display());
                return Err(Failure::usage(what).hint("specify a regular file, or - for stdout"));
            }
        }
        // An interrupted backup may have left this file, with any mode.
        let file = match fs::remove_file(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&unfinished),
        };
        let file = file.map_err(|error| failed(path, &error))?;
        Ok(Self {
            path: path.to_owned(),
            unfinished,
            file,
            unsynced_bytes: 0,
            is_finished: false,
        })
    }

    /// Appends bytes to the file, and syncs it after every 2 MiB. Fails on an I/O error.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let mut written = self.file.write_all(bytes);
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SYNC_INTERVAL_BYTES {
            self.unsynced_bytes = 0;
            written = written.and_then(|()| self.file.sync_data());
        }
        written.map_err(|error| failed(&self.path, &error))
    }

    /// Syncs the file and renames it to its final path. Fails on an I/O error or an invalid backup.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        let synced = self.file.sync_all();
        synced.map_err(|error| failed(&self.path, &error))?;
        let verified = BackupFile::open(&self.unfinished).and_then(|backup| backup.verify());
        verified.map_err(|error| unverified(&error))?;
        self.rename().map_err(|error| failed(&self.path, &error))
    }

    fn rename(&mut self) -> io::Result<()> {
        if let Some(owner) = FileOwner::to_keep(&self.path) {
            owner.give(&self.unfinished)?;
        }
        fs::rename(&self.unfinished, &self.path)?;
        self.is_finished = true;
        let parent = self.path.parent();
        let parent = parent.filter(|parent| !parent.as_os_str().is_empty());
        match File::open(parent.unwrap_or(Path::new(".")))?.sync_all() {
            // Some network file systems cannot sync a directory: fsync(2), EINVAL.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            synced => synced,
        }
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.is_finished {
            // If this fails, the next backup with this name deletes it.
            let _ = fs::remove_file(&self.unfinished);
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
    Failure::new(format!("cannot write {}: {error}", path.display()))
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
