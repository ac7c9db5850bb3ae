//! Tests the HTTP API over real sockets, in front of a fake node.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod admin;
mod audit;
#[path = "../../../fuzz/src/batches.rs"]
mod batches;
mod console;
mod docs;
mod documented;
mod events;
mod keys;
mod lock_admin;
mod metrics;
#[path = "../../../fuzz/src/nested_json.rs"]
mod nested_json;
mod openapi;
mod outcomes;
mod read;
mod sessions;
mod sharing;
mod statistics;
mod support;
mod transport;
