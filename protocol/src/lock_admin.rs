//! Lock administration: listing waiters, force-releasing locks and changing semaphore limits.

use serde::{Deserialize, Serialize};

use crate::metadata::Metadata;
use crate::share::Share;

/// A request waiting for a lock. The waiter's uuid is secret and is never included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Waiter, bound = ""))]
pub struct WaiterInfo<S = String, M = Metadata> {
    /// The waiter's sequence number, needed to evict it. Tickets are unique in the cluster and
    /// increase in queue order.
    pub ticket: u64,
    /// The time spent in the queue so far, in ms.
    #[serde(rename = "waited")]
    pub waited_ms: u64,
    /// True if the request requires FIFO order.
    pub fifo: bool,
    /// True if the client is connected. A disconnected waiter is skipped, and is soon removed from
    /// the queue.
    pub connected: bool,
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
    pub share: Share,
    /// Set for a multi-key request: its keys, except those outside the prefix of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub keys: Option<Vec<S>>,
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
