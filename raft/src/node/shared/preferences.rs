//! Leader priorities.
//!
//! Raft can elect any node with a complete log. The node with the highest priority campaigns
//! first: see `leader::engine`. The leader transfers leadership to a node with a higher priority:
//! see `membership::members`.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_lock::command::NodeId;
use tokio::time::Instant;

use crate::peer::LEADER_PREFERENCE_DEFAULT;

/// Minimum time after an election before leadership moves to a node with a higher priority.
const WAIT_MIN: Duration = Duration::from_secs(30);
/// Caps the doubled delay, so that leadership still returns to a node that has become stable.
const WAIT_MAX: Duration = Duration::from_mins(10);
/// If a higher-priority node loses leadership within this time of gaining it, the delay before the
/// next transfer to a higher-priority node doubles.
const STEADY_AFTER: Duration = Duration::from_mins(1);

/// The leader priority of each peer, from 0 to 100.
#[derive(Debug, Default)]
pub(crate) struct Preferences(BTreeMap<NodeId, u8>);

impl Preferences {
    /// Sets a peer's leader priority. Returns `true` if it changed.
    pub(crate) fn set(&mut self, node: NodeId, preference: u8) -> bool {
        let before = self.of(node);
        self.0.insert(node, preference);
        before != preference
    }

    /// Resets a peer's leader priority to the default. Returns `true` if it changed.
    pub(crate) fn forget(&mut self, node: NodeId) -> bool {
        let before = self.0.remove(&node);
        before.is_some_and(|before| before != LEADER_PREFERENCE_DEFAULT)
    }

    pub(crate) fn of(&self, node: NodeId) -> u8 {
        let known = self.0.get(&node);
        known.copied().unwrap_or(LEADER_PREFERENCE_DEFAULT)
    }

    /// Returns the node in `nodes` with the highest leader priority, if it exceeds `own`.
    pub(crate) fn above(&self, own: u8, nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
        let nodes = nodes.into_iter().filter(|node| self.of(*node) > own);
        nodes.max_by_key(|node| self.of(*node))
    }
}

/// The delay before leadership is transferred to a higher-priority node. It grows if such nodes
/// repeatedly lose leadership. Every node tracks the delay, because any node may lead next.
#[derive(Debug)]
pub(crate) struct TransferBackoff {
    wait: Duration,
    leader: Option<Leader>,
}

#[derive(Debug)]
struct Leader {
    node: NodeId,
    since: Instant,
    /// True if `node` replaced an earlier leader and has a higher priority than the local node.
    is_return: bool,
}

impl Default for TransferBackoff {
    fn default() -> Self {
        Self {
            wait: WAIT_MIN,
            leader: None,
        }
    }
}

impl TransferBackoff {
    /// Records the current leader. `is_preferred` is true if its priority exceeds this node's.
    pub(crate) fn observe(&mut self, node: NodeId, is_preferred: bool, now: Instant) {
        let before = self.leader.take();
        if before.as_ref().is_some_and(|before| before.node == node) {
            self.leader = before;
            return;
        }
        if let Some(before) = before.as_ref().filter(|before| before.is_return) {
            self.wait = if now - before.since < STEADY_AFTER {
                (2 * self.wait).min(WAIT_MAX)
            } else {
                WAIT_MIN
            };
        }
        self.leader = Some(Leader {
            node,
            since: now,
            is_return: is_preferred && before.is_some(),
        });
    }

    pub(crate) fn wait(&self) -> Duration {
        self.wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    #[test]
    fn the_most_preferred_node_is_chosen_if_it_is_above_the_leader() {
        let mut preferences = Preferences::default();
        assert!(preferences.set(2, 70));
        assert!(preferences.set(3, 90));
        assert_eq!(preferences.above(50, [1, 2, 3]), Some(3));
        assert_eq!(preferences.above(50, [1, 2]), Some(2));
        assert_eq!(preferences.above(70, [1, 2]), None);
        // A node that reported no priority has the default.
        assert_eq!(preferences.above(49, [4]), Some(4));
        assert_eq!(preferences.above(50, [4]), None);
        assert!(preferences.forget(3));
        assert_eq!(preferences.above(50, [1, 2, 3]), Some(2));
    }

    #[test]
    fn a_preferred_leader_that_keeps_failing_gets_the_leadership_back_later_each_time() {
        let begin = Instant::now();
        let mut backoff = TransferBackoff::default();
        // The first leader had no predecessor.
        backoff.observe(9, true, begin);
        backoff.observe(2, false, begin + S);
        assert_eq!(backoff.wait(), 30 * S);
        let mut now = begin + S;
        for expected in [60, 120, 240, 480, 600, 600] {
            now += 100 * S;
            backoff.observe(9, true, now);
            now += 59 * S;
            backoff.observe(9, true, now);
            backoff.observe(2, false, now);
            assert_eq!(backoff.wait(), expected * S);
        }
        // The leader was stable, so the backoff is reset.
        backoff.observe(9, true, now);
        backoff.observe(2, false, now + 60 * S);
        assert_eq!(backoff.wait(), 30 * S);
    }
}
