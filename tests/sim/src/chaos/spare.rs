//! A cluster with a spare node: a learner that replaces a dead voter without an operator.
//!
//! Ordinary faults cause the replacements. The replaced node exits when it returns, and its machine
//! joins with an empty data directory as the next spare node.

use super::Kind;
use super::churn::{REMOVED, is_whole};
use crate::net::HostId;
use crate::world::World;

const POLL_INTERVAL_US: u64 = 50_000;

/// No replacement may begin after this time without a fault.
const QUIET_US: u64 = 3_000_000;

/// The faults that a cluster with a spare node does not get. Each has an operator who waits for
/// certain members, or for a certain exit of a node.
pub(super) const EXCLUDED: [Kind; 7] = [
    Kind::RotLog,
    Kind::RotSnapshot,
    Kind::RotTable,
    Kind::OldDisk,
    Kind::NewDisk,
    Kind::Remove,
    Kind::Demote,
];

/// The automatic replacements of one run.
#[derive(Default)]
pub(super) struct Spare {
    /// True while a machine is not a member in its requested role, or its node is down.
    pub(super) is_changing: bool,
    /// The last time at which a fault or a change of the members was observed.
    disturbed_us: u64,
    /// The number of nodes that exited because they were replaced.
    pub(super) replaced: u64,
}

impl Spare {
    /// Observes the members. `is_healthy` is true if no fault is active.
    ///
    /// # Errors
    /// If the members change although no voter was silent.
    pub(super) fn look(&mut self, world: &World, is_healthy: bool) -> Result<(), String> {
        let now_us = world.now_us();
        if !is_healthy {
            self.disturbed_us = now_us;
        }
        if !now_us.is_multiple_of(POLL_INTERVAL_US) {
            return Ok(());
        }
        self.is_changing = !is_whole(world);
        if self.is_changing {
            if now_us > self.disturbed_us + QUIET_US {
                let nodes = world.view(None).nodes;
                return Err(format!("replacement without a fault: {nodes:?}"));
            }
            self.disturbed_us = now_us;
        }
        Ok(())
    }

    /// Handles a process exit. Returns `true` if the node was replaced, and must be started again.
    pub(super) fn ended(&mut self, world: &mut World, id: HostId, why: &str) -> bool {
        if !world.layout.has_spare || !why.contains(REMOVED) {
            return false;
        }
        world.kill(id);
        self.replaced += 1;
        true
    }
}
