//! A leader that can reach a majority of the voters stays the leader: the pre-vote of a node that
//! cannot reach the leader, is rejected.

use std::collections::BTreeMap;

use evermind_raft::node::Node;

use crate::chaos::Chaos;
use crate::net::HostId;
use crate::world::World;

/// The leader and its followers must have been without faults for this long.
const SETTLED_US: u64 = 3_000_000;

/// Checks that no term ends without a fault.
#[derive(Debug, Default)]
pub struct StableLeader {
    /// The time since which each pair of nodes, and their link, has been free of faults.
    unharmed: BTreeMap<(HostId, HostId), u64>,
    /// The leader, its term, and the time of its election.
    leads: Option<(HostId, u64, u64)>,
}

impl StableLeader {
    /// Checks the current term.
    ///
    /// # Errors
    /// If there is a new term although the leader could reach a majority of the voters.
    pub fn check(&mut self, world: &World, chaos: &Chaos) -> Result<(), String> {
        let now_us = world.now_us();
        for a in world.layout.machines() {
            for b in world.layout.machines().filter(|b| *b > a) {
                if chaos.harms_pair(world, a, b) {
                    self.unharmed.remove(&(a, b));
                } else {
                    self.unharmed.entry((a, b)).or_insert(now_us);
                }
            }
        }
        let highest = world.places.values().filter_map(|place| {
            let seen = place.process.seen();
            seen.node.as_ref().map(Node::term)
        });
        let Some(term) = highest.max() else {
            return Ok(());
        };
        if let Some((leader, its_term, since_us)) = self.leads
            && term > its_term
            && since_us + SETTLED_US <= now_us
            && let Some(followers) = self.quorum_of(world, leader)
        {
            return Err(format!(
                "stable leader: term {its_term} became {term}, although leader {leader} and \
                 followers {followers:?} had no fault for {} s",
                SETTLED_US / 1_000_000
            ));
        }
        self.leads = match (world.leader(), self.leads) {
            (Some(leader), Some((before, its_term, since_us)))
                if (leader, term) == (before, its_term) =>
            {
                Some((leader, term, since_us))
            }
            (Some(leader), _) => Some((leader, term, now_us)),
            (None, _) => None,
        };
        Ok(())
    }

    /// The voters that have had no fault, if they form a majority with the leader.
    fn quorum_of(&self, world: &World, leader: HostId) -> Option<Vec<HostId>> {
        let mut followers = world.others(leader);
        followers.retain(|other| {
            let pair = (leader.min(*other), leader.max(*other));
            let since_us = self.unharmed.get(&pair);
            since_us.is_some_and(|since_us| since_us + SETTLED_US <= world.now_us())
                && world.is_voter(*other)
        });
        (followers.len() + 1 >= world.layout.majority()).then_some(followers)
    }
}
