//! Keeps a second process out of a data directory.

use std::fs::{File, TryLockError};
use std::path::Path;

use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use super::error::DataDirError;
use super::{REQUIRED_DIRS, TABLE_DIR};
use crate::disk::{Disk as _, RealDisk};

/// Name of the empty file that a process locks while it uses the data directory.
const LOCK_FILE: &str = "lock";

/// An advisory lock on a data directory. Released on drop, or when the process exits.
#[derive(Debug)]
pub struct DirLock {
    _file: File,
}

impl DirLock {
    /// Creates the directory if necessary and locks it. Always uses the real file system.
    ///
    /// # Errors
    /// If another process holds the lock, or if this process may not write to a subdirectory.
    pub fn take(dir: &Path) -> Result<Self, DataDirError> {
        let path = dir.join(LOCK_FILE);
        let io = |source| DataDirError::Io {
            path: path.clone(),
            source,
        };
        RealDisk.create_dir_all(dir).map_err(io)?;
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(io)?;
        match file.try_lock() {
            Ok(()) => {
                check_writable(dir)?;
                Ok(Self { _file: file })
            }
            Err(TryLockError::WouldBlock) => Err(DataDirError::InUse { path: dir.into() }),
            Err(TryLockError::Error(source)) => Err(io(source)),
        }
    }

    /// Takes a shared lock on a data directory without writing to it, so that no node can start
    /// there. Returns `None` if there is no lock file, and hence no process uses the directory.
    ///
    /// # Errors
    /// If a running node holds the lock, or on an I/O error.
    pub fn take_for_reading(dir: &Path) -> Result<Option<Self>, DataDirError> {
        let path = dir.join(LOCK_FILE);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(DataDirError::Io { path, source }),
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(Some(Self { _file: file })),
            Err(TryLockError::WouldBlock) => Err(DataDirError::InUse { path: dir.into() }),
            Err(TryLockError::Error(source)) => Err(DataDirError::Io { path, source }),
        }
    }
}

/// Checks at startup that the subdirectories are writable, rather than failing hours later.
fn check_writable(dir: &Path) -> Result<(), DataDirError> {
    let access = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
    for name in REQUIRED_DIRS.into_iter().chain([TABLE_DIR]) {
        let path = dir.join(name);
        match accessat(CWD, &path, access, AtFlags::EACCESS) {
            Ok(()) | Err(Errno::NOENT | Errno::NOSYS) => {}
            Err(error) => {
                let source = error.into();
                return Err(DataDirError::Unwritable { path, source });
            }
        }
    }
    Ok(())
}
