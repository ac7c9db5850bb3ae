//! Saves the state of a running node whose files were deleted, moved or replaced.
//!
//! Writes to a deleted file still succeed, so such a node looks healthy until it restarts. The same
//! accident often hits every machine, and the memory of the nodes is then the last copy of the state.
//!
//! The state is saved as a backup, because a backup needs no other file of the data directory.

use std::io;
use std::path::{Path, PathBuf};

use crate::data_dir::DataDir;
use crate::disk::{Disk, parent_dir};
use crate::log::LogStore;
use crate::state_machine::{BackupStream, SledTables};

/// Returns the path of the backup that [`save`] writes to the data directory `dir`.
pub fn path(dir: &Path) -> PathBuf {
    dir.join("rescued.backup")
}

/// Returns a path in the data directory `dir` that the next start needs, and that is missing or no
/// longer names the file that `log` has open. An I/O error proves no loss, and is ignored. Blocks.
pub fn find_lost(disk: &dyn Disk, dir: &Path, log: &LogStore) -> Option<PathBuf> {
    log.lost_segment()
        .or_else(|| DataDir::missing_node_file(disk, dir))
        .or_else(|| lost_snapshot(disk, dir, log))
}

/// Returns the directory of the snapshots if no file has the state from before the log. Either the
/// snapshot or the checkpoint is enough.
fn lost_snapshot(disk: &dyn Disk, dir: &Path, log: &LogStore) -> Option<PathBuf> {
    let snapshots = DataDir::snapshot_dir(dir);
    let checkpoint = DataDir::table_dir(dir).join(SledTables::FILE);
    let is_lost = log.is_purged()
        && matches!(disk.exists(&checkpoint), Ok(false))
        && disk.list(&snapshots).is_ok_and(|names| names.is_empty());
    is_lost.then_some(snapshots)
}

/// Durably writes `backup` to [`path`], and creates the directory `dir` if it is missing. Replaces
/// an earlier file atomically. Blocks. Fails on an I/O error.
pub fn save(disk: &dyn Disk, dir: &Path, backup: BackupStream) -> io::Result<()> {
    if !disk.exists(dir)? {
        disk.create_dir_all(dir)?;
        disk.sync_dir(parent_dir(dir))?;
    }
    let saved = path(dir);
    let unfinished = saved.with_extension("new");
    if disk.exists(&unfinished)? {
        disk.remove(&unfinished)?;
    }
    backup.write_to(&*disk.create(&unfinished)?)?;
    disk.rename(&unfinished, &saved)?;
    disk.sync_dir(dir)
}
