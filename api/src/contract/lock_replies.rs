//! The bodies of successful responses about locks and the cluster.

use axum::body::Body;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use evermind_lock::claim::Share;
use evermind_lock::command::KeySet;
use evermind_lock::names::{Holder, Key, Owner};
use evermind_lock::view::{GrantView, LockView, LocksPage};
use evermind_raft::api::{ClusterStatus, Role, WantedRole};
use http::header::CONTENT_TYPE;
use http::{HeaderName, HeaderValue, Response};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::description::{metadata, owner};
use super::schema::{always_null, always_true, fencing_token, role, timing, wanted_role};
use super::share::ShareReply;

/// The index of the log entry that decided a response.
pub(crate) const LOG_INDEX: HeaderName = HeaderName::from_static("evermind-log-index");

/// The request as the server understood it, with its defaults. Absent from `invalid_request`.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = AcquireConfig)]
pub(crate) struct Config {
    /// The name of the lock.
    #[schema(value_type = String, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$")]
    pub(crate) key: Key,
    /// The names of all locks, if the request has several. `key` is the first of them, in the order of the bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>, required = false)]
    pub(crate) keys: Option<KeySet>,
    /// The duration of the lease, in ms. Missing with a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false, minimum = 1, maximum = 86400000)]
    pub(crate) lease: Option<u64>,
    /// The number of retries that the waiting window stands for; 0 does not wait.
    #[schema(value_type = u64, maximum = 1000)]
    pub(crate) retry_attempts: u32,
    /// The delay before each retry, in ms.
    #[schema(maximum = 60000)]
    pub(crate) retry_delay: u64,
    /// The largest random addition to each delay, in ms.
    #[schema(maximum = 60000)]
    pub(crate) retry_jitter: u64,
    /// The name of this acquisition. Extend and release need it.
    #[schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[!-~]+$")]
    pub(crate) uuid: Holder,
    /// Whether the request relies on first come, first served.
    pub(crate) fifo: bool,
    /// As in the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    pub(crate) owner: Option<Owner>,
    #[serde(flatten)]
    pub(crate) share: ShareReply,
    /// As in the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    pub(crate) max_hold: Option<u64>,
    /// As in the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    pub(crate) lock_delay: Option<u64>,
}

/// A granted lock.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = AcquireResponse)]
pub(crate) struct AcquiredReply<'a> {
    #[schema(schema_with = always_true)]
    pub(crate) acquired: bool,
    /// The attempts charged to the licence: those that polling would have made, 1 if the lock was free. Of
    /// several locks, for each.
    #[schema(value_type = u64, maximum = 64064)]
    pub(crate) lock_acquisition_attempts: u32,
    #[schema(value_type = Config)]
    pub(crate) config: &'a Config,
    #[schema(schema_with = always_null)]
    pub(crate) message: (),
    #[schema(schema_with = fencing_token)]
    pub(crate) fencing_token: u64,
    /// The rest of the lease, in ms, at the log entry that decided this response.
    #[schema(maximum = 86400000)]
    pub(crate) expires_in: u64,
    /// The time from this request's first log entry to the grant, in ms of cluster time; 0 if the uuid already
    /// held the lock.
    pub(crate) waited: u64,
    /// Only with `mode`: the number that a resource compares instead of the highest fencing token that it has seen,
    /// as other holders may have higher ones. That of the first in an unbroken row of shared holders. Of an exclusive lock, its token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    pub(crate) fence_from: Option<u64>,
}

/// An extended lease.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ExtendResponse)]
pub(crate) struct ExtendedReply {
    #[schema(schema_with = always_true)]
    pub(crate) extended: bool,
    /// As in the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>, required = false)]
    pub(crate) keys: Option<KeySet>,
    #[schema(schema_with = always_null)]
    pub(crate) message: (),
    /// The rest of the lease, in ms, at the log entry that decided this response.
    #[schema(maximum = 86400000)]
    pub(crate) expires_in: u64,
    #[schema(schema_with = fencing_token)]
    pub(crate) fencing_token: u64,
    /// Only of a shared lock or a semaphore: the number of requests that wait for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    pub(crate) waiting: Option<u64>,
}

/// A released lock, or an ended wait.
#[derive(Serialize, ToSchema)]
#[schema(as = ReleaseResponse)]
pub(crate) struct ReleasedReply {
    #[schema(schema_with = always_true)]
    pub(crate) released: bool,
    /// As in the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>, required = false)]
    pub(crate) keys: Option<KeySet>,
    #[schema(schema_with = always_null)]
    pub(crate) message: (),
}

/// One holder of a shared lock or a semaphore.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = SharedHolder)]
pub(crate) struct HolderReply<'a> {
    #[schema(schema_with = fencing_token)]
    fencing_token: u64,
    /// The rest of the lease, in ms.
    #[schema(maximum = 86400000)]
    expires_in: u64,
    /// Of a semaphore: the permits that it holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u32, required = false)]
    permits: Option<u32>,
    /// Who it is. Absent if the client did not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    owner: Option<&'a str>,
    /// What else the client shows. Absent if there is nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = std::collections::HashMap<String, serde_json::Value>, required = false)]
    metadata: Option<&'a RawValue>,
}

impl<'a> From<&'a GrantView> for HolderReply<'a> {
    fn from(grant: &'a GrantView) -> Self {
        Self {
            fencing_token: grant.fencing_token,
            expires_in: grant.expires_in_ms,
            permits: grant.share.limit().map(|_| grant.share.permits()),
            owner: owner(&grant.description),
            metadata: metadata(&grant.description),
        }
    }
}

/// A held lock. Never shows the holder's uuid, which is the right to release it. Of several holders, the oldest comes first.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = LockView)]
pub(crate) struct LockReply<'a> {
    /// The name of the lock.
    #[schema(
        min_length = 1,
        max_length = 512,
        pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"
    )]
    key: &'a str,
    #[schema(schema_with = fencing_token)]
    fencing_token: u64,
    /// The rest of the lease, in ms.
    #[schema(maximum = 86400000)]
    expires_in: u64,
    /// The number of requests that wait for the lock.
    waiting: u64,
    /// Whether the holder relied on first come, first served.
    fifo: bool,
    /// Who holds it. Absent if the client did not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    owner: Option<&'a str>,
    /// What else the client shows. Absent if there is nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = std::collections::HashMap<String, serde_json::Value>, required = false)]
    metadata: Option<&'a RawValue>,
    /// Only of a shared lock or a semaphore. `permits`: all that are held.
    #[serde(flatten)]
    share: ShareReply,
    /// All locks that the holder has together with this one. Absent if it is the only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>, required = false)]
    keys: Option<&'a KeySet>,
    /// Only of a shared lock or a semaphore: the oldest 100 holders.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    holders: Vec<HolderReply<'a>>,
    /// Only of a shared lock or a semaphore: the number of all holders.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    holder_count: Option<u64>,
    /// Only of a shared lock: the `fenceFrom` of all its holders.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    fence_from: Option<u64>,
    /// Only if the lease has expired: the rest of its `lockDelay`, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    delay: Option<u64>,
}

impl<'a> From<&'a LockView> for LockReply<'a> {
    fn from(view: &'a LockView) -> Self {
        let grant = view.oldest();
        let is_shared = grant.share != Share::Exclusive;
        let permits = u32::try_from(view.permits).unwrap_or(u32::MAX);
        let share = ShareReply {
            permits: grant.share.limit().map(|_| permits),
            ..grant.share.into()
        };
        let holders = view.grants.iter().filter(|_| is_shared);
        Self {
            key: view.key.as_str(),
            fencing_token: grant.fencing_token,
            expires_in: grant.expires_in_ms,
            waiting: view.waiting,
            fifo: grant.fifo,
            owner: owner(&grant.description),
            metadata: metadata(&grant.description),
            share,
            keys: grant.keys.as_ref(),
            holders: holders.map(HolderReply::from).collect(),
            holder_count: is_shared.then_some(view.holders),
            fence_from: view.fence_from,
            delay: (view.holders == 0).then_some(grant.expires_in_ms),
        }
    }
}

/// A page of the held locks.
#[derive(Serialize, ToSchema)]
#[schema(as = LocksPage)]
pub(crate) struct LocksReply<'a> {
    /// Ordered by key.
    locks: Vec<LockReply<'a>>,
    /// The parameter `cursor` of the next page; null on the last.
    #[schema(required = true)]
    cursor: Option<String>,
}

impl<'a> LocksReply<'a> {
    pub(crate) fn new(page: &'a LocksPage, cursor: Option<String>) -> Self {
        Self {
            locks: page.locks.iter().map(LockReply::from).collect(),
            cursor,
        }
    }
}

/// The cluster as one node sees it.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ClusterStatus)]
pub(crate) struct ClusterReply<'a> {
    /// The id of this node.
    id: u64,
    /// The first 8 hexadecimal digits of the cluster's random id. A restored or recovered cluster has a new id.
    cluster_id: String,
    #[schema(schema_with = role)]
    role: &'static str,
    /// The id of the leader; null if none is known.
    #[schema(required = true)]
    leader: Option<u64>,
    /// The term of Raft.
    term: u64,
    /// Every node of the cluster.
    members: Vec<MemberReply<'a>>,
    /// The last log entry that this node has applied.
    applied_index: u64,
    /// The first part of each lock's name where people see it.
    global_prefix: &'a str,
    /// What the log may contain. Raised by the operator after an upgrade.
    level: u8,
    /// Whether the voters are changing. Until that is done, a majority of the old ones and one of the new ones are
    /// needed.
    joint: bool,
    #[schema(schema_with = timing)]
    timing: &'static str,
    /// After a restore from a backup, how long no new lock is granted, in ms; otherwise 0.
    hold_off_ms: u64,
    /// True if a write to this node's data directory has been pending for 3 s or longer. The node then is not ready,
    /// and does not lead.
    disk_stalled: bool,
    /// Whether there is a leader, and every member keeps up with it and has its role. Null if another node
    /// leads: ask that one.
    #[schema(required = true)]
    healthy: Option<bool>,
    /// How many more voters can fail before the cluster stops; 0 while the voters change. Null unless this node leads.
    #[schema(required = true)]
    failure_tolerance: Option<u64>,
}

/// A node of the cluster.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Member)]
pub(crate) struct MemberReply<'a> {
    /// Its id.
    id: u64,
    /// Its address for clients, as in `http://host:port`.
    http: &'a str,
    /// Its address for other nodes, as in `host:port`.
    peer: &'a str,
    /// Whether it counts towards a majority.
    voter: bool,
    /// What the operator wants it to be. The leader changes the cluster until it is.
    #[schema(schema_with = wanted_role)]
    wanted: &'static str,
    /// The label of its place; may be empty.
    region: &'a str,
    /// The version of its program; empty until it was met.
    version: &'a str,
    /// The highest level that its program knows; 0 until it was met.
    level: u8,
    /// How many log entries it lacks. Null unless this node leads.
    #[schema(required = true)]
    lag: Option<u64>,
    /// The time since it last answered, in ms. Null unless this node leads.
    #[schema(required = true)]
    silence_ms: Option<u64>,
}

/// A role as the API writes it.
pub(crate) fn role_text(role: WantedRole) -> &'static str {
    match role {
        WantedRole::Voter => "voter",
        WantedRole::Learner => "learner",
        WantedRole::Leaving => "leaving",
    }
}

impl<'a> ClusterReply<'a> {
    pub(crate) fn new(status: &'a ClusterStatus, cluster: [u8; 16]) -> Self {
        let members = status.members.iter().map(|member| MemberReply {
            id: member.id,
            http: &member.http,
            peer: &member.peer,
            voter: member.voter,
            wanted: member.wanted.map_or("voter", role_text),
            region: &member.region,
            version: &member.version,
            level: member.level,
            lag: member.lag,
            silence_ms: member
                .silence
                .map(|silence| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX)),
        });
        Self {
            id: status.id,
            cluster_id: HEXLOWER.encode(&cluster[..4]),
            role: match status.role {
                Role::Leader => "leader",
                Role::Follower => "follower",
                Role::Learner => "learner",
                Role::Candidate => "candidate",
            },
            leader: status.leader,
            term: status.term,
            members: members.collect(),
            applied_index: status.applied_index,
            global_prefix: &status.global_prefix,
            level: status.level,
            joint: status.joint,
            healthy: status.is_healthy(),
            failure_tolerance: status.failure_tolerance(),
            timing: status.timing,
            disk_stalled: status.disk_stalled,
            hold_off_ms: u64::try_from(status.hold_off.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

/// The process accepts requests.
#[derive(Serialize, ToSchema)]
pub(crate) struct Liveness {
    /// True.
    pub(crate) alive: bool,
}

/// The node can serve requests.
#[derive(Serialize, ToSchema)]
pub(crate) struct Readiness {
    /// True.
    pub(crate) ready: bool,
}

pub(crate) fn json_bytes(body: &impl Serialize) -> Bytes {
    // Room for every response to a lock request: growing to it step by step costs several copies.
    let mut text = Vec::with_capacity(512);
    // Only a map with keys that are not strings, or a failing `Serialize`, can err here.
    serde_json::to_writer(&mut text, body).expect("plain structs serialize");
    Bytes::from(text)
}

/// 200 with a JSON body.
pub(crate) fn ok(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// 200 with this body.
pub(crate) fn json(body: &impl Serialize) -> Response<Body> {
    ok(Body::from(json_bytes(body)))
}
