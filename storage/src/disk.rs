//! The file system, behind a trait that is small enough to simulate with torn writes, lost unsynced
//! data, a full disk, I/O errors and stalls.

mod dry_run;
mod real;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

pub use dry_run::DryRunDisk;
pub(crate) use dry_run::MemoryFile;
pub use real::{RealDisk, recent_sync_time, sync_times};

/// The advice for an error for which [`is_shortage`] is true.
pub const RELIEVE_SHORTAGE: &str = "free some space, or raise the quota or the limit on open files; delete nothing in the data directory";

/// A file system. Paths are absolute or relative to the working directory, as with [`std::fs`].
pub trait Disk: Send + Sync + 'static {
    /// Creates a directory and its parents. Durable after [`Disk::sync_dir`] of each parent.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Creates a file, open for reading and writing. Fails if it exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens a file for reading and writing. Fails if it does not exist.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Returns whether the path exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Returns the sorted names in a directory.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Renames a file, replacing an existing one. Durable after [`Disk::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Deletes a file. Durable after [`Disk::sync_dir`].
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Syncs a directory: makes all creates, renames and deletes in it durable. Waits for a free
    /// file descriptor, because the caller cannot take those changes back.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Returns the device id of the file system that contains `path`. The default returns 0.
    fn device(&self, _path: &Path) -> io::Result<u64> {
        Ok(0)
    }
    /// Returns the free space of the file system that contains `path`, or `None` if it is unknown.
    /// A quota that is used up counts as no free space.
    fn free_bytes(&self, _path: &Path) -> Option<u64> {
        None
    }
    /// Returns an id of the oldest read in progress, so an id that stays the same means a read that
    /// hangs. The default returns `None`.
    fn pending_read(&self) -> Option<u64> {
        None
    }
}

/// An open file.
pub trait DiskFile: Send + Sync + 'static {
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Returns whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates the file, or extends it with zeros, to `len` bytes.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reads at a byte offset. Returns the number of bytes read: possibly short, 0 at end of file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes at a byte offset. Returns the number of bytes written, which may be fewer than given.
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize>;
    /// Calls fdatasync: makes all written data durable. After an error the state of unsynced writes
    /// is unknown, and the call must not be repeated: the kernel may report success for data that
    /// it dropped.
    fn sync_data(&self) -> io::Result<()>;
    /// Returns `false` if `path` names no file, or another file than this one. The default returns
    /// `true`, which is correct if no other process can change the disk.
    fn is_at(&self, _path: &Path) -> io::Result<bool> {
        Ok(true)
    }
    /// Returns the time of the last write by any process, or `None` if it is unknown.
    fn modified(&self) -> Option<SystemTime> {
        None
    }
}

/// Fills `buf` from byte `offset`. Fails on an I/O error, or with `UnexpectedEof` at end of file.
pub fn read_exact_at(file: &dyn DiskFile, mut buf: &mut [u8], mut offset: u64) -> io::Result<()> {
    while !buf.is_empty() {
        match file.read_at(buf, offset) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(n) => {
                buf = &mut buf[n..];
                offset += n as u64;
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Writes all of `buf` at byte `offset`, continuing after short writes. Fails on an I/O error.
pub fn write_all_at(file: &dyn DiskFile, mut buf: &[u8], mut offset: u64) -> io::Result<()> {
    while !buf.is_empty() {
        match file.write_at(buf, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                buf = &buf[n..];
                offset += n as u64;
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Returns the directory that contains `path`: `.` for a bare name.
pub(crate) fn parent_dir(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Returns `true` if a write failed for lack of space: on the disk, or in the user's quota.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Returns `true` if a file could not be opened because of the limit on open files of the process or
/// of the system.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

/// Returns `true` if an operation failed for lack of space or of file descriptors. Unlike other
/// errors, this says nothing about the health of the disk, and the operation may succeed later.
pub fn is_shortage(error: &io::Error) -> bool {
    is_disk_full(error) || is_out_of_descriptors(error)
}
