//! The quota cost of retry settings.

use serde::{Deserialize, Serialize};

use crate::statistics::LockStatistics;

/// The quota used by waiting acquires on one node, and the locks that have tuning advice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct RetryCosts {
    /// The period covered, in ms: the node's uptime, at most 2 h.
    pub since_ms: u64,
    /// The quota usage, grouped by retry settings. Empty if the query's `goal` is not `cost`.
    pub settings: Vec<RetryCost>,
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
}

/// The retry settings that use the least quota without changing the maximum wait.
/// `evermind optimize` recommends them only if at least 200 acquires have waited.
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
