//! TLS: certificate management, and a node's client and peer connections.
//!
//! Each node has one certificate for both clients and peers. It lists the host names that clients
//! use, and a peer name such as `n3.<cluster>.evermind`. So a node can change its address, but
//! cannot impersonate another node.

mod authority;
mod certificate;
mod chain;
mod connections;
mod credentials;
mod http;
mod loaded;
mod local;
mod peers;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;

pub use self::authority::{Authority, FILES};
pub use self::certificate::Certificate;
pub use self::chain::{Chain, certificates};
pub(crate) use self::credentials::Credentials;
pub use self::credentials::Files;
pub(crate) use self::http::HttpListener;
pub use self::loaded::Loaded;
pub use self::local::local_config;
pub(crate) use self::peers::PeerTls;
