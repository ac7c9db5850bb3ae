//! The types in the interface of a [`Node`](crate::node::Node).

use std::time::Duration;

use evermind_lock::command::NodeId;
pub use evermind_lock::member::Role as WantedRole;

/// The consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// Sees every operation that was answered before the read began (`ReadIndex`).
    Linearizable,
    /// Local applied state, however old.
    Stale,
}

/// The role of a node in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Proposes entries.
    Leader,
    /// Follows a leader, and votes.
    Follower,
    /// Follows a leader, and does not vote.
    Learner,
    /// Requests votes.
    Candidate,
}

/// One member, as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// The id of the node.
    pub id: NodeId,
    /// `http://host:port` for clients; empty until it is known.
    pub http: String,
    /// `host:port` for peers.
    pub peer: String,
    /// Whether it votes.
    pub voter: bool,
    /// What it is to be; `None` before the cluster is bootstrapped.
    pub wanted: Option<WantedRole>,
    /// The member whose place it is to take.
    pub replaces: Option<NodeId>,
    /// The highest level that its program knows; 0 until it was met.
    pub level: u8,
    /// The operator's label for its place.
    pub region: String,
    /// The version of its program; empty until it was met.
    pub version: String,
    /// How many entries it lacks. Only a leader knows.
    pub lag: Option<u64>,
    /// The time since it last answered the leader. Only a leader knows.
    pub silence: Option<Duration>,
}

/// The cluster, as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterStatus {
    /// This node.
    pub id: NodeId,
    /// The role of this node.
    pub role: Role,
    /// The leader, which may be this node.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: u64,
    /// All members, ordered by id.
    pub members: Vec<MemberStatus>,
    /// The index of the newest applied entry.
    pub applied_index: u64,
    /// The prefix of displayed lock names.
    pub global_prefix: String,
    /// The level of the cluster: see [`evermind_lock::level`].
    pub level: u8,
    /// Whether the voters are changing: until that is done, a majority of the old ones and one of the new ones
    /// are needed (Raft dissertation, section 4.3).
    pub joint: bool,
    /// The timing profile of this node: `lan` or `wan`.
    pub timing: &'static str,
    /// How long, after a restore, no new lock is granted.
    pub hold_off: Duration,
    /// True if a write to this node's data directory has been pending for 3 s or longer.
    pub disk_stalled: bool,
}

/// A member that has not answered the leader for so long counts as failed.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
/// A member that lacks more entries counts as failed: if the majority needed it, commits would wait for it.
pub const LAG_MAX: u64 = 10_000;

impl ClusterStatus {
    /// The voter that would leave without a successor if `node` were no longer to vote.
    pub fn left_without(&self, node: NodeId) -> Option<NodeId> {
        let joining = || {
            self.members
                .iter()
                .filter(|m| !m.voter && m.wanted == Some(WantedRole::Voter))
        };
        let old = joining().find(|m| m.id == node)?.replaces?;
        let is_only_successor = joining().all(|m| m.id == node || m.replaces != Some(old));
        let leaves =
            |m: &MemberStatus| m.id == old && m.voter && m.wanted == Some(WantedRole::Leaving);
        (is_only_successor && self.members.iter().any(leaves)).then_some(old)
    }

    /// How many more voters can fail before the cluster stops; 0 while the voters change. Only a leader knows.
    pub fn failure_tolerance(&self) -> Option<u64> {
        let voters = || self.members.iter().filter(|member| member.voter);
        let up = voters().filter(|voter| self.is_up(voter)).count();
        let spare = up.saturating_sub(voters().count() / 2 + 1);
        (self.leader == Some(self.id)).then_some(if self.joint { 0 } else { spare as u64 })
    }

    /// Whether there is a leader, and every member is up and has its role. `None` if another node leads: only that
    /// one knows.
    pub fn is_healthy(&self) -> Option<bool> {
        let is_well = |member: &MemberStatus| {
            let role = if member.voter {
                WantedRole::Voter
            } else {
                WantedRole::Learner
            };
            self.is_up(member) && member.wanted == Some(role)
        };
        self.leader.map_or(Some(false), |leader| {
            (leader == self.id).then(|| !self.joint && self.members.iter().all(is_well))
        })
    }

    fn is_up(&self, member: &MemberStatus) -> bool {
        let answers = member.silence.is_some_and(|silence| silence < SILENCE_MAX);
        member.id == self.id || (answers && member.lag.is_some_and(|lag| lag <= LAG_MAX))
    }
}

/// Why a node cannot answer. Refusals are not errors: see `Outcome::Refused`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// There was no leader for as long as a request waits. Nothing was proposed.
    #[error("the cluster has no leader right now; nothing was done")]
    NoLeader {
        /// The time after which to try again.
        retry_after: Duration,
    },
    /// It was proposed, and there is no decision.
    #[error("the request was forwarded; its outcome is unknown")]
    Unknown,
    /// [`evermind_lock::limits::OPEN_OPERATIONS_MAX`] operations of this node are open. Nothing was
    /// proposed.
    #[error("this node has too many open requests")]
    TooManyOperations,
    /// Too many listings of this identity are waiting.
    #[error(
        "16 listings of this identity are waiting on this node, and one runs at a time: send fewer at once"
    )]
    TooManyListings,
    /// The leadership was not transferred, for this reason.
    #[error("the leadership was not transferred: {0}")]
    NotTransferred(String),
    /// The cluster is at a lower level than the action needs: an older version could not apply it.
    #[error(
        "this needs every node to run the new version: upgrade them, then run `evermind cluster upgrade`"
    )]
    NotUpgraded,
    /// This node is stopping. Nothing was proposed.
    #[error("this node is shutting down; nothing was done")]
    Stopping,
}

impl NodeError {
    /// No leader. An election takes less than a second.
    pub(crate) fn no_leader() -> Self {
        Self::NoLeader {
            retry_after: Duration::from_secs(1),
        }
    }
}
