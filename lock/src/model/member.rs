//! The nodes of the cluster, as the replicated state records them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;
use crate::names::NodeName;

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
    pub cluster_version: u8,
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

/// The initial state of a new cluster, for [`crate::command::Action::Initialize`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Initialize {
    /// The cluster version to start at. It is raised to the lowest supported version.
    pub cluster_version: u8,
    /// The prefix of displayed resource names: `<GlobalPrefix>:<IdentityId>:<Key>`.
    pub global_prefix: String,
    /// The initial voters, up to [`crate::limits::MEMBERS_MAX`].
    pub members: BTreeMap<NodeId, InitialMember>,
    /// The first fencing token, clamped to between 1 and [`crate::limits::FENCING_TOKEN_MAX`].
    pub first_token: u64,
    /// The pause before the first grant, in ms: up to [`crate::limits::LEASE_MS_MAX`].
    pub hold_off_ms: u64,
}

/// An initial member of a new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialMember {
    /// The member's name, if it is known. It is ignored if a member with a lower id has it.
    pub name: Option<NodeName>,
    /// The address for other nodes, `host:port`. It lets an empty node replace a member that lost
    /// its disk before its first report.
    pub peer: String,
}

/// A request of an empty node to join under an admitted name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinMember {
    /// The node's name.
    pub name: NodeName,
    /// The random id of the data directory.
    pub disk: u128,
    /// The addresses and version that the node reported.
    pub info: NodeInfo,
}
