//! The records by which commands find this user's running `evermind dev`.
//!
//! Each `dev` writes one file and locks it until it exits. A file without a lock is ignored: its
//! ports may belong to another program by now.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::contexts::Context;

/// The addresses and credentials of a development cluster.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunningDev {
    pub(crate) context: Context,
    pub(crate) licence_key: String,
}

/// Keeps a record visible to other commands until it is dropped.
pub(crate) struct Registration {
    path: PathBuf,
    _lock: File,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl RunningDev {
    /// Returns this user's running development clusters, ordered by URL.
    pub(crate) fn all() -> Vec<Self> {
        Self::all_in(&directory())
    }

    /// Makes this cluster visible to [`Self::all`], and deletes the records of killed processes.
    pub(crate) fn register(&self) -> io::Result<Registration> {
        self.register_in(&directory())
    }

    fn all_in(directory: &Path) -> Vec<Self> {
        let read = |path: PathBuf| {
            let mut text = String::new();
            open_if_live(&path)?.read_to_string(&mut text).ok()?;
            serde_json::from_str(&text).ok()
        };
        let records = records(directory).unwrap_or_default();
        let mut all: Vec<Self> = records.into_iter().filter_map(read).collect();
        all.sort_by(|a, b| a.context.urls.cmp(&b.context.urls));
        all
    }

    fn register_in(&self, directory: &Path) -> io::Result<Registration> {
        create_private(directory)?;
        for path in records(directory)? {
            if open_if_live(&path).is_none() {
                let _ = fs::remove_file(path);
            }
        }
        // It gets the name of a record only when it is locked and complete.
        let file = tempfile::Builder::new()
            .prefix("dev-")
            .tempfile_in(directory)?;
        file.as_file().lock()?;
        serde_json::to_writer(file.as_file(), self)?;
        let path = file.path().with_extension("json");
        Ok(Registration {
            _lock: file.persist(&path)?,
            path,
        })
    }
}

/// Returns the directory of the records: `evermind-UID` in `XDG_RUNTIME_DIR`, or else in the
/// directory for temporary files.
pub(crate) fn directory() -> PathBuf {
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let runtime = runtime.filter(|dir| dir.is_absolute());
    let name = format!("evermind-{}", rustix::process::geteuid().as_raw());
    runtime.unwrap_or_else(std::env::temp_dir).join(name)
}

/// Creates `directory` if it is missing. Fails if another user has access to it.
pub(crate) fn create_private(directory: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(directory)?;
    check_private(directory)
}

fn check_private(directory: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(directory)?;
    let is_own = found.uid() == rustix::process::geteuid().as_raw();
    if !found.is_dir() || !is_own || found.mode() & 0o077 != 0 {
        return Err(io::Error::other(
            "it must be a directory of this user with mode 0700",
        ));
    }
    Ok(())
}

/// Lists the records. Fails if another user could have written one.
fn records(directory: &Path) -> io::Result<Vec<PathBuf>> {
    check_private(directory)?;
    let paths = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let is_record = |path: &PathBuf| path.extension().is_some_and(|end| end == "json");
    Ok(paths.filter(is_record).collect())
}

fn open_if_live(path: &Path) -> Option<File> {
    let file = File::open(path).ok()?;
    // Shared, so that one reader does not take another reader for `dev`.
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)).then_some(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn dev() -> RunningDev {
        RunningDev {
            context: Context::default(),
            licence_key: "l".into(),
        }
    }

    #[test]
    fn the_record_of_a_killed_process_is_ignored_and_then_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("records");
        let live = dev().register_in(&dir).unwrap();
        let stale = dir.join("dev-killed.json");
        fs::copy(&live.path, &stale).unwrap();
        assert_eq!(RunningDev::all_in(&dir).len(), 1);
        let second = dev().register_in(&dir).unwrap();
        assert!(!stale.exists());
        assert_eq!(RunningDev::all_in(&dir).len(), 2);
        drop((live, second));
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    }

    #[test]
    fn a_directory_that_others_may_control_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let (link, dir) = (dir.path().join("link"), dir.path().join("records"));
        let _live = dev().register_in(&dir).unwrap();
        std::os::unix::fs::symlink(&dir, &link).unwrap();
        assert!(RunningDev::all_in(&link).is_empty());
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o777)).unwrap();
        assert!(RunningDev::all_in(&dir).is_empty());
        assert!(dev().register_in(&dir).is_err());
    }
}
