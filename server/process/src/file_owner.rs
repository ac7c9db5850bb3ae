//! Preserves the owner of files that root replaces, so that a node can read them after `sudo`.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

/// The user and the group of a file.
#[derive(Debug, Clone, Copy)]
pub struct FileOwner {
    uid: u32,
    gid: u32,
}

impl FileOwner {
    /// Returns the owner to restore after replacing `path`. Returns `None` if this process is not
    /// root, if root owns `path`, or if the file's metadata cannot be read.
    pub fn to_keep(path: &Path) -> Option<Self> {
        let found = fs::metadata(path).ok()?;
        let (uid, gid) = (found.uid(), found.gid());
        (rustix::process::geteuid().is_root() && uid != 0).then_some(Self { uid, gid })
    }

    /// Changes the owner of a file or directory tree, without following symbolic links. Fails on an
    /// I/O error, or if a file to be changed has several hard links.
    pub fn give(self, path: &Path) -> io::Result<()> {
        let found = fs::symlink_metadata(path)?;
        // Change a directory last: once the user owns it, the user can replace its entries.
        if found.is_dir() {
            for entry in fs::read_dir(path)? {
                self.give(&entry?.path())?;
            }
        }
        if found.uid() == self.uid {
            return Ok(());
        }
        if !found.is_dir() && found.nlink() > 1 {
            let shown = path.display();
            return Err(io::Error::other(format!("{shown} has another hard link")));
        }
        lchown(path, Some(self.uid), Some(self.gid))
    }
}

/// Finds a symbolic link below `dir` that `uid` does not own. Skips unreadable directories.
pub fn foreign_link(dir: &Path, uid: u32) -> Option<PathBuf> {
    fs::read_dir(dir).ok()?.flatten().find_map(|entry| {
        // This does not follow links.
        let found = entry.metadata().ok()?;
        if found.is_dir() {
            return foreign_link(&entry.path(), uid);
        }
        (found.is_symlink() && found.uid() != uid).then(|| entry.path())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_of_another_user_are_found_and_not_given_away() {
        let dir = tempfile::tempdir().unwrap();
        let uid = dir.path().metadata().unwrap().uid();
        let link = dir.path().join("log/link");
        fs::create_dir(dir.path().join("log")).unwrap();
        std::os::unix::fs::symlink("/nowhere", &link).unwrap();
        assert_eq!(foreign_link(dir.path(), uid), None);
        assert_eq!(foreign_link(dir.path(), uid + 1), Some(link));

        let [file, twin] = ["file", "twin"].map(|name| dir.path().join(name));
        fs::write(&file, "").unwrap();
        fs::hard_link(&file, &twin).unwrap();
        let other = FileOwner {
            uid: uid + 1,
            gid: 0,
        };
        assert!(
            other
                .give(&twin)
                .unwrap_err()
                .to_string()
                .contains("hard link")
        );
    }
}
