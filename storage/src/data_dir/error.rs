//! Why a data directory cannot be used.

use std::io;
use std::path::PathBuf;

use evermind_lock::command::NodeId;
use evermind_lock::level::LEVEL_MAX;

/// What to do with a data directory that lost data: the text of a hint.
pub const REPLACE_OR_RESTORE: &str = "replace the node: get a token with `evermind cluster token`, then \
    start it with an empty --data-dir, --join and --join-token-file; or put the data directory back as of its \
    last shutdown, never an older copy";

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process uses the directory.
    #[error("{path} is in use by another process")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory belongs to another node.
    #[error("{path} belongs to node {found}, and this is node {wanted}")]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The owner of the directory.
        found: NodeId,
        /// The node that tried to open it.
        wanted: NodeId,
    },
    /// The node file cannot be read.
    #[error("{path} is damaged: {why}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The kind of damage.
        why: String,
    },
    /// A newer version of this program wrote the directory.
    #[error("{path} was written at level {level}, and this program knows levels up to {LEVEL_MAX}")]
    TooNew {
        /// The file.
        path: PathBuf,
        /// Its level.
        level: u8,
    },
    /// A build before version 0.1.0 wrote the directory.
    #[error("{path} was written by a build before version 0.1.0")]
    Unreleased {
        /// The directory.
        path: PathBuf,
    },
    /// The directory has data but no node file.
    #[error("{path} holds data but no node file")]
    Orphaned {
        /// The directory.
        path: PathBuf,
    },
    /// A restore into the directory was interrupted.
    #[error("{path} holds an unfinished restore")]
    UnfinishedRestore {
        /// The directory.
        path: PathBuf,
    },
    /// A recovery or a restore in place was interrupted while it exchanged the files.
    #[error("{path} holds an interrupted recovery")]
    InterruptedInPlace {
        /// The directory.
        path: PathBuf,
    },
    /// A restore needs an empty directory.
    #[error("{path} is not empty")]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
    /// A subdirectory is missing.
    #[error("{path} is missing")]
    Incomplete {
        /// The subdirectory.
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
    /// The file system refused an operation.
    #[error("{path}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
}

impl DataDirError {
    /// Returns what the operator can do about the error.
    pub fn hint(&self) -> Option<String> {
        let hint = match self {
            Self::InUse { .. } => {
                "each node needs its own data directory: stop the other process or choose another \
                 --data-dir"
            }
            Self::OtherNode { found, .. } => {
                return Some(format!(
                    "start with --node-id {found}, or choose another --data-dir"
                ));
            }
            Self::Damaged { .. } => {
                return Some(format!(
                    "the file is never recreated, because the node would forget its votes: \
                     {REPLACE_OR_RESTORE}"
                ));
            }
            Self::TooNew { .. } => {
                "nothing is damaged and nothing was changed: start the node with the version that \
                 wrote the directory, or a later one"
            }
            Self::Unreleased { .. } => {
                "nothing is damaged and nothing was changed: use that build, or start a new cluster \
                 with another --data-dir"
            }
            Self::Orphaned { .. } | Self::Incomplete { .. } => {
                return Some(format!(
                    "part of this node's data is missing, perhaps its votes: \
                     {REPLACE_OR_RESTORE}"
                ));
            }
            Self::UnfinishedRestore { .. } => {
                "delete everything in the directory, and run the same restore again"
            }
            Self::InterruptedInPlace { .. } => {
                "delete nothing: run the same `evermind cluster recover` or `evermind restore \
                 --in-place` again"
            }
            Self::NotEmpty { .. } => {
                "nothing was changed: choose another --data-dir, or move its contents away first"
            }
            Self::Unwritable { .. } => {
                "the directory and everything in it must belong to the user that runs the node"
            }
            Self::Io { .. } => return None,
        };
        Some(hint.to_owned())
    }
}
