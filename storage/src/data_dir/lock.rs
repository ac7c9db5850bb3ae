//! Keeps a second process out of a data directory.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::Path;

use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use super::error::DataDirError;
use super::{DATA_DIRS, TABLE_DIR, io_error};
use crate::disk::{Disk as _, RealDisk};

/// Name of the empty file that a process locks while it uses the data directory.
const LOCK_FILE: &str = "lock";

/// An advisory lock on a data directory. Released on drop, or when the process exits.
#[derive(Debug)]
pub struct DirLock {
    /// An operator may delete the lock file in the belief that it is stale. The lock on the
    /// directory itself then still keeps a second process out.
    dir: File,
    /// On NFS, other machines cannot see a lock on a directory. So the lock file is locked too.
    file: Option<File>,
}

impl DirLock {
    /// Creates the directory if necessary and locks it. Always uses the real file system.
    ///
    /// # Errors
    /// If another process holds the lock, or if this process may not write to a subdirectory.
    pub fn take(dir: &Path) -> Result<Self, DataDirError> {
        let path = dir.join(LOCK_FILE);
        RealDisk.create_dir_all(dir).map_err(io_error(&path))?;
        let mut options = File::options();
        options.create(true).truncate(false).write(true);
        let file = options.open(&path).map_err(io_error(&path))?;
        let lock = Self::new(dir, Some(file), File::try_lock)?;
        check_writable(dir)?;
        Ok(lock)
    }

    /// Takes a shared lock on a data directory without writing to it, so that no node can start
    /// there. Returns `None` if the directory does not exist.
    ///
    /// # Errors
    /// If a running node holds the lock, or on an I/O error.
    pub fn take_for_reading(dir: &Path) -> Result<Option<Self>, DataDirError> {
        let path = dir.join(LOCK_FILE);
        let file = match File::open(&path) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == ErrorKind::NotFound && dir.exists() => None,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(DataDirError::Io { path, source }),
        };
        Self::new(dir, file, File::try_lock_shared).map(Some)
    }

    fn new(
        path: &Path,
        file: Option<File>,
        try_lock: fn(&File) -> Result<(), TryLockError>,
    ) -> Result<Self, DataDirError> {
        let dir = File::open(path).map_err(io_error(path))?;
        let locked = match try_lock(&dir) {
            // Not every file system can lock a directory.
            Ok(()) | Err(TryLockError::Error(_)) => file.as_ref().map_or(Ok(()), try_lock),
            Err(TryLockError::WouldBlock) => Err(TryLockError::WouldBlock),
        };
        match locked {
            Ok(()) => Ok(Self { dir, file }),
            Err(TryLockError::WouldBlock) => Err(DataDirError::InUse { path: path.into() }),
            Err(TryLockError::Error(source)) => Err(io_error(&path.join(LOCK_FILE))(source)),
        }
    }
}

/// If another thread is starting a process, that process shares the locks until its `exec`. Closing
/// the files would then not release them.
impl Drop for DirLock {
    fn drop(&mut self) {
        for file in self.file.iter().chain([&self.dir]) {
            // After an error, closing the file still releases its lock.
            let _ = file.unlock();
        }
    }
}

/// Checks at startup that the subdirectories are writable, rather than failing hours later.
fn check_writable(dir: &Path) -> Result<(), DataDirError> {
    let access = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
    for name in DATA_DIRS.into_iter().chain([TABLE_DIR]) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_its_descriptors_does_not_keep_a_dropped_lock() {
        let dir = tempfile::tempdir().unwrap();
        let lock = DirLock::take(dir.path()).unwrap();
        let files = lock.file.iter().chain([&lock.dir]);
        let _copies: Vec<File> = files.map(|file| file.try_clone().unwrap()).collect();
        drop(lock);
        DirLock::take(dir.path()).unwrap();
    }
}
