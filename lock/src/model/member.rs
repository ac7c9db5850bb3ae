//! The nodes of the cluster, as the replicated state records them.

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

/// What a node says about itself. It may change with every start.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The base URL for clients: `http://host:port`.
    pub http: String,
    /// The address for other nodes: `host:port`.
    pub peer: String,
    /// The operator's label for its place; may be empty.
    pub region: String,
    /// The version of its program, for people.
    pub version: String,
    /// The highest level that its program knows: see [`crate::level`].
    pub level: u8,
}

/// What the operator wants a member to be. The leader changes the voters until they agree with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Role {
    /// It votes, once it has caught up.
    #[default]
    Voter,
    /// It gets the log and serves clients, and does not vote.
    Learner,
    /// It leaves the cluster.
    Leaving,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub node: NodeId,
    /// The random number of its data directory: `None` until it was met. Never changes after that.
    pub disk: Option<u128>,
    /// What it said about itself last.
    pub info: NodeInfo,
    /// What it is to be.
    pub role: Role,
    /// The member whose place it takes. Both change in one step.
    pub replaces: Option<NodeId>,
    /// The number of the join token that it came with.
    pub token: Option<u64>,
}

/// A member was met: see [`crate::command::Action::RecordMember`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// Its id.
    pub node: NodeId,
    /// The random number of its data directory.
    pub disk: u128,
    /// What it says about itself.
    pub info: NodeInfo,
}

/// A node joins: see [`crate::command::Action::AddMember`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddMember {
    /// The random number of its data directory.
    pub disk: u128,
    /// What it says about itself.
    pub info: NodeInfo,
    /// What it is to be.
    pub role: Role,
    /// The number of its join token.
    pub token: u64,
    /// How many nodes may join with that token.
    pub uses: u32,
}

/// See [`crate::command::Action::ChangeMember`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeMember {
    /// The member to change.
    pub node: NodeId,
    /// What it is to be from now on.
    pub role: Role,
    /// The member whose place it takes. That one leaves.
    pub replaces: Option<NodeId>,
}
