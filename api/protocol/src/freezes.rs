//! Freezes, which stop new grants on one key or on every key with a prefix.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::lock_requests::LONG_LEASE_MS_MAX;
use crate::request_fields::{flag, millis};

/// The keys of one tenant that a freeze covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FreezeTarget<'a> {
    /// Every key.
    All,
    /// The keys that start with this text.
    Prefix(&'a str),
    /// This key alone.
    Key(&'a str),
}

impl<'a> FreezeTarget<'a> {
    /// Reads the fields `key` and `prefix` of a response.
    pub(crate) fn of(key: Option<&'a str>, prefix: Option<&'a str>) -> Self {
        match (key, prefix) {
            (Some(key), _) => Self::Key(key),
            (None, None | Some("")) => Self::All,
            (None, Some(prefix)) => Self::Prefix(prefix),
        }
    }
}

/// Shows `every key`, `the prefix "deploy/"` or `the key "phone/7"`.
impl fmt::Display for FreezeTarget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("every key"),
            Self::Prefix(prefix) => write!(f, "the prefix {prefix:?}"),
            Self::Key(key) => write!(f, "the key {key:?}"),
        }
    }
}

/// A request to freeze a target. It requires `reason`, and exactly one of `key`, `prefix` and
/// `all`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "prefix": "deploy/", "reason": "the sale", "expiresIn": 259200000 }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FreezeRequest {
    /// The id of the freeze, which is unique in the tenant: 1 to 64 letters, digits, `.`, `_` and
    /// `-`, starting with a letter or a digit. A request with an id is safe to repeat. The default
    /// is a random id.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9][A-Za-z0-9._-]*$"))]
    pub id: Option<String>,
    /// The lock key to freeze: 1 to 512 bytes of UTF-8 without control characters. It cannot
    /// contain `*` or end in `/`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub key: Option<String>,
    /// Instead of `key`: freezes every key that starts with this text, which has 1 to 512 bytes of
    /// UTF-8 without control characters. It cannot contain `*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub prefix: Option<String>,
    /// Instead of `key`: if true, freezes every key of the tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub all: bool,
    /// The reason that refused clients see: 1 to 256 bytes of UTF-8 without control characters.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 256, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub reason: String,
    /// The person or program to ask about the freeze: 1 to 128 bytes of UTF-8 without control
    /// characters. The default is the subject of the caller's token, or else the name of its API
    /// key or admin token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub owner: Option<String>,
    /// The time until the freeze ends, in ms: at most 366 days. By default the freeze lasts until
    /// it is removed.
    #[serde(rename = "expiresIn", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub expires_in_ms: Option<u64>,
    /// If true, the request fails with `freeze_conflict` if exactly this target has another freeze.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub exclusive: bool,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

impl FreezeRequest {
    /// Creates a request for a freeze that lasts until it is removed.
    pub fn new(target: FreezeTarget<'_>, reason: impl Into<String>) -> Self {
        let mut request = Self {
            reason: reason.into(),
            ..Self::default()
        };
        match target {
            FreezeTarget::All => request.all = true,
            FreezeTarget::Prefix(prefix) => request.prefix = Some(prefix.to_owned()),
            FreezeTarget::Key(key) => request.key = Some(key.to_owned()),
        }
        request
    }
}

/// A request to change a freeze. An omitted field stays as it is, and at least one is required.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "expiresIn": 3600000 }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ChangeFreezeRequest {
    /// The new reason: 1 to 256 bytes of UTF-8 without control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 256, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub reason: Option<String>,
    /// The new owner: 1 to 128 bytes of UTF-8 without control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub owner: Option<String>,
    /// The new time until the freeze ends, in ms: at most 366 days.
    #[serde(rename = "expiresIn", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub expires_in_ms: Option<u64>,
    /// Instead of `expiresIn`: if true, the freeze lasts until it is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub no_expiry: bool,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A freeze. While it covers a key, that key gets no new grant, except for an admitted waiter.
/// Current holders are not affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct Freeze {
    /// The id, by which the freeze is changed, removed or passed.
    pub id: String,
    /// Set if the freeze covers one key: that key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub key: Option<String>,
    /// Set if the freeze covers every key with this prefix. Empty if it covers all keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub prefix: Option<String>,
    /// The reason that was given.
    pub reason: String,
    /// The person or program to ask about the freeze.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<String>,
    /// The time since the freeze was added, in ms.
    #[serde(rename = "frozenFor")]
    pub frozen_for_ms: u64,
    /// The time until the freeze ends, in ms. Absent if `noExpiry` is true.
    #[serde(rename = "expiresIn", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub expires_in_ms: Option<u64>,
    /// True if the freeze lasts until it is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_expiry: bool,
}

impl Freeze {
    /// Returns the keys that the freeze covers.
    pub fn target(&self) -> FreezeTarget<'_> {
        FreezeTarget::of(self.key.as_deref(), self.prefix.as_deref())
    }
}

/// The freezes of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FreezeList {
    /// The freezes, at most 1024: first those of prefixes and then those of keys, each in byte
    /// order and then by id.
    pub freezes: Vec<Freeze>,
}

/// One page of the freezes of all tenants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FreezesPage {
    /// The tenants that have freezes, in byte order.
    pub tenants: Vec<TenantFreezes>,
    /// The `cursor` parameter for the next page. Null on the last page.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub cursor: Option<String>,
}

/// A tenant and all its freezes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TenantFreezes {
    /// The tenant (lock namespace).
    pub identity: String,
    /// The freezes, ordered as in the tenant's own list.
    pub freezes: Vec<Freeze>,
}

/// The response to the removal of a freeze.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = RemoveFreezeResponse))]
pub struct FreezeRemoved {
    /// The other freezes that still cover a key of the target.
    pub remaining: Vec<Freeze>,
}
