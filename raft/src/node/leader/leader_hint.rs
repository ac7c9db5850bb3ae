//! Where this node sends its commands.

use evermind_lock::command::NodeId;

/// The leader as this node knows it. Any change means that commands sent before may be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderHint {
    /// There is no leader that could commit anything.
    None,
    /// This node leads in `term`.
    Local { term: u64 },
    /// Another node leads.
    Remote { leader: NodeId, term: u64 },
    /// Another node leads, but this node cannot serve clients: it would not apply a grant in time.
    /// Only commands that give something back are sent.
    NotServing { leader: NodeId, term: u64 },
}

impl LeaderHint {
    /// The leader, if this node `me` can serve clients through it.
    pub(crate) fn leader(self, me: NodeId) -> Option<NodeId> {
        match self {
            LeaderHint::None | LeaderHint::NotServing { .. } => None,
            LeaderHint::Local { .. } => Some(me),
            LeaderHint::Remote { leader, .. } => Some(leader),
        }
    }

    /// The leader that this node `me` hears, even if it cannot serve clients through it.
    pub(crate) fn heard(self, me: NodeId) -> Option<NodeId> {
        match self {
            LeaderHint::NotServing { leader, .. } => Some(leader),
            other => other.leader(me),
        }
    }

    /// The same as [`Self::leader`], if it is another node.
    pub(crate) fn other_leader(self, me: NodeId) -> Option<NodeId> {
        self.leader(me).filter(|leader| *leader != me)
    }
}
