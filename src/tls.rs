//! TLS: certificate management, and a node's client and peer connections.
//!
//! Each node has one certificate for both clients and peers. It lists the host names that clients
//! use, and a peer name such as `n3.<cluster>.evermind`. So a node can change its address, but
//! cannot impersonate another node.

mod authority;
mod certificate;
mod chain;
mod command;
mod connections;
mod credentials;
mod http;
mod loaded;
mod local;
mod peers;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;

pub(crate) use authority::{Authority, FILES};
pub(crate) use certificate::Certificate;
pub(crate) use chain::Chain;
pub(crate) use command::{Args, run};
pub(crate) use credentials::{Credentials, Files};
pub(crate) use http::HttpListener;
pub(crate) use local::local_config;
pub(crate) use peers::PeerTls;
