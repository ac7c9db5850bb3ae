//! Responses about the cluster, its members and its audit log.

use serde::Deserialize;

/// The cluster as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterInfo {
    /// The id of the node that responded.
    pub id: u64,
    /// The first 8 hexadecimal digits of the cluster's random id. Empty for version 0.1.0.
    #[serde(default)]
    pub cluster_id: String,
    /// `leader`, `follower`, `learner` or `candidate`.
    pub role: String,
    /// The id of the leader, if the node knows one.
    pub leader: Option<u64>,
    /// The current Raft term.
    pub term: u64,
    /// All members of the cluster.
    pub members: Vec<MemberInfo>,
    /// The index of the last log entry that the node has applied.
    pub applied_index: u64,
    /// What the log may contain. Raised by the operator after an upgrade.
    #[serde(default)]
    pub level: u8,
    /// Whether the voters are changing. Until that is done, a majority of the old ones and one of the new ones are
    /// needed.
    #[serde(default)]
    pub joint: bool,
    /// After a restore from a backup, how long no new lock is granted, in ms.
    #[serde(default)]
    pub hold_off_ms: u64,
    /// True if a write to the node's data directory has been pending for 3 s or longer.
    #[serde(default)]
    pub disk_stalled: bool,
    /// The timing profile of the node: `lan` or `wan`. Empty for version 0.1.0.
    #[serde(default)]
    pub timing: String,
}

/// A member of the cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberInfo {
    /// The highest level that its program knows; 0 if that is unknown.
    #[serde(default)]
    pub level: u8,
    /// The number given by `--node-id`.
    pub id: u64,
    /// The address for clients, `http://host:port`. Empty until the member has announced it.
    pub http: String,
    /// The address for other nodes, `host:port`.
    pub peer: String,
    /// Whether the member votes. Learners do not.
    pub voter: bool,
    /// What the operator wants it to be: `voter`, `learner` or `leaving`. Empty on old nodes.
    #[serde(default)]
    pub wanted: String,
    /// The label of its place; may be empty.
    #[serde(default)]
    pub region: String,
    /// The version of its program; empty until it was met.
    #[serde(default)]
    pub version: String,
    /// How many log entries it lacks. Only the leader knows.
    #[serde(default)]
    pub lag: Option<u64>,
    /// The time since it last answered the leader, in ms. Only the leader knows.
    #[serde(default)]
    pub silence_ms: Option<u64>,
}

/// A token with which nodes can join the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinToken {
    /// The token, `evj1_…` or `evj2_…`.
    pub token: String,
    /// When it expires, in UTC.
    pub expires_at: String,
    /// The id that the node will have, for its certificate. `None` if several nodes may join with the token.
    #[serde(default)]
    pub node: Option<u64>,
}

/// A part of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct AuditPage {
    /// In the order in which they happened.
    pub events: Vec<AuditEvent>,
}

/// An administrative change.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AuditEvent {
    /// Counts up from 1.
    pub id: u64,
    /// When it began, in UTC.
    pub time: String,
    /// The name of an admin token, or the id of a licence.
    pub by: String,
    /// The IP address of the client, or of a proxy.
    pub address: String,
    /// The `X-Request-Id` of the response.
    pub request_id: String,
    /// What was changed, for example `update-licence`.
    pub action: String,
    /// What it was about, and the new values.
    pub details: String,
    /// `done`, or the code of a failure. `None` if it is not known, or not yet.
    pub outcome: Option<String>,
}
