//! Keeps the owner of files that root replaces, so that a node can still read them after `sudo`.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;

/// The user and the group of a file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FileOwner {
    uid: u32,
    gid: u32,
}

impl FileOwner {
    /// Returns the owner of `path` if this process is root and the owner is not. Other users cannot
    /// give files away.
    pub(crate) fn to_keep(path: &Path) -> Option<Self> {
        let found = fs::metadata(path).ok()?;
        let (uid, gid) = (found.uid(), found.gid());
        (rustix::process::geteuid().is_root() && uid != 0).then_some(Self { uid, gid })
    }

    /// Gives a file or a directory tree to the owner. Follows no symbolic link.
    pub(crate) fn give(self, path: &Path) -> io::Result<()> {
        let found = fs::symlink_metadata(path)?;
        // A directory comes last: once it is the owner's, the owner can replace its entries.
        if found.is_dir() {
            for entry in fs::read_dir(path)? {
                self.give(&entry?.path())?;
            }
        }
        if found.uid() == self.uid {
            return Ok(());
        }
        lchown(path, Some(self.uid), Some(self.gid))
    }
}
