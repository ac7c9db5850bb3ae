//! The HTTP API of one node.
//!
//! [`App`] turns one request into one response. [`serve()`] runs it on a listener, and limits the
//! connections, time and memory that a client can use. The modules are layered, lowest first:
//! [`Limits`], `contract`, `admission`, `listen`, `console`, `backend`, `tokens`, `metrics`,
//! `access`, `request`, `operations`, `routes`, `gateway`, `server`. A [`Gateway`] gives the Redis
//! listener the same authentication and limits.
//!
//! If a request has several errors, the first one in this order is reported: its head (400, 431),
//! `Host` (400), path (404), method (405), API key (401), the body's content type and encoding
//! (415), size (413), timeout (408) and syntax (400), and an invalid `softFail` (400). `softFail`
//! applies to all later errors: the other fields, `Idempotency-Key`, and the outcome.
//!
//! This crate uses neither sled nor openraft.
//!
//! The project's terms are defined under "Terms" in the crates `evermind_lock` (such as tenant,
//! licence, grant and freeze) and `evermind_raft` (such as seed, drill and accepted release).

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod access;
mod admission;
mod backend;
mod console;
mod contract;
mod gateway;
mod limits;
mod listen;
mod metrics;
#[cfg(test)]
mod openapi;
mod operations;
pub mod outbound;
mod request;
mod routes;
mod server;
mod tokens;

pub use access::{Access, AuditFile, MetricsAccess};
pub use admission::slots::{CLOSING_CONNECTIONS_MAX, HEALTH_CONNECTIONS_MAX};
pub use backend::{Backend, Clock, Condition, Events, NodeStatus, PendingAcquire};
pub use contract::admin_tokens::{AdminTokens, InvalidTokens};
pub use contract::dates::parse as parse_date;
pub use contract::origin::{BadOrigin, Origin};
pub use contract::problem::Problem;
pub use contract::secrets::{BOOTSTRAP_TENANT, Secret, SecretKind, chosen_key_fault, hash};
pub use contract::trust_rules::check_trust_rule;
pub use evermind_advice::history::{JOB_PREFIXES_MAX, JobPrefix};
pub use evermind_raft::peer::SCRIPT_BYTES_MAX;
pub use gateway::{Gateway, GatewayClient, Intent, Pipeline, ReplyPermits};
pub use limits::Limits;
pub use listen::{Accepted, Listen, Socket, close_connections};
pub use metrics::gauges::Gauges;
pub use server::app::App;
pub use server::serve::serve;
pub use server::starting::serve_starting;
pub use tokens::SavedKeys;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use tokens::fuzzing;
