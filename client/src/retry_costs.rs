//! What waiting for locks has cost.

use serde::{Deserialize, Serialize};

/// What waiting has cost at one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetryCosts {
    /// How far the counts go back, in ms: to the start of the node, and at most two hours.
    pub since_ms: u64,
    /// By the settings of the requests.
    pub settings: Vec<RetryCost>,
}

/// Requests that waited with the same settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetryCost {
    /// The field of the requests.
    pub retry_attempts: u32,
    /// The same, in ms.
    pub retry_delay: u64,
    /// The same, in ms.
    pub retry_jitter: u64,
    /// The requests that waited. Those that got the lock at once are not counted.
    pub waits: u64,
    /// Those of them that did not get the lock.
    pub refused: u64,
    /// The attempts that they were charged.
    pub attempts: u64,
    /// One of the locks that they waited for.
    pub last_key: String,
    /// Settings that wait as long for the fewest attempts.
    pub advised: AdvisedRetries,
}

/// Other settings, and their cost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AdvisedRetries {
    /// The field of an acquire.
    pub retry_attempts: u32,
    /// The same, in ms.
    pub retry_delay: u64,
    /// The same, in ms.
    pub retry_jitter: u64,
    /// What the same waits would have been charged.
    pub attempts: u64,
}
