//! A node's machine, and the settings of its next process.

use std::time::Duration;

use evermind_raft::node::{Node, Timing};
use evermind_raft::peer::LEADER_PREFERENCE_DEFAULT;

use crate::clock::HostClock;
use crate::disk::HostDisk;
use crate::host::Host;
use crate::net::HostId;
use crate::node::{Process, TIMING};
use crate::rng::Rng;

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
    /// The timing of the next process.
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
    /// A machine with an empty disk and no process, which has been running for the time `up`.
    pub(super) fn new(rng: &Rng, id: HostId, up: Duration) -> Self {
        Self {
            host: Host::new(rng.named(&format!("host {id}")), HostClock::up_for(up)),
            disk: HostDisk::new(rng.named(&format!("disk {id}"))),
            process: Process::default(),
            node: id,
            timing: TIMING,
            leader_preference: LEADER_PREFERENCE_DEFAULT,
            starts: 0,
            ready_starts: 0,
            ready: 0,
            started_us: 0,
        }
    }

    /// Returns `true` if the machine's node has no cluster, and gives a reason that contains `why`.
    pub fn waits_because(&self, why: &str) -> bool {
        let seen = self.process.seen();
        let waits = self.host.is_running() && seen.node.is_none() && seen.ended.is_none();
        waits && seen.waiting.reason().contains(why)
    }

    /// Returns `true` if the machine's node is running and ready.
    pub fn is_ready(&self) -> bool {
        let seen = self.process.seen();
        self.host.is_running() && seen.node.as_ref().is_some_and(Node::is_ready)
    }
}
