//! Cluster status, membership and health.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::string_enum::string_enum;

/// The name of the header in which a response has its [`ClusterIdentity`], and a request the id of
/// the cluster that it is meant for.
pub const CLUSTER_HEADER: &str = "evermind-cluster";

/// The name of the response header that lists the ids of the clusters that the responding cluster
/// has succeeded, separated by commas. It has at most 16 ids, and is absent if there are none.
pub const ANCESTORS_HEADER: &str = "evermind-ancestors";

/// The id and the first fencing token of a cluster. As text it is `ID/FIRST`, for example
/// `3fa1b2c4/1886000000000000`. `ID` alone is parsed with a first token of 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// The first 32 bits of the cluster's random id, written as 8 hexadecimal digits.
    pub id: u32,
    /// The fencing token with which the cluster began. It is higher in a cluster that was
    /// bootstrapped or restored later. 0 if the cluster has not recorded it.
    pub first_token: u64,
}

impl fmt::Display for ClusterIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}/{}", self.id, self.first_token)
    }
}

impl FromStr for ClusterIdentity {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected ID or ID/TOKEN, where ID has 8 hexadecimal digits";
        let (id, first_token) = text.split_once('/').unwrap_or((text, "0"));
        if id.len() != 8 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(EXPECTED);
        }
        Ok(Self {
            id: u32::from_str_radix(id, 16).map_err(|_| EXPECTED)?,
            first_token: first_token.parse().map_err(|_| EXPECTED)?,
        })
    }
}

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

string_enum! {
    /// The health of the member, or its problem.
    MemberState {
        /// The member is ready, responds to the leader, and has every entry that is older than 5 s.
        Healthy = "healthy",
        /// The member has not responded to the leader for 3 s, or did not answer a probe.
        Unreachable = "unreachable",
        /// A write or a read on the member's disk has been pending for 3 s.
        DiskStalled = "disk_stalled",
        /// The member has no leader, or its leader commits nothing.
        NoLeader = "no_leader",
        /// The member is behind the leader's log.
        Lagging = "lagging",
        /// The member has not caught up since its start.
        Starting = "starting",
        /// The member has a leader, but its writes do not commit within 5 s.
        WritesStalled = "writes_stalled",
        /// The responding node is neither the leader nor this member, and did not probe it.
        Unknown = "unknown",
    }
}

impl MemberState {
    /// Returns `true` if the member is known not to be healthy.
    pub fn is_unhealthy(&self) -> bool {
        !matches!(self, Self::Healthy | Self::Unknown)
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
    /// The ids of up to 16 clusters that this cluster has succeeded. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<String>,
    /// The tenant (lock namespace) of the request's API key. Absent for the admin token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String, required = false))]
    pub identity: Option<String>,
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
    /// The names that are admitted, but whose nodes have not joined yet.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub pending_names: Vec<PendingName>,
    /// The sets of voters, as node ids. A commit needs a majority of each set. There are two sets
    /// during joint consensus, and one at all other times.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub voter_sets: Vec<Vec<u64>>,
    /// The index of the last log entry that the node has applied.
    pub applied_index: u64,
    /// The cluster-wide prefix that is displayed before lock keys.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub global_prefix: String,
    /// The cluster version, which determines the features that are enabled. The operator raises it
    /// after upgrading all nodes.
    pub cluster_version: u8,
    /// True during a membership change (joint consensus). Majorities of both the old and the new
    /// voters are then required.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub joint: bool,
    /// The node's `--election-timeout`, in ms.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub election_timeout_ms: u64,
    /// The remaining time in ms for which the cluster grants no locks, because it was just restored
    /// from a backup or replaces a lost cluster. 0 at all other times.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub hold_off_ms: u64,
    /// The cluster's date, by which licences and API keys expire, in ms since 1970. It advances only
    /// with log entries, so it lags in an idle cluster.
    #[serde(default)]
    pub date_ms: u64,
    /// True if a write or a read in the node's data directory has been pending for 3 s or longer,
    /// or if the node lacks the space to help a peer. Such a node does not count as stable.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub disk_stalled: bool,
    /// The median time in ms of the node's last five disk syncs.
    #[serde(default)]
    pub disk_sync_ms: u64,
    /// The free space on the node's disk, in bytes. Null if it is unknown.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub disk_free_bytes: Option<u64>,
    /// The median time in ms by which the node's timers were late in the last 13 s. It grows if the
    /// node gets too little CPU time.
    #[serde(default)]
    pub scheduling_delay_ms: u64,
    /// Set with `commit=true`: true if a write through this node was committed within 2.5 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = bool, required = false))]
    pub committed: Option<bool>,
    /// True if there is a leader, and every member is healthy and has its target role. Null if
    /// another node is the leader, unless `probe=true` finds a member that is not healthy.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub healthy: Option<bool>,
    /// The number of additional voters that can fail before quorum is lost; 0 during a membership
    /// change. Null unless this node is the leader, or the request has `probe=true`.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub failure_tolerance: Option<u64>,
    /// The scheduled backups, as the responding node knows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = BackupStatus, required = false))]
    pub backups: Option<BackupStatus>,
    /// The number of trust rules whose signing keys the node could not fetch at its last attempt.
    #[serde(default)]
    pub failing_trust_rules: u64,
    /// Up to 16 issuers of those rules. Absent if there are none, or without the admin token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_issuers: Vec<String>,
    /// The time in ms since the node last refused a Lua script of a Redis client. Absent if it has
    /// refused none since its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64, required = false))]
    pub refused_script_age_ms: Option<u64>,
}

impl ClusterInfo {
    /// Returns the [label](MemberInfo::label) of the node `id`, which need not be a member.
    pub fn label_of(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.id == id);
        member.map_or_else(|| format!("node {id}"), MemberInfo::label)
    }
}

/// An admitted name. The first empty node with this name joins the cluster by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PendingName {
    /// The node's name: a DNS name or an IP address.
    pub name: String,
    /// The role that the node gets when it joins.
    #[cfg_attr(feature = "openapi", schema(schema_with = WantedRole::schema))]
    pub wanted: WantedRole,
}

/// The state of a node's scheduled backups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// The interval between backups in ms. 0 if this node has no backup directory.
    pub interval_ms: u64,
    /// The age in ms of the newest scheduled backup that this node has saved or found. Null if
    /// there is none. Another node may report a newer backup.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub age_ms: Option<u64>,
    /// True if this node's last backup, or its last scan of the backup directory, failed.
    pub failing: bool,
}

/// A member of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Member))]
#[serde(rename_all = "camelCase")]
pub struct MemberInfo {
    /// The member's node id.
    pub id: u64,
    /// The member's name: a DNS name or an IP address. A node and its replacement have the same
    /// name. Empty if the member has none.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub name: String,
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
    pub max_cluster_version: u8,
    /// The member's replication lag in log entries. Null unless the responding node is the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub lag: Option<u64>,
    /// The age in ms of the oldest entry that the member lacks. Null unless the responding node is
    /// the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub lag_ms: Option<u64>,
    /// The 95th percentile of the round-trip times of the last 128 heartbeats, in ms. Null unless
    /// the responding node is the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub round_trip_ms: Option<u64>,
    /// The health of the member.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(schema_with = MemberState::schema, required = true))]
    pub state: MemberState,
    /// The time since the member last responded to the leader, in ms. Null unless the responding
    /// node is the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub silence_ms: Option<u64>,
    /// The time in ms until the member has been healthy for 10 s without a break, or 0 once it has.
    /// Null if the member is not healthy, or unless the responding node is the leader.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub stable_in_ms: Option<u64>,
    /// True if the responding node has seen the member fail or restart twice in 5 minutes. Only the
    /// leader sees all members.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub flapping: bool,
    /// Set with `probe=true`: true if the member answered a probe of the responding node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = bool))]
    pub reachable: Option<bool>,
}

impl MemberInfo {
    /// Returns the member's name and id for a message: `a.example (node 3)`, or `node 3` if the
    /// member has no name.
    pub fn label(&self) -> String {
        match self.name.as_str() {
            "" => format!("node {}", self.id),
            name => format!("{name} (node {})", self.id),
        }
    }
}

/// The maximum size of a backup that a bootstrap request uploads: 1 GiB.
pub const BOOTSTRAP_BACKUP_BYTES_MAX: usize = 1 << 30;

/// The response to a bootstrap request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = BootstrapResponse))]
#[serde(rename_all = "camelCase")]
pub struct Bootstrapped {
    /// The first 8 hexadecimal digits of the cluster's random id.
    pub cluster_id: String,
}

/// A request to add the first API key of a cluster.
// No `Debug`, to keep the key out of logs.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "apiKey": "evk_a-long-random-api-key" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FirstKeyRequest {
    /// The secret API key, which the caller has generated: 16 to 256 visible ASCII characters.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 16, max_length = 256, pattern = "^[!-~]+$"))]
    pub api_key: String,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A request to admit a name, or to remove it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "role": "voter" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NameRequest {
    /// The role that the node gets when it joins, or `leaving` to remove the name.
    #[cfg_attr(feature = "openapi", schema(schema_with = WantedRole::schema))]
    pub role: WantedRole,
    /// If true, a request to remove a voter is accepted even if too few other voters are up to form
    /// a quorum. The voter keeps its vote until enough of the others are up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub force: bool,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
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
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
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
