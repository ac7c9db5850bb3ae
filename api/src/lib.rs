//! The HTTP edge of one node.
//!
//! [`App`] turns one request into one response. [`serve()`] puts it behind a listener, and limits everything that a
//! client can hold: connections, time, and memory. Each module uses only those before it: [`Limits`], `contract`,
//! `admission`, `backend`, `routes`, `server`.
//!
//! A request with several faults gets the response for the first of these: its head (400, 431), `Host` (400), path
//! (404), method (405), API key (401), content type and encoding of the body (415), its size (413), its time (408), its
//! syntax (400), and an invalid `softFail` (400). `softFail` applies to all that follow: the other fields,
//! `Idempotency-Key`, and the outcome.
//!
//! This crate uses neither sled nor openraft.

mod access;
mod admission;
mod audit_file;
mod backend;
mod contract;
mod limits;
mod log_throttle;
mod metrics;
#[cfg(test)]
mod openapi;
mod request;
mod routes;
mod server;

pub use access::{Access, MetricsAccess};
pub use admission::slots::{CLOSING_CONNECTIONS_MAX, HEALTH_CONNECTIONS_MAX};
pub use audit_file::AuditFile;
pub use backend::{Backend, Clock, Events, NewJoinToken, NodeStatus, PendingAcquire};
pub use contract::admin_tokens::{AdminTokens, InvalidTokens};
pub use contract::secrets::{Secret, SecretKind, hash};
pub use limits::Limits;
pub use metrics::gauges::Gauges;
pub use server::app::App;
pub use server::cors::{BadOrigin, Origin};
pub use server::listen::{Listen, Socket};
pub use server::serve::serve;
pub use server::starting::serve_starting;
