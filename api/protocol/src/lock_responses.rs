//! Responses to lock operations and lock reads.

use serde::{Deserialize, Serialize};

use crate::freezes::Freeze;
use crate::lock_admin::LockQueue;
use crate::lock_mode::LockMode;
use crate::metadata::Metadata;
use crate::stages::StageInfo;

/// The parameters of an acquire, with defaults filled in. Absent from `invalid_request` errors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = AcquireConfig, bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct GrantConfig<K = String, Keys = Vec<String>, U = String, O = String> {
    /// The lock key. For a multi-key lock, the first key in byte order. For a pool, the granted
    /// member, or the first member if none was granted.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub key: K,
    /// Set for a multi-key lock: all its keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub keys: Option<Keys>,
    /// Set for a pool: all its members, in byte order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub any_of: Option<Keys>,
    /// The lease duration in ms. Absent if the lock is tied to a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64, minimum = 1, maximum = 31622400000_u64))]
    pub lease: Option<u64>,
    /// True if the request had `noExpiry`. `lease` is then 31622400000 (366 days), a lower bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_expiry: bool,
    /// The number of retries. The maximum wait is `retryAttempts` x `retryDelay` ms, plus jitter.
    #[cfg_attr(feature = "openapi", schema(value_type = u64, maximum = 1000))]
    pub retry_attempts: u32,
    /// The delay before each retry, in ms.
    #[cfg_attr(feature = "openapi", schema(maximum = 60000))]
    pub retry_delay: u64,
    /// The maximum random addition to each retry delay, in ms.
    #[cfg_attr(feature = "openapi", schema(maximum = 60000))]
    pub retry_jitter: u64,
    /// The holder's secret id, required to extend or release the lock.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[!-~]+$"))]
    pub uuid: U,
    /// True if the request required FIFO order.
    pub fifo: bool,
    /// The owner label that other clients see. Set only if the request had `owner`. If the
    /// request's uuid already held the lock or waited for it, this is the label from the first
    /// request with that uuid.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<O>,
    /// The lock mode or the number of semaphore permits that was requested.
    #[serde(flatten)]
    pub mode: LockMode,
    /// The maximum hold time in ms, if the request had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub max_hold: Option<u64>,
    /// The lock delay in ms, if the request had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub lock_delay: Option<u64>,
}

/// The response to a successful acquire.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = AcquireResponse, bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct Grant<C = GrantConfig> {
    /// Always true.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::always_true))]
    pub acquired: bool,
    /// The attempts charged to the licence's quota: 1 for the request, plus 1 for each retry
    /// interval that the request waited. A multi-key lock is charged for each key.
    #[cfg_attr(feature = "openapi", schema(value_type = u64, maximum = 64064))]
    pub lock_acquisition_attempts: u32,
    /// The parameters of the request, with defaults filled in.
    #[cfg_attr(feature = "openapi", schema(value_type = GrantConfig))]
    pub config: C,
    /// Always null.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::always_null))]
    pub message: (),
    /// The fencing token: below 2^53, and higher than every earlier token in the cluster. The
    /// protected resource must reject tokens lower than the highest it has seen.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::fencing_token))]
    pub fencing_token: u64,
    /// The remaining lease in ms, at the time when the cluster applied the request.
    #[serde(rename = "expiresIn")]
    #[cfg_attr(feature = "openapi", schema(maximum = 31622400000_u64))]
    pub expires_in_ms: u64,
    /// True if the lease never expires. `expiresIn` is then 31622400000 (366 days), a lower bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_expiry: bool,
    /// The time that the request waited in the queue, in ms. 0 if the request's uuid already held
    /// the lock. The time can exceed the request's maximum wait, if the lock became free before
    /// that deadline but was only granted after it.
    #[serde(rename = "waited")]
    pub waited_ms: u64,
    /// Set if the request had `mode`: the lowest fencing token that the protected resource should
    /// now accept. For an exclusive lock, it is this grant's token. For a shared lock, it is the
    /// first token issued since the lock became shared, so that all shared holders are accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub fence_from: Option<u64>,
    /// Set for an adoption, from cluster version 6 on: the number for the stage that the caller starts
    /// before it works.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub next_stage: Option<u64>,
}

/// The response to a successful extend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ExtendResponse, bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct Extended<Keys = Vec<String>> {
    /// Always true.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::always_true))]
    pub extended: bool,
    /// Set for a multi-key lock: all its keys, even if the request named only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub keys: Option<Keys>,
    /// Always null.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::always_null))]
    pub message: (),
    /// The remaining lease in ms, at the time when the cluster applied the request. After the start or
    /// the renewal of a stage it is the stage's. It is 0 if the end of a stage has released the grant.
    #[serde(rename = "expiresIn")]
    #[cfg_attr(feature = "openapi", schema(maximum = 31622400000_u64))]
    pub expires_in_ms: u64,
    /// True if the lease never expires. `expiresIn` is then 31622400000 (366 days), a lower bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_expiry: bool,
    /// The grant's fencing token, which an extend does not change.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::fencing_token))]
    pub fencing_token: u64,
    /// Set for a shared lock or a semaphore: the number of requests waiting for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub waiting: Option<u64>,
}

/// The response to a release that freed the lock or cancelled a wait.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ReleaseResponse, bound = ""))]
pub struct Released<Keys = Vec<String>> {
    /// Always true.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::always_true))]
    pub released: bool,
    /// True if the uuid was still waiting. Its wait has ended, and no lock was released.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
    /// The released keys: all keys of a multi-key lock, even if the request named only one, or the
    /// granted member of a pool. The response to a repeated request, and to a cancelled wait, has
    /// only the `keys` of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub keys: Option<Keys>,
    /// Always null.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::always_null))]
    pub message: (),
    /// Set after a release with `after`, or during a stage: the time for which the lock stays closed,
    /// in ms. It is less than `after` if `maxHold` ends first. The lock of a session also ends with
    /// its session.
    #[serde(rename = "closedFor", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64, maximum = 31622400000_u64))]
    pub closed_for_ms: Option<u64>,
    /// Set if another process still works under the grant. The release takes effect when this stage
    /// ends or lapses, which can be earlier or later than `closedFor`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = StageInfo))]
    pub stage: Option<StageInfo>,
}

/// A held lock. If it has several holders, the top-level fields describe the oldest holder.
/// Holders' uuids are secret and are never included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = LockView, bound = ""))]
#[serde(rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools, reason = "the fields of the JSON")]
pub struct LockInfo<S = String, M = Metadata> {
    /// The lock key.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub key: S,
    /// The holder's fencing token.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::fencing_token))]
    pub fencing_token: u64,
    /// The remaining lease in ms, at the latest log entry, which can be about 1 s old.
    #[serde(rename = "expiresIn")]
    #[cfg_attr(feature = "openapi", schema(maximum = 31622400000_u64))]
    pub expires_in_ms: u64,
    /// True if the lease never expires. `expiresIn` is then 31622400000 (366 days), a lower bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_expiry: bool,
    /// The time from the grant to the latest log entry, in ms. Absent during a lock delay.
    #[serde(rename = "heldFor", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub held_for_ms: Option<u64>,
    /// The id of the API key that acquired the lock, for example `key_7`. Absent during a lock
    /// delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub api_key: Option<String>,
    /// True if the grant was released with a delay (the `after` field of the release), or by force.
    /// It keeps other clients out for another `expiresIn` ms.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
    /// True if the grant was released by force. Its former holder may still be working.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
    /// Set while a stage of the grant lives. A grant without a stage can still be in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = StageInfo))]
    pub stage: Option<StageInfo>,
    /// The number of requests waiting for the lock.
    pub waiting: u64,
    /// True if the holder's request required FIFO order.
    pub fifo: bool,
    /// The holder's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<S>,
    /// The holder's metadata, if it sent any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub metadata: Option<M>,
    /// The mode of a shared lock, or the total number of permits held on a semaphore.
    #[serde(flatten)]
    pub mode: LockMode,
    /// Set for a multi-key lock: its keys, except those outside the prefix of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub keys: Option<Vec<S>>,
    /// Set if the lock was granted from a pool: the pool's members, except those outside the prefix
    /// of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub any_of: Option<Vec<S>>,
    /// Set for a shared lock or a semaphore: its 100 oldest holders.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<SharedHolder>))]
    pub holders: Vec<SharedHolder<S, M>>,
    /// Set for a shared lock or a semaphore: the total number of holders.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub holder_count: Option<u64>,
    /// Set for a shared lock: the lowest fencing token that the protected resource should accept.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub fence_from: Option<u64>,
    /// Set if the lease has expired: the remaining `lockDelay` in ms.
    #[serde(rename = "delay", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub delay_ms: Option<u64>,
    /// Set in the read of one lock if its key is frozen: the freeze that ends last. Absent from a
    /// list of locks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Freeze))]
    pub freeze: Option<Freeze>,
}

/// One holder of a shared lock or a semaphore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct SharedHolder<S = String, M = Metadata> {
    /// The holder's fencing token.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::fencing_token))]
    pub fencing_token: u64,
    /// The remaining lease in ms, at the latest log entry, which can be about 1 s old.
    #[serde(rename = "expiresIn")]
    #[cfg_attr(feature = "openapi", schema(maximum = 31622400000_u64))]
    pub expires_in_ms: u64,
    /// The time from the grant to the latest log entry, in ms. Absent during a lock delay.
    #[serde(rename = "heldFor", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub held_for_ms: Option<u64>,
    /// The id of the API key that acquired the lock, for example `key_7`. Absent during a lock
    /// delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub api_key: Option<String>,
    /// True if the grant was released with a delay (the `after` field of the release), or by force.
    /// It keeps other clients out for another `expiresIn` ms.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
    /// True if the grant was released by force. Its former holder may still be working.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
    /// Set while a stage of the grant lives. A grant without a stage can still be in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = StageInfo))]
    pub stage: Option<StageInfo>,
    /// Set for a semaphore: the number of permits held.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u32))]
    pub permits: Option<u32>,
    /// The holder's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<S>,
    /// The holder's metadata, if it sent any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub metadata: Option<M>,
}

/// One page of held locks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
pub struct LocksPage<S = String, M = Metadata> {
    /// The locks, sorted by key.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<LockInfo>))]
    pub locks: Vec<LockInfo<S, M>>,
    /// With `waiters=true`, the queues of this page's keys, sorted by key. A key with waiters but no
    /// holder, such as a frozen key, is listed only here. Absent if there are none.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<LockQueue>))]
    pub queues: Vec<LockQueue<S, M>>,
    /// The `cursor` parameter for the next page. Null on the last page. With `search` or `closed`,
    /// a page can be short or empty before the last page.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub cursor: Option<String>,
}
