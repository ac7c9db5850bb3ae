//! The file with a member's name and the plan of its cluster's bootstrap.
//!
//! It is written before the `node` file, and counts only if both name the same cluster.

use std::path::Path;

use evermind_lock::command::NodeId;
use evermind_lock::names::NodeName;
use serde::{Deserialize, Serialize};

use super::ClusterId;
use super::error::DataDirError;
use super::small_file::SmallFile;
use crate::disk::Disk;

const FILE: SmallFile = SmallFile {
    name: "member",
    magic: b"EVMMEMB\x01",
};

/// The facts that a member needs at startup, before it has applied its log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalMember {
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// The name of this node.
    pub name: NodeName,
    /// The first fencing token of the cluster; 0 if only the lock table has it, or there is none.
    pub first_token: u64,
    /// The plan of the bootstrap, if this node is an initial member.
    pub plan: Option<BootstrapPlan>,
}

/// The initial state of a new cluster. Every initial member stores it, so that any of them can
/// propose it as the first leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapPlan {
    /// The random id of the cluster.
    pub cluster: ClusterId,
    /// The initial voters.
    pub members: Vec<PlannedMember>,
    /// The prefix of displayed lock names.
    pub global_prefix: String,
    /// The first fencing token.
    pub first_token: u64,
    /// The pause before the first grant, in ms.
    pub hold_off_ms: u64,
}

/// An initial member in a [`BootstrapPlan`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMember {
    /// The node id.
    pub node: NodeId,
    /// The name; `None` if the cluster does not record one.
    pub name: Option<NodeName>,
    /// The advertised peer address, `host:port`.
    pub peer: String,
    /// The random id of the data directory.
    pub disk: u128,
}

impl LocalMember {
    /// Reads the file. Returns `None` if it is missing or is not about `cluster`.
    pub(super) fn read(
        disk: &dyn Disk,
        dir: &Path,
        cluster: Option<ClusterId>,
    ) -> Result<Option<Self>, DataDirError> {
        let Some(cluster) = cluster else {
            return Ok(None);
        };
        let member: Option<Self> = FILE.read(disk, dir)?;
        Ok(member.filter(|member| member.cluster == cluster))
    }

    /// Returns the cluster that the file is about, if the file is intact.
    pub(super) fn cluster(disk: &dyn Disk, dir: &Path) -> Option<ClusterId> {
        let member: Self = FILE.read(disk, dir).ok()??;
        Some(member.cluster)
    }

    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DataDirError> {
        FILE.write(disk, dir, self)
    }
}
