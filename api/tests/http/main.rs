//! Tests the HTTP API over real sockets, in front of a fake node.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod acceptance;
mod admin;
mod audit;
mod batches;
mod bootstrap;
mod clusters;
mod console;
mod crowding;
mod docs;
mod documented;
mod events;
mod freezes;
#[path = "../../../tests/fuzz/src/batches.rs"]
mod fuzzed_batches;
mod heartbeats;
mod job_outcomes;
mod keys;
mod lock_admin;
mod long_locks;
mod metrics;
#[path = "../../../tests/fuzz/src/nested_json.rs"]
mod nested_json;
mod openapi;
mod outcomes;
mod pools;
mod read;
mod regions;
mod search;
mod sessions;
mod sharing;
mod statistics;
mod support;
mod tenants;
mod transport;
mod warnings;
