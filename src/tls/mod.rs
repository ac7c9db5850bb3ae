//! TLS: the command that makes certificates, and the connections of a node.
//!
//! One certificate per node serves clients and proves the node to its peers. It has the names under which clients reach
//! the node, and `n3.<cluster>.evermind`, which is its identity among the nodes. So a node can move to another address,
//! and cannot pass for another node.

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
