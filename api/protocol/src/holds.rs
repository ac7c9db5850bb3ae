//! Holds that are placed without a client, by an operator or in the console.

use serde::{Deserialize, Serialize};

/// A request to hold a lock of a tenant, for example to freeze deploys.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "key": "deploy/production", "reason": "release freeze" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HoldRequest {
    /// The lock key: 1 to 512 bytes of UTF-8 without control characters.
    #[cfg_attr(
        feature = "openapi",
        schema(
            min_length = 1,
            max_length = 512,
            pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"
        )
    )]
    pub key: String,
    /// The reason that refused clients see: 1 to 256 bytes of UTF-8 without control characters.
    #[cfg_attr(
        feature = "openapi",
        schema(
            min_length = 1,
            max_length = 256,
            pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"
        )
    )]
    pub reason: String,
    /// The owner label: 1 to 128 bytes of UTF-8 without control characters. The default is the name
    /// of the admin token, or the id of the API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub owner: Option<String>,
    /// The duration of the hold in ms, up to 366 days. By default the hold does not expire.
    #[serde(rename = "lease", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub lease_ms: Option<u64>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A new hold. A force-release with its fencing token ends it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = HoldResponse))]
#[serde(rename_all = "camelCase")]
pub struct Hold {
    /// The lock key.
    pub key: String,
    /// The fencing token of the hold.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::fencing_token))]
    pub fencing_token: u64,
    /// The remaining lease in ms.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
    /// True if the lease never expires. `expiresIn` is then 31622400000 (366 days), a lower bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_expiry: bool,
}
