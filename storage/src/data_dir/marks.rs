//! Marker files that decide what the next start does with the data.

use std::io;
use std::path::{Path, PathBuf};

use super::DATA_DIRS;
use super::error::DataDirError;
use crate::disk::Disk;

/// The subdirectory with the data that the node had when it was last removed from its cluster.
pub const SET_ASIDE_DIR: &str = "aside-removed";

/// The files that are moved with the log and the snapshots, apart from the `node` file.
const OTHER_FILES: [&str; 3] = ["member", "peers", "history"];
const NODE_FILE: &str = "node";

/// A durable marker in a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// The node was removed from its cluster. The next start sets the data aside.
    Removed,
    /// A newer cluster has replaced the node's cluster. No node starts on the data.
    Superseded,
}

impl Mark {
    fn file_name(self) -> &'static str {
        match self {
            Self::Removed => "removed",
            Self::Superseded => "superseded",
        }
    }

    /// Returns the path of the marker file in the data directory at `path`.
    pub fn path_in(self, path: &Path) -> PathBuf {
        path.join(self.file_name())
    }

    /// Durably marks the data directory at `path`. Idempotent. Blocks. Fails on an I/O error.
    pub fn write(self, disk: &dyn Disk, path: &Path) -> Result<(), DataDirError> {
        create(disk, path, self.file_name()).map_err(|source| DataDirError::Io {
            path: self.path_in(path),
            source,
        })
    }

    /// Acts on the markers in the data directory at `path`, before it is opened. Moves the data of
    /// a removed node to [`SET_ASIDE_DIR`], replacing an earlier copy, and returns `true` if it did.
    /// `discard_checkpoint` must durably take the checkpoint out of the directory. Blocks. After a
    /// crash, the next call continues.
    ///
    /// # Errors
    /// If the directory is marked as superseded, or on an I/O error.
    pub fn apply_all(
        disk: &dyn Disk,
        path: &Path,
        discard_checkpoint: impl FnOnce() -> io::Result<()>,
    ) -> Result<bool, DataDirError> {
        let io = |source| DataDirError::Io {
            path: path.into(),
            source,
        };
        let superseded = Self::Superseded.path_in(path);
        if disk.exists(&superseded).map_err(io)? {
            return Err(DataDirError::Superseded { marker: superseded });
        }
        let removed = Self::Removed.path_in(path);
        if !disk.exists(&removed).map_err(io)? {
            return Ok(false);
        }
        set_aside(disk, path).map_err(io)?;
        discard_checkpoint().map_err(io)?;
        disk.remove(&removed).map_err(io)?;
        disk.sync_dir(path).map_err(io)?;
        Ok(true)
    }
}

/// Durably creates the empty file `name` in `dir`, unless it exists.
pub(super) fn create(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<()> {
    let marker = dir.join(name);
    if !disk.exists(&marker)? {
        disk.create(&marker)?;
    }
    disk.sync_dir(dir)
}

/// Leaves the directories of the log and the snapshots in `dir` durably empty.
pub(super) fn delete_data(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for dir in DATA_DIRS.map(|name| dir.join(name)) {
        // A job that cleans up may have deleted an empty one.
        disk.create_dir_all(&dir)?;
        for name in disk.list(&dir)? {
            disk.remove(&dir.join(name))?;
        }
        disk.sync_dir(&dir)?;
    }
    Ok(())
}

fn set_aside(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let aside = path.join(SET_ASIDE_DIR);
    for name in DATA_DIRS {
        disk.create_dir_all(&aside.join(name))?;
    }
    sync_both(disk, path, &aside)?;
    // 1. The `node` file moves first. Until it has, `aside` holds only an earlier copy.
    if disk.exists(&path.join(NODE_FILE))? {
        for file in OTHER_FILES.map(|name| aside.join(name)) {
            if disk.exists(&file)? {
                disk.remove(&file)?;
            }
        }
        delete_data(disk, &aside)?;
        disk.sync_dir(&aside)?;
        move_files(disk, path, &aside, [NODE_FILE])?;
    }
    // 2. Move the rest.
    move_files(disk, path, &aside, OTHER_FILES)?;
    for name in DATA_DIRS {
        let from = path.join(name);
        if disk.exists(&from)? {
            move_files(disk, &from, &aside.join(name), disk.list(&from)?)?;
        }
    }
    Ok(())
}

/// Durably moves the files `names`, skipping any that do not exist.
fn move_files(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    names: impl IntoIterator<Item = impl AsRef<Path>>,
) -> io::Result<()> {
    for name in names {
        if disk.exists(&from.join(&name))? {
            disk.rename(&from.join(&name), &to.join(&name))?;
        }
    }
    sync_both(disk, to, from)
}

fn sync_both(disk: &dyn Disk, first: &Path, second: &Path) -> io::Result<()> {
    disk.sync_dir(first)?;
    disk.sync_dir(second)
}
