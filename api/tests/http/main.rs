//! The HTTP edge over real sockets, in front of a node with scripted answers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod admin;
mod audit;
mod bad_bodies;
mod bad_headers;
mod connection_limit;
mod console;
mod cors;
mod disconnects;
mod docs;
mod documented;
mod events;
mod fake;
mod fixtures;
mod keys;
mod metrics;
#[path = "../../../fuzz/src/nested_json.rs"]
mod nested_json;
mod outcomes;
mod oversight;
mod patience;
mod raw_http;
mod read;
mod regions;
mod script;
mod server;
mod sessions;
mod sharing;
mod shutdown;
mod statistics;
