//! The data directory during a restore.

use std::path::Path;

use evermind_lock::command::NodeId;

use super::error::DataDirError;
use super::marks;
use super::node_file::NodeFile;
use super::{ClusterId, DataDir, Enrolment, create, io_error};
use crate::disk::Disk;

/// Name of the marker file that exists while a restore is in progress.
const MARKER: &str = "restore-unfinished";
/// Entries that an empty data directory may contain: the lock file, and `lost+found` from `mkfs`.
pub const NO_DATA: [&str; 2] = ["lock", "lost+found"];
/// The subdirectory that holds the old and new files while an in-place restore swaps them.
pub const IN_PLACE_DIR: &str = "restore-in-place";

/// Fails if an in-place restore is unfinished. Such a restore can leave the directory without its
/// `node` file, so that the directory looks unused.
pub(super) fn check_not_in_place(disk: &dyn Disk, path: &Path) -> Result<(), DataDirError> {
    let work = path.join(IN_PLACE_DIR);
    if disk.exists(&work).map_err(io_error(&work))? {
        return Err(DataDirError::InterruptedInPlace { path: path.into() });
    }
    Ok(())
}

pub(super) fn is_unfinished(disk: &dyn Disk, path: &Path) -> Result<bool, DataDirError> {
    let marker = path.join(MARKER);
    disk.exists(&marker).map_err(io_error(&marker))
}

/// Deletes the files of a restore that began with [`DataDir::begin_restore_here`] and was
/// interrupted. The `node` file must not name a cluster.
pub(super) fn discard_unfinished(disk: &dyn Disk, path: &Path) -> Result<(), DataDirError> {
    if is_unfinished(disk, path)? {
        marks::delete_data(disk, path).map_err(io_error(path))?;
        remove_marker(disk, path)?;
    }
    Ok(())
}

fn remove_marker(disk: &dyn Disk, path: &Path) -> Result<(), DataDirError> {
    let marker = path.join(MARKER);
    disk.remove(&marker).map_err(io_error(&marker))?;
    disk.sync_dir(path).map_err(io_error(path))
}

impl DataDir {
    /// Prepares this open directory, which has no cluster, for a restore. If the process stops
    /// before [`DataDir::finish_restore_here`], the directory is empty again at the next start.
    pub(crate) fn begin_restore_here(&self, disk: &dyn Disk) -> Result<(), DataDirError> {
        assert!(
            self.enrolment().settled().is_none(),
            "a restore never overwrites the data of a member"
        );
        marks::create(disk, &self.path, MARKER).map_err(io_error(&self.path))?;
        marks::delete_data(disk, &self.path).map_err(io_error(&self.path))
    }

    /// Commits a restore into this open directory.
    pub(crate) fn finish_restore_here(
        &mut self,
        disk: &dyn Disk,
        node: NodeId,
        cluster: ClusterId,
    ) -> Result<(), DataDirError> {
        let node_file = NodeFile {
            enrolment: Enrolment::Member(cluster),
            node,
            initialized: true,
            ..self.node_file
        };
        self.update(disk, node_file)?;
        remove_marker(disk, &self.path)
    }

    /// Prepares a data directory for a restore. No node can start in the directory until
    /// [`DataDir::finish_restore`] is called. Blocks.
    ///
    /// # Errors
    /// If the directory is not empty, or on an I/O error.
    pub fn begin_restore(disk: &dyn Disk, path: &Path) -> Result<(), DataDirError> {
        disk.create_dir_all(path).map_err(io_error(path))?;
        let names = disk.list(path).map_err(io_error(path))?;
        if names.iter().any(|name| !NO_DATA.contains(&name.as_str())) {
            let path = path.to_path_buf();
            if NodeFile::read(disk, &path)?.is_none() && is_unfinished(disk, &path)? {
                return Err(DataDirError::UnfinishedRestore { path });
            }
            return Err(DataDirError::NotEmpty { path });
        }
        let marker = path.join(MARKER);
        disk.create(&marker).map_err(io_error(&marker))?;
        create(disk, path)
    }

    /// Commits a restore by writing the `node` file, after which a node can start in the directory.
    /// Blocks. Fails on an I/O error.
    pub fn finish_restore(
        disk: &dyn Disk,
        path: &Path,
        node: NodeId,
        cluster: ClusterId,
        disk_id: u128,
    ) -> Result<(), DataDirError> {
        let node_file = NodeFile {
            enrolment: Enrolment::Member(cluster),
            node,
            disk: disk_id,
            incarnation: 0,
            start: 0,
            previous_start: 0,
            initialized: true,
        };
        node_file.write(disk, path)?;
        remove_marker(disk, path)
    }
}
