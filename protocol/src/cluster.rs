//! Cluster status, membership and health.

use serde::{Deserialize, Serialize};

use crate::string_enum::string_enum;

string_enum! {
    /// The node's current Raft role.
    NodeRole {
        /// The node is the leader.
        Leader = "leader",
        /// The node is a voter that follows the leader.
        Follower = "follower",
        /// The node replicates the log but does not vote.
        Learner = "learner",
        /// The node is standing for election.
        Candidate = "candidate",
    }
}

string_enum! {
    /// The member's target role. The leader changes the membership until the member has this role.
    WantedRole {
        /// The member votes and counts towards the quorum.
        Voter = "voter",
        /// The member replicates the log but does not vote.
        Learner = "learner",
        /// The member is to be removed from the cluster.
        Leaving = "leaving",
    }
}

/// The cluster status as reported by one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ClusterStatus))]
#[serde(rename_all = "camelCase")]
pub struct ClusterInfo {
    /// The id of the responding node.
    pub id: u64,
    /// The first 8 hexadecimal digits of the cluster's random id. A restored or recovered cluster
    /// has a new id.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub cluster_id: String,
    /// The node's current Raft role.
    #[cfg_attr(feature = "openapi", schema(schema_with = NodeRole::schema))]
    pub role: NodeRole,
    /// The id of the leader. Null if the node has no leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub leader: Option<u64>,
    /// The current Raft term.
    pub term: u64,
    /// All members of the cluster.
    pub members: Vec<MemberInfo>,
    /// The index of the last log entry that the node has applied.
    pub applied_index: u64,
    /// The cluster-wide prefix that is displayed before lock keys.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub global_prefix: String,
    /// The cluster version, which determines the features that are enabled. The operator raises it
    /// after upgrading all nodes.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub level: u8,
    /// True during a membership change (joint consensus). Majorities of both the old and the new
    /// voters are then required.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub joint: bool,
    /// The node's timing profile: `lan` or `wan`. Empty for version 0.1.0.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::timing, required = true))]
    pub timing: String,
    /// The remaining time in ms for which the cluster grants no locks, because it was just restored
    /// from a backup. 0 at all other times.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub hold_off_ms: u64,
    /// True if a write to the node's data directory has been pending for 3 s or longer. Such a node
    /// is not ready and does not act as leader.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub disk_stalled: bool,
    /// True if there is a leader, and every member is caught up and has its target role. Null if
    /// another node is the leader: query that node.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub healthy: Option<bool>,
    /// The number of additional voters that can fail before quorum is lost; 0 during a membership
    /// change. Null unless this node is the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub failure_tolerance: Option<u64>,
}

/// A member of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Member))]
#[serde(rename_all = "camelCase")]
pub struct MemberInfo {
    /// The member's node id.
    pub id: u64,
    /// The member's client URL, for example `http://host:port`. Empty until the member announces
    /// it.
    pub http: String,
    /// The member's peer address, `host:port`.
    pub peer: String,
    /// True if the member votes and counts towards the quorum.
    pub voter: bool,
    /// The member's target role.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(schema_with = WantedRole::schema, required = true))]
    pub wanted: WantedRole,
    /// The member's region label. Empty if it has none.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub region: String,
    /// The version of the member's binary. Empty until the member has connected.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub version: String,
    /// The highest cluster version that the member supports. 0 until the member has connected.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub level: u8,
    /// The member's replication lag in log entries. Null unless the responding node is the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub lag: Option<u64>,
    /// The time since the member last responded to the leader, in ms. Null unless the responding
    /// node is the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub silence_ms: Option<u64>,
}

/// A request to create a join token. All fields are optional.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "uses": 1, "ttl": 3_600_000 }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct JoinTokenRequest {
    /// The number of nodes that can join with the token, 1 to 1000. The default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u32>, minimum = 1, maximum = 1000, default = 1))]
    pub uses: Option<u32>,
    /// The token's time to live in ms, 1 s to 10 years. The default is 1 h.
    #[serde(rename = "ttl", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1000, maximum = 315360000000_u64, default = 3600000))]
    pub ttl_ms: Option<u64>,
    /// The id of an existing member that the new node replaces after it has caught up with the log.
    /// Requires `uses` to be 1. If this field is absent and a failed member has the same address as
    /// the new node, that member is replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64))]
    pub replaces: Option<u64>,
    /// If true, a joining node is rejected if an existing member has its address. Cannot be
    /// combined with `replaces`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>, default = false))]
    pub no_replace: bool,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A token that lets new nodes join the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = JoinTokenResponse))]
#[serde(rename_all = "camelCase")]
pub struct JoinToken {
    /// The token (`evj1_…` or `evj2_…`), for `evermind serve --join-token-file`.
    pub token: String,
    /// The token's expiry time, in UTC.
    pub expires_at: String,
    /// The id reserved for the new node, needed for its TLS certificate. Absent if the token has
    /// several uses, or if the cluster version is too low for reservations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
}

/// A request to change a member's role. The change completes asynchronously.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "role": "voter", "replaces": 2 }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MemberRequest {
    /// The member's target role.
    #[cfg_attr(feature = "openapi", schema(schema_with = WantedRole::schema))]
    pub role: WantedRole,
    /// The node that this member replaces. That node is removed in the same membership change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64))]
    pub replaces: Option<u64>,
    /// If true, a request to remove or demote a voter is accepted even if too few other voters are
    /// up to form a quorum. The voter keeps its vote until enough of the others are up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>, default = false))]
    pub force: bool,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A request to transfer leadership.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "node": 2 }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LeaderRequest {
    /// The node id of the new leader. The default is the voter with the longest log.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64))]
    pub node: Option<u64>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// The response to a successful liveness check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Liveness {
    /// Always true.
    pub alive: bool,
}

/// The response to a successful readiness check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Readiness {
    /// Always true.
    pub ready: bool,
}
