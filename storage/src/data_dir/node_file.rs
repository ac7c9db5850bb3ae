//! The file that identifies the owner of a data directory.

use std::path::Path;

use evermind_lock::command::NodeId;
use serde::{Deserialize, Serialize};

use super::Enrolment;
use super::error::{DataDirError, NODE_FILE};
use super::small_file::SmallFile;
use crate::disk::Disk;

const FILE: SmallFile = SmallFile {
    name: NODE_FILE,
    magic: b"EVMNODE\x02",
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeFile {
    pub(super) enrolment: Enrolment,
    /// The node id; 0 until the cluster has assigned one.
    pub(super) node: NodeId,
    pub(super) disk: u128,
    pub(super) incarnation: u64,
    /// The random id generated at the node's latest startup.
    pub(super) start: u128,
    /// The random id generated at the node's previous startup; 0 on the first startup.
    pub(super) previous_start: u128,
    /// True once the log has been created.
    pub(super) initialized: bool,
}

impl NodeFile {
    pub(super) const NAME: &str = FILE.name;

    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, DataDirError> {
        FILE.read(disk, dir)
    }

    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DataDirError> {
        FILE.write(disk, dir, self)
    }
}
