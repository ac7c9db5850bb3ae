//! Errors from opening a data directory.

use std::io;
use std::path::PathBuf;

use evermind_lock::names::NodeName;

use crate::codec::Unsupported;
use crate::disk;

/// The name of the one small file that a node cannot create again.
pub(super) const NODE_FILE: &str = "node";

/// The advice shown to the operator when a data directory has lost data.
pub const REPLACE_OR_RESTORE: &str = "replace the node: start it with an empty --data-dir; or restore the data directory exactly \
    as it was at its last shutdown, never from an older copy";

/// The advice that precedes [`REPLACE_OR_RESTORE`] when the log is missing, because the directory
/// may have the last copy of the state.
pub const IF_EVERY_LOG_IS_LOST: &str = "if every node has lost its log, keep the data directory, and see \
    `evermind cluster recover --without-log`";

/// The advice that precedes [`REPLACE_OR_RESTORE`] when both the snapshot and the checkpoint are lost.
pub const IF_EVERY_STATE_IS_LOST: &str = "if no node has an intact snapshot or checkpoint, keep the data directory, and restore \
    a backup, or `rescued.backup` if the directory has one";

/// The advice shown to the operator when a newer cluster has replaced the cluster of a node.
pub const JOIN_THE_NEWER_CLUSTER: &str = "the data is kept, and must not serve again: to join the newer cluster, move the contents of the \
    data directory away and start the node. Only if the newer cluster was a mistake and is stopped \
    for good, delete the file `superseded` in the data directory instead";

/// An error from opening or creating a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process uses the directory.
    #[error("{path} is in use by another process")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory belongs to a node with another name.
    #[error("{path} belongs to the node named {found}, but this node is named {configured}")]
    OtherName {
        /// The directory.
        path: PathBuf,
        /// The name stored in the directory.
        found: NodeName,
        /// The name of the node that tried to open the directory.
        configured: NodeName,
    },
    /// A newer cluster has replaced the cluster that the directory belongs to.
    #[error(
        "a newer cluster has superseded the cluster of this data directory (marker file {marker})"
    )]
    Superseded {
        /// The marker file.
        marker: PathBuf,
    },
    /// The data directory's `node`, `member` or `peers` file is corrupt.
    #[error("{path} is damaged: {why}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The kind of damage.
        why: String,
    },
    /// A file is intact, but this binary cannot read it.
    #[error("{path} was {reason}")]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// The reason why this binary cannot read the file.
        reason: Unsupported,
    },
    /// The directory has data, but lacks the `node` file that stores its node id and cluster id.
    #[error("{path} contains data but no node file")]
    Orphaned {
        /// The directory.
        path: PathBuf,
    },
    /// A restore into the directory was interrupted.
    #[error("{path} contains an unfinished restore")]
    UnfinishedRestore {
        /// The directory.
        path: PathBuf,
    },
    /// `evermind cluster recover` or `evermind backup restore --in-place` was interrupted while it
    /// replaced the directory's files.
    #[error("{path} contains an interrupted recovery")]
    InterruptedInPlace {
        /// The directory.
        path: PathBuf,
    },
    /// The target directory of a restore is not empty.
    #[error("{path} is not empty")]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
    /// This process may not write to the directory.
    #[error("{path} is not writable")]
    Unwritable {
        /// The subdirectory.
        path: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
    /// A file system operation failed.
    #[error("{path}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
}

impl DataDirError {
    /// Returns `true` if a write failed for lack of space. It may succeed later.
    pub(super) fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if disk::is_disk_full(source))
    }

    /// Returns `true` if the operation failed for lack of space or of file descriptors. It may
    /// succeed later.
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::Io { source, .. } if disk::is_shortage(source))
    }

    /// Returns a suggested fix for the operator, if there is one.
    pub fn hint(&self) -> Option<String> {
        let hint = match self {
            Self::InUse { .. } => {
                "each node needs its own data directory: stop the other process or choose another \
                 --data-dir"
            }
            Self::OtherName { .. } => {
                "a node keeps its name: start it without --name, or choose another --data-dir"
            }
            Self::Superseded { .. } => JOIN_THE_NEWER_CLUSTER,
            Self::Damaged { path, .. } if !path.ends_with(NODE_FILE) => {
                "delete only this file, and start the node again, which creates it. Do that only if no \
                 node's data directory was restored or cloned, because this file helps to detect that"
            }
            Self::Damaged { .. } | Self::Orphaned { .. } => {
                return Some(format!(
                    "the node file is never recreated, because the node may have lost its votes too. If \
                     every node has lost it, keep the data directory, and see `evermind cluster recover`. \
                     Otherwise {REPLACE_OR_RESTORE}"
                ));
            }
            Self::Unsupported { reason, .. } => reason.hint(),
            Self::UnfinishedRestore { .. } => {
                "delete everything in the directory, and run the same restore again"
            }
            Self::InterruptedInPlace { .. } => {
                "delete nothing: run the same `evermind cluster recover` or `evermind backup restore \
                 --in-place` again"
            }
            Self::NotEmpty { .. } => {
                "nothing was changed: choose another --data-dir, or move its contents elsewhere first"
            }
            Self::Unwritable { .. } => {
                "the directory and everything in it must belong to the user that runs the node"
            }
            Self::Io { .. } => return None,
        };
        Some(hint.to_owned())
    }
}
