//! Signs that jobs will soon fail: long waits, and credentials that expire.

use serde::{Deserialize, Serialize};

/// The longest wait, and the credentials that expire next.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct Warnings {
    /// The longest wait that is in progress or has ended in the last 5 minutes. Absent if none has
    /// lasted 10 s. The wait of an election's standby does not count, nor does the time in a freeze.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = LongWait))]
    pub longest_wait: Option<LongWait>,
    /// The first 10 expiries among the API keys that were used in the last 8 days, and their licences.
    /// An expiry is listed until a day after it has passed.
    pub expiries: Vec<Expiry>,
}

/// The wait of one request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct LongWait {
    /// The tenant (lock namespace) of the lock. Set only for an operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub identity: Option<String>,
    /// The lock key. Of several, the first.
    pub key: String,
    /// The waiter's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<String>,
    /// The time in the queue since the end of the last freeze, in ms.
    pub waited_ms: u64,
    /// True if the request no longer waits.
    pub ended: bool,
}

/// The expiry of an API key or a licence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct Expiry {
    /// The id of the licence.
    pub licence: String,
    /// The id of the API key or trust rule that expires. Absent if the licence expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub api_key: Option<String>,
    /// The name of the API key or licence that expires, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub name: Option<String>,
    /// The time until the expiry, in ms; 0 if it has passed.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
}
