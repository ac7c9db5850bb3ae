//! Connections, timeouts, headers and malformed requests.

mod bad_bodies;
mod bad_headers;
mod connection_limit;
mod cors;
mod disconnects;
mod raw_http;
mod regions;
mod shutdown;
mod timeouts;
