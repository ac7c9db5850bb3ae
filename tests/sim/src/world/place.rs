//! The machine of a node, and what its next process is started with.

use evermind_raft::node::{JoinConfig, Node, Timing};

use crate::disk::HostDisk;
use crate::host::Host;
use crate::node::Process;

/// The machine of a node.
pub struct Place {
    /// The machine.
    pub host: Host,
    /// Its disk.
    pub disk: HostDisk,
    /// Its current process, or its last one.
    pub process: Process,
    /// The id of its node: another one after it has joined with a new disk.
    pub node: u64,
    /// How its node has joined; `None` for a founder.
    pub join: Option<JoinConfig>,
    /// The timing profile of its next process.
    pub timing: Timing,
    /// How much its node is to lead.
    pub leader_preference: u8,
    /// How often a process was started.
    pub starts: u64,
    /// How many of these processes became ready.
    pub ready_starts: u64,
    /// The last process that became ready.
    pub(crate) ready: u64,
    /// When the current process was started.
    pub(crate) started_us: u64,
}

impl Place {
    /// Whether its process serves requests.
    pub fn is_ready(&self) -> bool {
        let seen = self.process.seen();
        self.host.is_running() && seen.node.as_ref().is_some_and(Node::is_ready)
    }
}
