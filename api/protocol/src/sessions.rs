//! Sessions: locks that are held for as long as their client sends keep-alives.

use serde::{Deserialize, Serialize};

use crate::job_outcome::JobOutcome;
use crate::metadata::Metadata;
use crate::request_fields::required_millis;

/// A request to open a session.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "ttl": 15_000, "owner": "worker-7" })), bound = ""))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SessionRequest<M = Metadata> {
    /// The session's time to live in ms, 1 s to 24 h. The session expires this long after the last
    /// keep-alive.
    #[serde(rename = "ttl")]
    #[serde(deserialize_with = "required_millis::<1_000, 86_400_000, _>")]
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
    /// True if the caller supervises a job under the session's locks. After such a keep-alive, only
    /// such a close closes the session. Requires cluster version 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub supervised: bool,
    /// The result of the supervised job, for the history of each lock that the close releases.
    /// Requires a close with `supervised`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::outcome))]
    pub outcome: Option<JobOutcome>,
    /// A note on `outcome`, which it requires: 1 to 256 bytes of UTF-8 without control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 256, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub outcome_message: Option<String>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// The response to a close that has left a supervised session open. The session ends with its job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SessionNotClosed {
    /// The time in ms until the session expires, unless its supervisor renews or closes it.
    #[serde(rename = "closedFor")]
    pub closed_for_ms: u64,
}

/// An open session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = SessionResponse))]
#[serde(rename_all = "camelCase")]
pub struct Session {
    /// The session id. Keep it secret: it is required to use or close the session.
    pub id: String,
    /// The session's public name, for example `ses_7`, as in the list of sessions. Not a secret.
    /// Absent if the session has already ended when the response is built.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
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
    /// The number of the session's grants that were force-released since it was opened. Absent
    /// if 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub force_release_count: u64,
    /// The session's grants that were force-released, up to the newest 64. Locks outside the API
    /// key's prefix have an empty `key` and `reason`. Each grant stays in this list for the session's
    /// `ttl` or for 10 minutes, whichever is longer. Absent if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(max_items = 64))]
    pub force_released: Vec<ForceReleasedLock>,
}

#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A lock that a session has lost, because another client or an operator force-released it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct ForceReleasedLock {
    /// The lock key. For a multi-key lock, the first key in byte order.
    pub key: String,
    /// The fencing token of the released grant.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::fencing_token))]
    pub fencing_token: u64,
    /// The reason that was given for the forced release.
    pub reason: String,
}

/// An open session in a listing. The session's id is secret and is never included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = SessionView, bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct SessionInfo<S = String, M = Metadata> {
    /// The session's public name, for example `ses_7`, needed to close the session by force.
    pub name: String,
    /// The tenant (lock namespace) that the session belongs to. Set only for the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub identity: Option<S>,
    /// The id of the API key that opened the session, for example `key_7`.
    pub api_key: String,
    /// The session's time to live after a keep-alive, in ms.
    #[serde(rename = "ttl")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1000, maximum = 86400000))]
    pub ttl_ms: u64,
    /// The time in ms until the session expires without another keep-alive.
    #[serde(rename = "expiresIn")]
    #[cfg_attr(feature = "openapi", schema(maximum = 86400000))]
    pub expires_in_ms: u64,
    /// The time since the session was opened, in ms.
    #[serde(rename = "openFor")]
    pub open_for_ms: u64,
    /// True if the session was closed by force. Its locks stay held until it expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
    /// The number of locks that the session holds or waits for. A multi-key lock counts once.
    pub locks: u64,
    /// The session's owner label, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<S>,
    /// The session's metadata, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub metadata: Option<M>,
}

/// One page of open sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
pub struct SessionsPage<S = String, M = Metadata> {
    /// The sessions, sorted by tenant and then oldest first. Can be empty before the last page.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<SessionInfo>))]
    pub sessions: Vec<SessionInfo<S, M>>,
    /// The `cursor` parameter for the next page. Null on the last page.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub cursor: Option<String>,
}
