//! The nodes of the cluster, as the replicated state records them.

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

/// The addresses and version that a node reports. They may change at every start.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The base URL for clients: `http://host:port`.
    pub http: String,
    /// The address for other nodes: `host:port`.
    pub peer: String,
    /// The operator's region label; may be empty.
    pub region: String,
    /// The release version of the binary.
    pub version: String,
    /// The highest cluster version that the binary supports.
    pub level: u8,
}

/// The desired role of a member. The leader changes the Raft membership to match it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Role {
    /// The member becomes a voter once it has caught up with the log.
    #[default]
    Voter,
    /// The member replicates the log and serves clients, but does not vote.
    Learner,
    /// The member is being removed from the cluster.
    Leaving,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Member {
    /// The node id.
    pub node: NodeId,
    /// The random id of the data directory; `None` until first contact, and immutable afterwards.
    pub disk: Option<u128>,
    /// The addresses and version that the node reported.
    pub info: NodeInfo,
    /// The desired role.
    pub role: Role,
    /// The existing member that this node replaces. A single Raft membership change adds this node
    /// and removes that member.
    pub replaces: Option<NodeId>,
    /// The id of the join token.
    pub token: Option<u64>,
}

/// A member's report about itself, for [`crate::command::Action::RecordMember`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// The node id.
    pub node: NodeId,
    /// The random id of the data directory.
    pub disk: u128,
    /// The addresses and version that the node reported.
    pub info: NodeInfo,
}

/// A request to add a node to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddMember {
    /// The random id of the data directory.
    pub disk: u128,
    /// The addresses and version that the node reported.
    pub info: NodeInfo,
    /// The desired role.
    pub role: Role,
    /// The id of the join token.
    pub token: u64,
    /// The maximum number of nodes that may join with the token.
    pub uses: u32,
}

/// A request to change a member's role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeMember {
    /// The member to change.
    pub node: NodeId,
    /// The desired role.
    pub role: Role,
    /// The existing member that this node replaces. A single Raft membership change adds this node
    /// and removes that member.
    pub replaces: Option<NodeId>,
}
