//! Converts between the HTTP API and the state machine's types: validates requests, and builds
//! responses and errors. The JSON types are in `evermind-protocol`. No I/O and no state.

pub(crate) mod accounts;
pub(crate) mod admin_tokens;
pub(crate) mod cluster;
pub(crate) mod dates;
pub(crate) mod decode;
pub(crate) mod encode;
pub(crate) mod events;
pub(crate) mod freezes;
pub(crate) mod idempotency;
pub(crate) mod ids;
pub(crate) mod key_set;
pub(crate) mod lock_replies;
pub(crate) mod lock_requests;
pub(crate) mod lock_statistics;
pub(crate) mod metadata;
pub(crate) mod origin;
pub(crate) mod outcome;
pub(crate) mod problem;
pub(crate) mod query;
pub(crate) mod refusals;
pub(crate) mod secrets;
pub(crate) mod session;
pub(crate) mod stages;
pub(crate) mod trust_rules;
pub(crate) mod unavailable;
