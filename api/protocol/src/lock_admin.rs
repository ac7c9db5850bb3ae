//! Lock administration: waiters, deadlocks, forced releases and the limits of semaphores.

use serde::{Deserialize, Serialize};

use crate::freezes::Freeze;
use crate::lock_mode::LockMode;
use crate::metadata::Metadata;

/// A request waiting for a lock. The waiter's uuid is secret and is never included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Waiter, bound = ""))]
pub struct WaiterInfo<S = String, M = Metadata> {
    /// The waiter's sequence number, needed to evict or admit it. Tickets are unique in the cluster and
    /// increase in queue order.
    pub ticket: u64,
    /// The time spent in the queue, in ms, up to the latest log entry, which can be about 1 s old.
    #[serde(rename = "waited")]
    pub waited_ms: u64,
    /// True if the request requires FIFO order.
    pub fifo: bool,
    /// True if the client is connected. A disconnected waiter is skipped, and is soon removed from
    /// the queue.
    pub connected: bool,
    /// True for a multi-key request while any of its keys is frozen. It keeps its ticket, but later
    /// requests can get its other keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspended: bool,
    /// The waiter's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<S>,
    /// The waiter's metadata, if it sent any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub metadata: Option<M>,
    /// The lock mode or the number of semaphore permits that was requested.
    #[serde(flatten)]
    pub mode: LockMode,
    /// Set for a multi-key request: its keys, except those outside the prefix of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub keys: Option<Vec<S>>,
    /// Set for a request for a pool: its members, except those outside the prefix of the API key.
    #[serde(rename = "anyOf", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub any_of: Option<Vec<S>>,
}

/// One page of the requests waiting for a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
pub struct WaitersPage<S = String, M = Metadata> {
    /// The waiters, in queue order.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<WaiterInfo>))]
    pub waiters: Vec<WaiterInfo<S, M>>,
    /// The `cursor` parameter for the next page. Null on the last page.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub cursor: Option<String>,
}

/// The queue of one lock, in a page of locks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
pub struct LockQueue<S = String, M = Metadata> {
    /// The lock key.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub key: S,
    /// The number of waiters whose client is connected.
    pub waiting: u64,
    /// The first 100 waiters, in queue order.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<WaiterInfo>))]
    pub waiters: Vec<WaiterInfo<S, M>>,
}

/// A grant (with `fencingToken`) or a waiting request (with `ticket`) in the wait-for graph.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct WaitParty {
    /// Set for a grant: its fencing token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub fencing_token: Option<u64>,
    /// Set for a grant: the time since the grant, in ms.
    #[serde(rename = "heldFor", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub held_for_ms: Option<u64>,
    /// Set for a waiting request: its sequence number, needed to evict or admit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub ticket: Option<u64>,
    /// Set for a waiting request: the time spent in the queue so far, in ms.
    #[serde(rename = "waited", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub waited_ms: Option<u64>,
    /// The public name of the session, for example `ses_7`. Absent for a lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub session: Option<String>,
    /// The owner label, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<String>,
    /// The lock mode or the number of semaphore permits.
    #[serde(flatten)]
    pub mode: LockMode,
    /// True for a grant that was released with `after` or by force, and still blocks its lock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
    /// True for a grant that was released by force.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
}

/// An edge of the wait-for graph: `waiter` waits for the lock `key`, and `blocker` is in its way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WaitEdge {
    /// The lock key.
    pub key: String,
    /// The number of edges that lead to this edge from the start of its chain or cycle.
    pub depth: u64,
    /// The waiting request. Absent at depth 0 of a chain.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = WaitParty))]
    pub waiter: Option<WaitParty>,
    /// A holder of the lock, or an earlier waiter that cannot be overtaken.
    pub blocker: WaitParty,
}

/// Sessions that wait for each other, so that none of their waits can be granted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Deadlock {
    /// The tenant (lock namespace) of the locks. Set only for the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub identity: Option<String>,
    /// One cycle of the deadlock, starting with its newest wait. Each edge's `blocker` has the
    /// session or the ticket of the next edge's `waiter`, and the last edge leads to the first.
    pub cycle: Vec<WaitEdge>,
}

/// A waiting request that a freeze blocks, while its session holds another lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FrozenWait {
    /// The first frozen key of the request.
    pub key: String,
    /// The waiting request. It has the `session` of a holder in the chain.
    pub waiter: WaitParty,
    /// The freeze of `key` that ends last.
    pub freeze: Freeze,
}

/// The holders and waiters that block a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Blockers {
    /// A tree in depth-first order. Depth 0 has the lock's holders, or the multi-key request for
    /// which the lock is reserved. The children of an edge are the waits of its `blocker`, unless
    /// they appear earlier in the chain. Empty for a free lock.
    pub chain: Vec<WaitEdge>,
    /// The first 10 requests with which holders in `chain` wait for a freeze. Such a holder cannot
    /// finish until its request is admitted, or the freeze ends. Absent if there are none.
    #[serde(rename = "frozenWaits", default, skip_serializing_if = "Vec::is_empty")]
    pub frozen_waits: Vec<FrozenWait>,
    /// True if edges were left out of `chain`, which has at most 100 edges, and at most 10 holders
    /// of one lock. Holders that wait come first.
    pub truncated: bool,
    /// True if a request for this lock is part of a deadlock.
    pub deadlocked: bool,
    /// The deadlock that the lock's waiters are part of or, if `deadlocked` is false, wait behind.
    /// Absent if there is none, or if its cycle has more than 500 edges.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Deadlock))]
    pub deadlock: Option<Deadlock>,
    /// Set if the key is frozen: the freeze that ends last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Freeze))]
    pub freeze: Option<Freeze>,
    /// False if the search reached its bound, and may have missed a deadlock.
    pub complete: bool,
}

/// One page of deadlocks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeadlocksPage {
    /// The deadlocks, with at most 500 edges for each tenant. Can be empty before the last page.
    pub deadlocks: Vec<Deadlock>,
    /// The number of deadlocks that were found for this page, including those that did not fit.
    pub count: u64,
    /// False if a search reached its bound, and may have missed a deadlock.
    pub complete: bool,
    /// The `cursor` parameter for the next page. Null on the last page, and for a single tenant.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub cursor: Option<String>,
}

/// The response to a successful force-release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ForceReleaseResponse))]
#[serde(rename_all = "camelCase")]
pub struct ForceReleased {
    /// Always true.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::always_true))]
    pub released: bool,
    /// The fencing token of the released grant.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::fencing_token))]
    pub fencing_token: u64,
    /// The former holder's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<String>,
    /// The time for which the grant's keys or permits stay closed to other clients, in ms. It is 0 if
    /// they are open.
    #[serde(rename = "closedFor")]
    pub closed_for_ms: u64,
}

/// The response to the forced close of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ForceCloseResponse))]
pub struct ForceClosed {
    /// The time for which the session's locks stay held, in ms. A lock's `lockDelay` follows it. It is 0
    /// if they are free.
    #[serde(rename = "closedFor")]
    pub closed_for_ms: u64,
}

/// A request to change the limit of a semaphore.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "limit": 8 }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LimitRequest {
    /// The new total number of permits, 1 to 1000000.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 1000000))]
    pub limit: u32,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A semaphore after its limit was changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = LimitResponse))]
#[serde(rename_all = "camelCase")]
pub struct SemaphoreLimit {
    /// The semaphore's key.
    pub key: String,
    /// The new total number of permits.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 1000000))]
    pub limit: u32,
    /// The number of permits held when the limit changed. If it exceeds the new limit, no permits
    /// are granted until enough are released.
    pub permits_in_use: u64,
}
