//! The input of the state machine. All durations are in real time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::log::VoteWrite;

use crate::node::consensus::is_quorum;
use crate::peer::{HealthReport, LinkState};

/// The situation of a node at one moment.
#[derive(Debug, Clone)]
pub(crate) struct Observation {
    pub(crate) id: NodeId,
    pub(crate) leader_preference: u8,
    pub(crate) term: u64,
    pub(crate) role: Role,
    /// The sets of voters, each of which must have a majority: two during joint consensus.
    pub(crate) voter_sets: Vec<BTreeSet<NodeId>>,
    /// The other voters.
    pub(crate) peers: BTreeMap<NodeId, Peer>,
    /// The term and the index of the last entry of the log.
    pub(crate) last_entry: (u64, u64),
    /// The term of the last applied entry.
    pub(crate) applied_term: u64,
    pub(crate) vote_write: VoteWrite,
    /// The ids of the writes in progress: to the log, and to the file of the peers.
    pub(crate) pending_syncs: [Option<u64>; 2],
    /// The id of the oldest read from the disk that is in progress.
    pub(crate) pending_read: Option<u64>,
    /// True if a follower has rejected the snapshot, and no other can be built.
    pub(crate) is_snapshot_damaged: bool,
    /// True if a peer cannot connect, because its restart could not be written to the disk.
    pub(crate) has_unrecorded_peer: bool,
    pub(crate) writes: Writes,
    pub(crate) is_stopping: bool,
    /// A random number, which changes after each action.
    pub(crate) jitter: u8,
}

/// The role that openraft reports.
#[derive(Debug, Clone)]
pub(crate) enum Role {
    Leader(Leading),
    Follower(Following),
    /// A candidate, or a node that knows no leader of its term.
    Leaderless,
}

#[derive(Debug, Clone)]
pub(crate) struct Leading {
    /// The age of the newest request that a quorum has acknowledged, or else of the election.
    pub(crate) quorum_silence: Duration,
    /// The age of the oldest entry that is not committed.
    pub(crate) pending_for: Duration,
    /// A value that changes while the oldest pending entry gets closer to its commit. `None` if no
    /// entry is pending.
    pub(crate) progress: Option<(u64, u64)>,
}

#[derive(Debug, Clone)]
pub(crate) struct Following {
    pub(crate) leader: NodeId,
    /// The time since the leader's last append or heartbeat.
    pub(crate) silence: Duration,
    /// The time since the leader has announced a transfer, if it has.
    pub(crate) resigned_for: Option<Duration>,
    /// True if a voter has tried to succeed the leader, with a shorter log than this node's.
    pub(crate) has_rejected_successor: bool,
    /// The time since the leader's last frame of any kind.
    pub(crate) last_heard: Duration,
    /// The time for which a committed entry has been waiting to be applied.
    pub(crate) lag: Duration,
    pub(crate) link: LinkState,
}

#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(crate) leader_preference: u8,
    pub(crate) link: LinkState,
    /// The age of the last heartbeat that the peer has acknowledged to this leader.
    pub(crate) silence: Duration,
    /// The peer's last report, unless that is older than an election timeout.
    pub(crate) report: Option<HealthReport>,
}

/// The progress of this node's own operations, by sequence number, and of the log, by index.
#[derive(Debug, Clone, Default)]
pub(crate) struct Writes {
    /// The operation up to which all that clients wait for have been applied.
    pub(crate) applied_operation: u64,
    pub(crate) newest_pending_operation: Option<u64>,
    pub(crate) applied_index: u64,
    pub(crate) last_index: u64,
}

impl Observation {
    /// Returns the peers that `accept`.
    pub(super) fn peers_where(&self, accept: impl Fn(&Peer) -> bool) -> BTreeSet<NodeId> {
        let peers = self.peers.iter().filter(|(_, peer)| accept(peer));
        peers.map(|(node, _)| *node).collect()
    }

    pub(super) fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        is_quorum(&self.voter_sets, nodes)
    }
}
