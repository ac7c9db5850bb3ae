//! A leader that can reach one follower stays the leader: the pre-vote of the third node, which
//! cannot reach the leader, is rejected.

use std::collections::BTreeMap;

use evermind_raft::node::Node;

use crate::chaos::Chaos;
use crate::net::HostId;
use crate::node::NODES;
use crate::world::World;

/// The leader and the follower must have been without faults for this long.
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
    /// If there is a new term although the leader and a follower could reach each other.
    pub fn check(&mut self, world: &World, chaos: &Chaos) -> Result<(), String> {
        let now_us = world.now_us();
        for a in NODES {
            for b in NODES.into_iter().filter(|b| *b > a) {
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
            && let Some(follower) = self.follower_of(leader, now_us)
        {
            return Err(format!(
                "stable leader: term {its_term} became {term}, although leader {leader} and \
                 follower {follower} had no fault for {} s",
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

    fn follower_of(&self, leader: HostId, now_us: u64) -> Option<HostId> {
        let mut others = NODES.into_iter().filter(|id| *id != leader);
        others.find(|other| {
            let pair = (leader.min(*other), leader.max(*other));
            let since_us = self.unharmed.get(&pair);
            since_us.is_some_and(|since_us| since_us + SETTLED_US <= now_us)
        })
    }
}
