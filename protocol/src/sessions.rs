//! Sessions: locks that are held for as long as their client sends keep-alives.

use serde::{Deserialize, Serialize};

use crate::metadata::Metadata;

/// A request to open a session.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "ttl": 15_000, "owner": "worker-7" })), bound = ""))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SessionRequest<M = Metadata> {
    /// The session's time to live in ms, 1 s to 24 h. The session expires this long after the last
    /// keep-alive.
    #[serde(rename = "ttl")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1000, maximum = 86400000))]
    pub ttl_ms: u64,
    /// The default owner label for the session's locks and waits: 1 to 128 bytes of UTF-8 without
    /// control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub owner: Option<String>,
    /// A JSON object shown to other clients: at most 1024 bytes in compact form.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<std::collections::HashMap<String, serde_json::Value>>))]
    pub metadata: Option<M>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A request to keep a session alive or to close it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "session": "evs_000102030405060708090a0b0c0d0e0f" }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SessionIdRequest {
    /// The session id.
    pub session: String,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// An open session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = SessionResponse))]
#[serde(rename_all = "camelCase")]
pub struct Session {
    /// The session id. Keep it secret: it is required to use or close the session.
    pub id: String,
    /// The time in ms until the session expires without another keep-alive, counted from when the
    /// cluster applied the request.
    #[serde(rename = "expiresIn")]
    #[cfg_attr(feature = "openapi", schema(maximum = 86400000))]
    pub expires_in_ms: u64,
    /// True if the client should send its next keep-alive to another node, because this node is the
    /// leader and is overloaded. This keep-alive was still applied.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub prefer_other_node: bool,
}
