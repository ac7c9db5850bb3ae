//! TLS: certificate management, and a node's client and peer connections.
//!
//! Each node has one certificate for both clients and peers. The node issues it from the CA key in
//! its settings, or reads it from files. TLS verifies the chain of a peer. The peer handshake then
//! checks that the certificate covers the peer's name.

mod any_name;
mod certificate;
mod chain;
mod client_acceptor;
mod clients;
mod connections;
mod credentials;
mod issuer;
mod loaded;
mod peers;
mod source;
#[cfg(test)]
mod tests;

pub use self::any_name::local_config;
pub use self::certificate::Certificate;
pub use self::chain::{Chain, certificates};
pub(crate) use self::clients::ClientListener;
pub(crate) use self::credentials::Credentials;
pub use self::issuer::{CertifiedKey, Issuer, new_authority};
pub use self::loaded::Loaded;
pub(crate) use self::peers::PeerTls;
pub use self::source::Files;
pub(crate) use self::source::{SelfIssued, Source};
