//! Events of the audit log: who changed what in the cluster.
//!
//! An event is written before its change, so no change goes unrecorded. The outcome is added
//! afterwards. If the outcome is missing, the change may or may not have taken effect.

use serde::{Deserialize, Serialize};

use crate::names::AuditText;

/// An administrative change that is about to be made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The actor that made the change: the name of an admin token, or the id of a licence.
    pub by: AuditText,
    /// The IP address of the client, or of the proxy in front of the node.
    pub address: AuditText,
    /// The id of the request.
    pub request: AuditText,
    /// The name of the change, such as `update-licence`.
    pub action: AuditText,
    /// The target of the change, and the new values.
    pub details: AuditText,
}

/// An event of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEvent {
    /// The wall-clock time of the event, in ms since 1970.
    pub at_ms: u64,
    /// The actor and the change.
    pub entry: AuditEntry,
    /// The result of the change: `done` or an error code. `None` if no result was recorded.
    pub outcome: Option<AuditText>,
}
