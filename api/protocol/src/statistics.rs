//! Lock usage statistics, the quota cost of retry settings, and tuning advice.

use serde::{Deserialize, Serialize};

/// Recent cluster-wide usage statistics of the busiest locks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct LockStatistics {
    /// The period covered, in ms: the responding node's uptime, at most 30 min.
    pub since_ms: u64,
    /// The statistics of each lock.
    pub keys: Vec<KeyStatistics>,
}

/// The usage statistics of one lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct KeyStatistics {
    /// The lock key.
    pub key: String,
    /// The number of completed acquires.
    pub acquires: u64,
    /// The number of acquires that were granted.
    pub granted: u32,
    /// The number of acquires that were granted after waiting.
    pub waited: u32,
    /// The number of acquires that timed out while waiting.
    pub refused: u32,
    /// The number of non-waiting acquires that failed because the lock was held.
    pub refused_at_once: u32,
    /// The number of leases that expired.
    pub expired: u32,
    /// The number of leases that expired while the client was still working: it later tried to
    /// extend or release the lock.
    pub expired_at_work: u32,
    /// The number of lease extensions.
    pub extended: u32,
    /// The maximum queue length.
    pub longest_queue: u32,
    /// The percentage of time for which the lock was held.
    pub busy: u64,
    /// The lease of the latest acquire, in ms, shown as at most 2^32 - 1. 0 if it used a session.
    pub lease: u32,
    /// The maximum wait of the latest acquire, in ms.
    pub window: u32,
    /// The `retryAttempts` of the latest acquire.
    pub retry_attempts: u32,
    /// True if the latest acquire required FIFO order.
    pub fifo: bool,
    /// True if the latest acquire was for a shared lock or a semaphore.
    pub shared: bool,
    /// The hold times of the grants that their holders released, with or without extensions.
    pub holds: Times,
    /// The wait times of acquires. An acquire that found the lock free counts as 0. For an acquire
    /// that failed, the time until the failure counts as a lower bound of the wait that it would
    /// have needed (a censored sample).
    pub waits: Times,
    /// The intervals between a holder's consecutive requests (acquire, each extend, release).
    pub extensions: Times,
    /// The duration of a leader failover, in ms, that the lease recommendations assume. It is the
    /// longest recent failover, or twice the election timeout if that is longer.
    /// A recommended lease is at least twice this duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64, required = true))]
    pub failover: Option<u64>,
    /// The recommended changes, most important first. Empty with fewer than 200 acquires, unless
    /// at least 5 leases, and 50 % of all, have expired.
    pub advice: Vec<LockAdvice>,
}

/// A summary of a latency histogram. Percentiles are in ms, rounded up by at most 12.5 %, and null
/// if unknown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Times {
    /// The number of samples.
    pub count: u64,
    /// The median, in ms.
    pub p50: Option<u64>,
    /// The 99th percentile, in ms.
    pub p99: Option<u64>,
    /// The 99.9th percentile, in ms.
    pub p999: Option<u64>,
}

/// A recommended change to the acquire requests for a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LockAdvice {
    /// The setting to change: `lease`, `window` (the maximum wait) or `key` (use finer-grained
    /// keys).
    pub setting: String,
    /// The recommended value in ms. Null if `setting` is `key`.
    pub value: Option<u64>,
    /// A human-readable explanation.
    pub why: String,
    /// The property that the recommended change improves: `latency` or `safety`.
    pub goal: String,
    /// The confidence in the advice: `high` if it is based on at least 2,000 grants, enough to
    /// estimate the 99.9th percentile; otherwise `low`.
    pub confidence: String,
}

/// A trace of the latest acquires of one lock, used to simulate other lease and wait settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Arrivals {
    /// Up to 4,096 acquires, oldest first. Empty if the node does not record them for this lock.
    pub arrivals: Vec<Arrival>,
}

/// A recorded acquire and its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Arrival {
    /// The arrival time, in ms after the first recorded acquire.
    pub at: u64,
    /// The outcome: `holds`, `released`, `released_otherwise` (after an extension, or by another
    /// client), `released_late` (after the lease expired), `expired`, `refused` or `gave_up`.
    pub end: String,
    /// The hold time in ms, or the wait time if the lock was never granted.
    pub lasted: u64,
    /// The number of times that the client repeated this acquire after it was refused. A later
    /// acquire counts as a repeat if it has the same owner label or uuid. The field `end` has the
    /// outcome of the last attempt.
    #[cfg_attr(feature = "openapi", schema(value_type = u32))]
    pub repeats: u8,
    /// The mean time that the client paused between a refused acquire and its retry, in ms.
    #[cfg_attr(feature = "openapi", schema(value_type = u32))]
    pub pause: u16,
    /// True if the acquire was refused without waiting.
    pub polled: bool,
}

/// The quota used by waiting acquires, and the locks that have tuning advice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct RetryCosts {
    /// The period covered, in ms: the longest uptime of a node that was asked, at most 2 h.
    pub since_ms: u64,
    /// The quota usage, grouped by retry settings: first those with `isAdvised`, and then by their
    /// saving. Empty if the query has a `goal` other than `cost`.
    pub settings: Vec<RetryCost>,
    /// Set with `allNodes=true`: false if a member's waits are missing from `settings`, because it
    /// did not answer, or because the cluster version is below 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = bool))]
    pub complete: Option<bool>,
    /// The locks that have tuning advice.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub locks: LockStatistics,
}

/// The quota used by the requests that waited with the same retry settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = SettingsCost))]
#[serde(rename_all = "camelCase")]
pub struct RetryCost {
    /// The `retryAttempts` of the requests.
    pub retry_attempts: u32,
    /// The `retryDelay` of the requests, in ms.
    pub retry_delay: u64,
    /// The `retryJitter` of the requests, in ms.
    pub retry_jitter: u64,
    /// The number of requests that waited. Requests that were granted immediately are not counted.
    pub waits: u64,
    /// The number of waits that timed out.
    pub refused: u64,
    /// The number of acquire attempts that these waits charged to the licence's quota.
    pub attempts: u64,
    /// One of the keys that the requests waited for.
    pub last_key: String,
    /// The retry settings that would wait equally long and use the least quota.
    pub advised: AdvisedRetries,
    /// True if `advised` is recommended: at least 200 acquires have waited, and it would have saved
    /// at least 10 % of their attempts.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub is_advised: bool,
}

/// The retry settings that use the least quota without changing the maximum wait.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = AdvisedSettings))]
#[serde(rename_all = "camelCase")]
pub struct AdvisedRetries {
    /// The recommended `retryAttempts`.
    pub retry_attempts: u32,
    /// The recommended `retryDelay`, in ms.
    pub retry_delay: u64,
    /// The recommended `retryJitter`, in ms.
    pub retry_jitter: u64,
    /// The number of acquire attempts that these settings would have charged to the quota.
    pub attempts: u64,
}
