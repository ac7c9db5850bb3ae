//! Licences and their usage.

use serde::{Deserialize, Deserializer, Serialize};

use crate::api_keys::ApiKeyInfo;
use crate::string_enum::string_enum;

string_enum! {
    /// The quota period.
    Period {
        /// Usage is reset at the start of each calendar month (UTC).
        Month = "month",
        /// Usage is never reset.
        None = "none",
    }
}

string_enum! {
    /// The status of a licence.
    LicenceStatus {
        /// The licence's keys are accepted.
        Active = "active",
        /// The licence's keys are rejected unless its expiry is extended.
        Expired = "expired",
        /// The licence's keys are rejected permanently.
        Revoked = "revoked",
    }
}

/// A request to create a licence. Any field except `name` can be null, which selects its default.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "name": "acme", "limit": 100_000 }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CreateLicenceRequest {
    /// A display name: 1 to 128 bytes of UTF-8 without control characters.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub name: String,
    /// The tenant (lock namespace) of the licence: 1 to 64 letters, digits, `_` or `-`. Licences
    /// with the same tenant share their locks. By default a new tenant is generated.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9_-]+$"))]
    pub identity: Option<String>,
    /// The quota: acquire attempts per period. The default is unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::quota))]
    pub limit: Option<u64>,
    /// The quota period. The default is a month.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = optional_period))]
    pub period: Option<Period>,
    /// The expiry: a future date (`2027-01-31`, meaning midnight UTC) or timestamp
    /// (`2027-01-31T12:00:00Z`). By default the licence does not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

#[cfg(feature = "openapi")]
fn optional_period() -> utoipa::openapi::Object {
    let mut period = crate::schema::nullable(Period::schema());
    let about = period.description.get_or_insert_default();
    about.push_str("\n\nThe default is `month`.");
    period
}

/// A request to update a licence. Omitted fields are unchanged. At least one of `name`, `limit` and
/// `expires` is required.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "limit": 200_000, "expires": null }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(clippy::option_option, reason = "absent, null, or a value")]
pub struct UpdateLicenceRequest {
    /// The new display name: 1 to 128 bytes of UTF-8 without control characters.
    #[serde(default, deserialize_with = "some")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub name: Option<String>,
    /// The new quota: acquire attempts per period. `Some(None)` removes the quota.
    #[serde(default, deserialize_with = "some")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::quota))]
    pub limit: Option<Option<u64>>,
    /// The new expiry: a future date (`2027-01-31`, meaning midnight UTC) or timestamp
    /// (`2027-01-31T12:00:00Z`). Null removes the expiry.
    #[serde(default, deserialize_with = "some")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub expires: Option<Option<String>>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// Distinguishes a null field from a missing one, which `Option` alone does not.
fn some<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<Option<T>, D::Error> {
    T::deserialize(input).map(Some)
}

/// A newly created licence.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = CreateLicenceResponse))]
#[serde(rename_all = "camelCase")]
pub struct NewLicenceKey {
    /// The licence's public id, for example `lic_7`.
    pub id: String,
    /// The tenant (lock namespace) of the licence.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9_-]+$"))]
    pub identity: String,
    /// The secret licence key (`evl_…`), used to create and delete API keys. It is shown only in
    /// this response.
    pub licence_key: String,
}

/// A licence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Licence))]
#[serde(rename_all = "camelCase")]
pub struct LicenceInfo {
    /// The licence's public id, for example `lic_7`.
    pub id: String,
    /// The display name.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub name: String,
    /// The tenant (lock namespace) of the licence.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9_-]+$"))]
    pub identity: String,
    /// The status of the licence.
    #[cfg_attr(feature = "openapi", schema(schema_with = LicenceStatus::schema))]
    pub status: LicenceStatus,
    /// True if the cluster created this licence itself: for the first API key of a bootstrap, or
    /// for an API key in the nodes' configuration.
    pub built_in: bool,
    /// The quota: acquire attempts per period. `None` means unlimited.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::quota, required = true))]
    pub limit: Option<u64>,
    /// The quota period.
    #[cfg_attr(feature = "openapi", schema(schema_with = Period::schema))]
    pub period: Period,
    /// The acquire attempts used in the current period.
    pub used: u64,
    /// The start of the current period.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub period_start: Option<String>,
    /// The creation time.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub created: Option<String>,
    /// The expiry time. Null if the licence does not expire.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub expires: Option<String>,
    /// The revocation time. Null if the licence was not revoked.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub revoked: Option<String>,
    /// The number of API keys that the licence has.
    pub api_keys: u64,
    /// The licence's API keys. A list of licences has them only with `keys=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<ApiKeyInfo>))]
    pub keys: Option<Vec<ApiKeyInfo>>,
}

/// One page of licences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LicencesPage {
    /// The licences, oldest first.
    pub licences: Vec<LicenceInfo>,
    /// The `cursor` parameter for the next page. Null on the last page.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub cursor: Option<String>,
}

/// The quota usage of a licence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Usage))]
#[serde(rename_all = "camelCase")]
pub struct UsageInfo {
    /// The acquire attempts used in the current period.
    pub used: u64,
    /// The quota: acquire attempts per period. `None` means unlimited.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::quota, required = true))]
    pub limit: Option<u64>,
    /// The start of the current period.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub period_start: Option<String>,
    /// The start of the next period. Null if usage is never reset.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub period_end: Option<String>,
    /// The projected usage at the end of the period, at the current rate. Null if usage is never
    /// reset.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub forecast: Option<u64>,
    /// The earlier periods that had any usage.
    pub previous: Vec<PastUsage>,
}

/// The quota usage in an earlier period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct PastUsage {
    /// The start of the period.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub period_start: Option<String>,
    /// The acquire attempts used in the period.
    pub used: u64,
}
