//! The audit log.

use serde::{Deserialize, Serialize};

/// One page of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuditPage {
    /// The events, oldest first.
    pub events: Vec<AuditEvent>,
    /// The `cursor` parameter for the page of older events. Absent if there are none, and with
    /// `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub cursor: Option<String>,
}

/// An administrative change in the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct AuditEvent {
    /// The event's sequence number, starting at 1.
    pub id: u64,
    /// The time at which the administrative action started.
    #[cfg_attr(feature = "openapi", schema(required = true, format = DateTime))]
    pub time: Option<String>,
    /// The actor: the name of an admin token, or the id of a licence or an API key.
    pub by: String,
    /// The IP address of the client, or of a proxy in front of the node.
    pub address: String,
    /// The request id, as in the `X-Request-Id` response header.
    pub request_id: String,
    /// The type of change, for example `update-licence`.
    pub action: String,
    /// The tenant that the change concerns. Absent for a change of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub identity: Option<String>,
    /// The object that the administrative action changed, and its new values.
    pub details: String,
    /// The result: `done`, followed by the id of any created object, or an error code. Null if the
    /// outcome is unknown, in which case the change may have taken effect.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub outcome: Option<String>,
}
