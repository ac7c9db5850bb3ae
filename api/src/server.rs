//! Connections: the accept loop, HTTP/1.1 on each connection, and its limits.

pub(crate) mod access_log;
pub(crate) mod app;
pub(crate) mod connection_phase;
mod cors;
mod lifecycle;
pub(crate) mod observed_stream;
pub(crate) mod own_cluster;
mod request_body;
mod respond_async;
pub(crate) mod serve;
pub(crate) mod starting;
pub(crate) mod stream_body;
