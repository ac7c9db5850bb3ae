//! The number of voters of a simulated cluster, and whether it has a spare node.

use std::time::Duration;

use crate::net::HostId;
use crate::rng::Rng;

/// Share of seeds with five voters, in parts per thousand.
const FIVE_PER_MILLE: u64 = 150;
/// Share of seeds with a spare node, in parts per thousand.
const SPARE_PER_MILLE: u64 = 100;

/// The way in which the nodes of a cluster are configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    /// Every node has the same seeds. An operator bootstraps the cluster, and nodes join by name.
    Names,
    /// The deprecated flags: `--initial-cluster`, `--found`, and join tokens.
    Flags,
    /// The deprecated flags, on data directories that release 0.1.0 has enrolled. The cluster starts
    /// at version 1, without names, and with fencing token 1.
    Version1,
}

/// The `--replace-dead-after` of a cluster with a spare node. Many faults last longer.
pub const REPLACE_DEAD_AFTER: Duration = Duration::from_millis(2_500);

/// The machines of a cluster. Their ids count from 1, and the initial members come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// The number of voters, and of initial members.
    pub voters: u64,
    /// True if one more machine joins as a learner, and replaces a dead voter automatically.
    pub has_spare: bool,
    /// The configuration of the nodes.
    pub setup: Setup,
}

impl Layout {
    /// Three voters without a spare node, configured with seeds.
    pub const THREE: Self = Self {
        voters: 3,
        has_spare: false,
        setup: Setup::Names,
    };

    /// Generates the layout of a seed.
    pub fn draw(rng: &Rng) -> Self {
        Self {
            voters: if rng.chance(FIVE_PER_MILLE) { 5 } else { 3 },
            has_spare: rng.chance(SPARE_PER_MILLE),
            setup: match rng.between(1, 100) {
                ..=70 => Setup::Names,
                71..=85 => Setup::Flags,
                _ => Setup::Version1,
            },
        }
    }

    /// Returns `true` if the nodes have seeds, and join by name.
    pub fn has_names(self) -> bool {
        self.setup == Setup::Names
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
