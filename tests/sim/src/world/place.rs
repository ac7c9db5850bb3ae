//! A node's machine, and the settings of its next process.

use evermind_raft::node::{JoinConfig, Node, Timing};

use crate::disk::HostDisk;
use crate::host::Host;
use crate::node::Process;

/// The machine of a node.
pub struct Place {
    /// The machine's runtime and clocks.
    pub host: Host,
    /// The machine's disk.
    pub disk: HostDisk,
    /// The current process, or the last one.
    pub process: Process,
    /// The id of the machine's node. It changes when the machine rejoins with a new disk.
    pub node: u64,
    /// The settings with which the node joined; `None` for an initial member.
    pub join: Option<JoinConfig>,
    /// True if the node is the initial member of a cluster that was restored from a backup.
    pub is_restored: bool,
    /// The timing profile of the next process.
    pub timing: Timing,
    /// The node's leader priority.
    pub leader_preference: u8,
    /// Number of processes started on this machine.
    pub starts: u64,
    /// Number of processes that became ready.
    pub ready_starts: u64,
    /// The last process that became ready.
    pub(crate) ready: u64,
    /// The start time of the current process.
    pub(crate) started_us: u64,
}

impl Place {
    /// Returns `true` if the machine's node is running and ready.
    pub fn is_ready(&self) -> bool {
        let seen = self.process.seen();
        self.host.is_running() && seen.node.as_ref().is_some_and(Node::is_ready)
    }
}
