//! The HTTP contract as types: requests, responses, failures, and the text forms of ids, dates and keys.
//!
//! Nothing here waits or keeps state. The types that derive `ToSchema` are what `openapi.json` is made of:
//! their doc comments are its descriptions.

#![allow(
    clippy::unreadable_literal,
    reason = "`ToSchema` takes no separators in the numbers of its attributes"
)]

pub(crate) mod account_replies;
pub(crate) mod account_requests;
pub(crate) mod admin_tokens;
pub(crate) mod audit_replies;
pub(crate) mod claim;
mod client_operation;
pub(crate) mod cluster_requests;
pub(crate) mod code;
pub(crate) mod dates;
pub(crate) mod description;
pub(crate) mod events;
pub(crate) mod fields;
pub(crate) mod idempotency;
pub(crate) mod ids;
pub(crate) mod lock_replies;
pub(crate) mod lock_requests;
pub(crate) mod lock_statistics;
mod metadata;
pub(crate) mod operation;
pub(crate) mod problem;
pub(crate) mod query;
pub(crate) mod rate_limited;
pub(crate) mod refusals;
pub(crate) mod retry_advice;
pub(crate) mod schema;
pub(crate) mod secrets;
pub(crate) mod semaphore;
pub(crate) mod session;
pub(crate) mod session_id;
pub(crate) mod share;
