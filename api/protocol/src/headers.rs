//! The headers of the tenant, the leader preference and early responses.

/// The request header that names the tenant for which a request is meant.
pub const EVERMIND_TENANT: &str = "evermind-tenant";

/// The request header of RFC 7240. The only supported preference is [`RESPOND_ASYNC`].
pub const PREFER: &str = "prefer";

/// The response header of RFC 7240. With [`RESPOND_ASYNC`], it marks a 202 as an acceptance.
pub const PREFERENCE_APPLIED: &str = "preference-applied";

/// Asks for the head of the response before the outcome: when a release is accepted, or an acquire
/// is queued.
pub const RESPOND_ASYNC: &str = "respond-async";

/// The response header with which the leader invites clients. Its value is [`THIS_NODE`].
pub const EVERMIND_PREFER: &str = "evermind-prefer";

/// The value of [`EVERMIND_PREFER`].
pub const THIS_NODE: &str = "this-node";

/// The response header of an acceptance, for diagnosis: `INDEX/MS`, the last applied log entry and
/// the cluster time at which the leader checked the first release of the request.
pub const ACCEPTED_AT: &str = "evermind-accepted-at";
