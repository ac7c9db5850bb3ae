//! API keys. The types that contain a secret do not implement `Debug`, to keep it out of logs.

use serde::{Deserialize, Serialize};

use crate::lock_responses::LockInfo;
use crate::metadata::Metadata;
use crate::trust_rules::TrustRule;

/// A request to create an API key. By default the key can acquire and read all locks of its
/// tenant, and does not expire.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "licenceKey": "evl_licence-key" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ApiKeyRequest {
    /// The key of the licence that will own the API key (`evl_…`).
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 256, pattern = "^[!-~]+$"))]
    pub licence_key: String,
    /// A display name: 1 to 128 bytes of UTF-8 without control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub name: Option<String>,
    /// The expiry: a future date (`2027-01-31`, meaning midnight UTC) or timestamp
    /// (`2027-01-31T12:00:00Z`). By default the key does not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// Restricts the API key to locks whose keys start with this prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 512))]
    pub prefix: Option<String>,
    /// The permissions: `acquire` (includes extend and release), `read`, `force` (force-release
    /// locks, evict waiters, change semaphore limits), `long_lease` (leases above 24 h), and
    /// `freeze` (add and remove freezes). The default is `acquire` and `read`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Vec<String>>, min_items = 1))]
    pub permissions: Option<Vec<String>>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// An operator's request to create an API key. By default the key can acquire and read all locks of
/// its tenant, and does not expire.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "name": "ci" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct IssueApiKeyRequest {
    /// A display name: 1 to 128 bytes of UTF-8 without control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub name: Option<String>,
    /// The expiry: a future date (`2027-01-31`, meaning midnight UTC) or timestamp
    /// (`2027-01-31T12:00:00Z`). By default the key does not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// Restricts the API key to locks whose keys start with this prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 512))]
    pub prefix: Option<String>,
    /// The permissions: `acquire` (includes extend and release), `read`, `force` (force-release
    /// locks, evict waiters, change semaphore limits), `long_lease` (leases above 24 h), and
    /// `freeze` (add and remove freezes). The default is `acquire` and `read`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Vec<String>>, min_items = 1))]
    pub permissions: Option<Vec<String>>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A request to delete an API key.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "licenceKey": "evl_licence-key", "apiKey": "evk_api-key" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DeleteApiKeyRequest {
    /// The key of the licence that owns the API key (`evl_…`).
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 256, pattern = "^[!-~]+$"))]
    pub licence_key: String,
    /// The API key to delete (`evk_…`), or its id, such as `key_7`.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 256, pattern = "^[!-~]+$"))]
    pub api_key: String,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A request to identify an API key by its secret.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "apiKey": "evk_api-key" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FindApiKeyRequest {
    /// The secret API key (`evk_…`).
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 256, pattern = "^[!-~]+$"))]
    pub api_key: String,
}

/// The public ids of an API key and its licence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FoundApiKey {
    /// The id of the API key, for example `key_7`.
    pub id: String,
    /// The id of its licence, for example `lic_2`.
    pub licence: String,
}

/// The locks that outlast a deleted API key or a revoked licence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct DeletedApiKey<S = String, M = Metadata> {
    /// Up to 100 locks that the API key or the licence acquired, and whose remaining lease is above
    /// 24 h, sorted by key. They stay held until they are released, force-released or expire.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<LockInfo>))]
    pub long_locks: Vec<LockInfo<S, M>>,
    /// False if there may be more such locks: list the tenant's locks to find them.
    pub complete: bool,
}

/// A newly created API key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ApiKeyResponse))]
#[serde(rename_all = "camelCase")]
pub struct NewApiKey {
    /// The secret API key (`evk_…`). It is shown only in this response.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 256, pattern = "^[!-~]+$"))]
    pub api_key: String,
    /// The key's public id, for example `key_7`.
    pub id: String,
}

/// An API key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = LicenceApiKey))]
#[serde(rename_all = "camelCase")]
pub struct ApiKeyInfo {
    /// The key's public id, for example `key_7`.
    pub id: String,
    /// The creation time.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub created: Option<String>,
    /// The time of the last use, accurate to about a minute. Null if the key was never used.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub last_used: Option<String>,
    /// The display name. Null if the key has none.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub name: Option<String>,
    /// The expiry time. Null if the key does not expire.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub expires: Option<String>,
    /// The prefix of the lock keys that the API key is restricted to. Null if it is unrestricted.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub prefix: Option<String>,
    /// The permissions: any of `acquire`, `read`, `force`, `long_lease` and `freeze`.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub permissions: Vec<String>,
    /// The tokens that act as this key. Absent if the key has a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub trust_rule: Option<TrustRule>,
    /// True for a trust rule whose issuer's keys the responding node has failed to fetch.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failing: bool,
}
