//! Joint consensus must be brief: a cluster that needs two majorities is less available.

use crate::chaos::Chaos;
use crate::world::World;

const JOINT_US_MAX: u64 = 5_000_000;

/// Checks the duration of joint consensus.
#[derive(Debug, Default)]
pub struct ShortJoint {
    since_us: Option<u64>,
}

impl ShortJoint {
    /// Checks the current membership.
    ///
    /// # Errors
    /// If joint consensus has lasted too long without a fault.
    pub fn check(&mut self, world: &World, chaos: &Chaos) -> Result<(), String> {
        let leader = world.leader().map(|id| &world.places[&id]);
        let is_joint = leader.is_some_and(|place| {
            let seen = place.process.seen();
            seen.node.as_ref().is_some_and(|node| node.status().joint)
        });
        if !is_joint || !chaos.is_healthy(world) {
            self.since_us = None;
            return Ok(());
        }
        let now_us = world.now_us();
        let since_us = *self.since_us.get_or_insert(now_us);
        if now_us > since_us + JOINT_US_MAX {
            return Err(format!(
                "short joint: the voters have been changing for {} s without a fault",
                JOINT_US_MAX / 1_000_000
            ));
        }
        Ok(())
    }
}
