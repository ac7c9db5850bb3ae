//! The data directory of a node.

mod error;
mod lock;
mod node_file;
mod restored;
mod small_file;
mod witness;

use std::io;
use std::path::{Path, PathBuf};

use evermind_lock::command::NodeId;
use serde::{Deserialize, Serialize};

use self::node_file::NodeFile;
use crate::disk::{Disk, parent_dir};
use crate::entry::LogIdRecord;

pub use error::{DataDirError, REPLACE_OR_RESTORE};
pub use lock::DirLock;
pub use restored::{IN_PLACE_DIR, NO_DATA};
pub use witness::{Contradiction, DiskHistory, Witness};

const LOG_DIR: &str = "log";
const SNAPSHOT_DIR: &str = "snapshot";
const TABLE_DIR: &str = "table";
/// The subdirectories that a node cannot lose. The table is not one of them: it can be rebuilt.
const REQUIRED_DIRS: [&str; 2] = [LOG_DIR, SNAPSHOT_DIR];

/// The random number of a cluster, drawn when it is founded.
pub type ClusterId = [u8; 16];

/// The cluster that a directory belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Enrolment {
    /// None. The node has no data, and may join or be asked to found a cluster.
    #[default]
    None,
    /// A founder has proposed this cluster, and may still give up.
    Proposed(ClusterId),
    /// This node founds the cluster, and finishes that even after a restart.
    Founder(ClusterId),
    /// It is a member.
    Member(ClusterId),
}

impl Enrolment {
    /// The cluster, if it is settled.
    pub fn settled(self) -> Option<ClusterId> {
        match self {
            Self::None | Self::Proposed(_) => None,
            Self::Founder(cluster) | Self::Member(cluster) => Some(cluster),
        }
    }
}

/// A node's data directory:
///
/// | name | contents |
/// | --- | --- |
/// | `node` | the owner of the directory |
/// | `peers` | what the owner knows about its peers' directories |
/// | `lock` | empty; locked while the directory is in use |
/// | `log/` | the Raft log |
/// | `table/` | the checkpoint of the lock table |
/// | `snapshot/` | the newest snapshot |
///
/// The node file is created last, after all directories are on disk. So a directory without it was
/// never used. It is never created a second time.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    node_file: NodeFile,
    _lock: Option<DirLock>,
}

impl DataDir {
    /// Opens the directory, or creates it at the first start. Increments the incarnation counter
    /// durably. `node` is the id that the operator gave, if any. `new_disk` is the random id for a new
    /// directory, `start` the random number of this start. Blocks.
    pub fn open(
        disk: &dyn Disk,
        path: &Path,
        node: Option<NodeId>,
        new_disk: u128,
        start: u128,
        lock: Option<DirLock>,
    ) -> Result<Self, DataDirError> {
        let mut node_file = if let Some(node_file) = NodeFile::read(disk, path)? {
            if let Some(wanted) = node
                && wanted != node_file.node
                && node_file.enrolment != Enrolment::None
            {
                return Err(DataDirError::OtherNode {
                    path: path.into(),
                    found: node_file.node,
                    wanted,
                });
            }
            // The node file was created after these directories, so a missing one was lost.
            for dir in REQUIRED_DIRS.map(|name| path.join(name)) {
                if !disk.exists(&dir).map_err(io_error(&dir))? {
                    return Err(DataDirError::Incomplete { path: dir });
                }
            }
            node_file
        } else {
            restored::check_not_in_place(disk, path)?;
            if restored::is_unfinished(disk, path)? {
                return Err(DataDirError::UnfinishedRestore { path: path.into() });
            }
            // The first start, or one that was interrupted before the node file was written.
            create(disk, path)?;
            NodeFile {
                enrolment: Enrolment::None,
                node: 0,
                disk: new_disk,
                incarnation: 0,
                start: 0,
                previous_start: 0,
                initialized: false,
            }
        };
        node_file.incarnation += 1;
        node_file.previous_start = std::mem::replace(&mut node_file.start, start);
        node_file.write(disk, path)?;
        Ok(Self {
            path: path.into(),
            node_file,
            _lock: lock,
        })
    }

    /// Returns the cluster of a directory, without opening it; `None` if it was never used. Blocks.
    pub fn cluster_of(disk: &dyn Disk, path: &Path) -> Result<Option<ClusterId>, DataDirError> {
        let node_file = NodeFile::read(disk, path)?;
        if node_file.is_none() {
            restored::check_not_in_place(disk, path)?;
        }
        Ok(node_file.and_then(|file| file.enrolment.settled()))
    }

    /// Records durably that the log was created. From now on a missing log is a lost log. Does
    /// nothing after the first call. Blocks.
    pub fn mark_initialized(&mut self, disk: &dyn Disk) -> Result<(), DataDirError> {
        self.update(
            disk,
            NodeFile {
                initialized: true,
                ..self.node_file
            },
        )
    }

    /// Records durably to which cluster the directory belongs, and under which id. Blocks.
    ///
    /// # Panics
    /// If it would leave a cluster: its votes count there.
    pub fn enrol(
        &mut self,
        disk: &dyn Disk,
        node: NodeId,
        enrolment: Enrolment,
    ) -> Result<(), DataDirError> {
        let before = &self.node_file;
        let settled = before.enrolment.settled();
        assert!(
            settled.is_none() || (settled, before.node) == (enrolment.settled(), node),
            "a node never leaves its cluster"
        );
        self.update(
            disk,
            NodeFile {
                enrolment,
                node,
                ..self.node_file
            },
        )
    }

    fn update(&mut self, disk: &dyn Disk, new: NodeFile) -> Result<(), DataDirError> {
        if self.node_file != new {
            new.write(disk, &self.path)?;
            self.node_file = new;
        }
        Ok(())
    }

    /// Returns whether [`DataDir::mark_initialized`] was never called: the node has no votes to lose.
    pub fn is_fresh(&self) -> bool {
        !self.node_file.initialized
    }

    /// Returns how often the directory has been opened, including this time.
    pub fn incarnation(&self) -> u64 {
        self.node_file.incarnation
    }

    /// Returns the cluster that the directory belongs to.
    pub fn enrolment(&self) -> Enrolment {
        self.node_file.enrolment
    }

    /// Returns the id of the node; 0 while it belongs to no cluster.
    pub fn node(&self) -> NodeId {
        self.node_file.node
    }

    /// Returns the random id of the directory. Peers use it to recognize a node that lost its disk.
    pub fn disk_id(&self) -> u128 {
        self.node_file.disk
    }

    /// Returns what the peers compare with what they know. `last` is the newest entry that was in the log or
    /// in a snapshot when the directory was opened.
    pub fn history(&self, last: Option<LogIdRecord>) -> DiskHistory {
        DiskHistory {
            disk: self.node_file.disk,
            incarnation: self.node_file.incarnation,
            start: self.node_file.start,
            previous_start: self.node_file.previous_start,
            last,
        }
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory of the Raft log.
    pub fn log(&self) -> PathBuf {
        Self::log_dir(&self.path)
    }

    /// The same of a directory that is not open.
    pub(crate) fn log_dir(path: &Path) -> PathBuf {
        path.join(LOG_DIR)
    }

    /// Returns the directory of the checkpoint.
    pub fn table(&self) -> PathBuf {
        self.path.join(TABLE_DIR)
    }

    /// Returns the directory of the snapshots.
    pub fn snapshot(&self) -> PathBuf {
        Self::snapshot_dir(&self.path)
    }

    /// The same of a directory that is not open.
    pub(crate) fn snapshot_dir(path: &Path) -> PathBuf {
        path.join(SNAPSHOT_DIR)
    }
}

/// Creates the subdirectories durably.
fn create(disk: &dyn Disk, path: &Path) -> Result<(), DataDirError> {
    for dir in REQUIRED_DIRS.map(|name| path.join(name)) {
        // Data without a node file: the file was lost. Creating a new one would forget the node's
        // votes.
        if disk.exists(&dir).map_err(io_error(&dir))?
            && !disk.list(&dir).map_err(io_error(&dir))?.is_empty()
        {
            return Err(DataDirError::Orphaned { path: path.into() });
        }
        disk.create_dir_all(&dir).map_err(io_error(&dir))?;
    }
    disk.sync_dir(path).map_err(io_error(path))?;
    // Sync all parents: [`DirLock::take`] may have created any of them. Stop at the first one that
    // this process may not open, or that is on another file system: it did not create that one, nor
    // anything above it. A read-only file system may refuse the sync, and a remote one may hang.
    let device = disk.device(path).map_err(io_error(path))?;
    for child in path.ancestors().take_while(|path| path.parent().is_some()) {
        let parent = parent_dir(child);
        if disk.device(parent).is_ok_and(|other| other != device) {
            break;
        }
        match disk.sync_dir(parent) {
            Ok(()) => {}
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::PermissionDenied | io::ErrorKind::NotFound
                ) =>
            {
                break;
            }
            Err(error) => return Err(io_error(parent)(error)),
        }
    }
    Ok(())
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.to_path_buf();
    move |source| DataDirError::Io { path, source }
}
