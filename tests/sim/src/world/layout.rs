//! The number of voters of a simulated cluster, its spare node, and whether it is upgraded.

use std::time::Duration;

use crate::net::HostId;
use crate::rng::Rng;

/// Share of seeds with five voters, in parts per thousand.
const FIVE_PER_MILLE: u64 = 150;
/// Share of seeds with a spare node, in parts per thousand.
const SPARE_PER_MILLE: u64 = 100;
/// Share of seeds that raise the cluster version, in parts per thousand.
const UPGRADE_PER_MILLE: u64 = 150;

/// The `--replace-dead-after` of a cluster with a spare node. Many faults last longer.
pub const REPLACE_DEAD_AFTER: Duration = Duration::from_millis(2_500);

/// The machines of a cluster. Their ids count from 1, and the initial members come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// The number of voters, and of initial members.
    pub voters: u64,
    /// True if one more machine joins as a learner, and replaces a dead voter automatically.
    pub has_spare: bool,
    /// True if the operator raises the cluster version. Every cluster starts at the lowest.
    pub is_upgraded: bool,
}

impl Layout {
    /// Three voters without a spare node, and without an upgrade.
    pub const THREE: Self = Self {
        voters: 3,
        has_spare: false,
        is_upgraded: false,
    };

    /// Generates the layout of a seed.
    pub fn draw(rng: &Rng) -> Self {
        Self {
            voters: if rng.chance(FIVE_PER_MILLE) { 5 } else { 3 },
            has_spare: rng.chance(SPARE_PER_MILLE),
            is_upgraded: rng.chance(UPGRADE_PER_MILLE),
        }
    }

    /// The ids of all machines.
    pub fn machines(self) -> impl Iterator<Item = HostId> {
        1..=self.voters + u64::from(self.has_spare)
    }

    /// The number of voters that form a majority.
    pub fn majority(self) -> usize {
        usize::try_from(self.voters / 2 + 1).expect("a small cluster")
    }
}
