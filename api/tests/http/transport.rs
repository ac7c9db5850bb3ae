//! Connections, timeouts, headers and malformed requests.

mod bad_bodies;
mod bad_headers;
mod connection_limit;
mod cors;
mod disconnects;
mod key_in_query;
mod raw_http;
mod shutdown;
mod timeouts;
