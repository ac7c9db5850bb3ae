//! Node identities and the cluster secret.

use std::fmt;
use std::sync::Arc;

use evermind_lock::command::NodeId;
use evermind_lock::member::NodeInfo;
use evermind_storage::data_dir::{ClusterId, DiskHistory};

use super::certificate::CertificateNames;

/// The cluster secret, which authenticates peers. Never printed.
///
/// During rotation a node has two secrets: it authenticates with the first and accepts both.
#[derive(Clone)]
pub struct Secret {
    first: Arc<[u8]>,
    second: Option<Arc<[u8]>>,
}

impl Secret {
    /// Creates a secret from its bytes.
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Self {
        Self {
            first: bytes.into(),
            second: None,
        }
    }

    /// Adds a second accepted secret, for rotation.
    #[must_use]
    pub fn or(mut self, bytes: impl Into<Arc<[u8]>>) -> Self {
        self.second = Some(bytes.into());
        self
    }

    pub(crate) fn first(&self) -> &[u8] {
        &self.first
    }

    /// Returns the accepted secrets, starting with the secret that this node authenticates with.
    pub fn accepted(&self) -> impl Iterator<Item = &[u8]> {
        let second = self.second.iter();
        std::iter::once(&self.first).chain(second).map(|key| &**key)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The identity that this node presents to its peers.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The cluster id; `None` until the node has bootstrapped or joined a cluster.
    pub cluster: Option<ClusterId>,
    /// The id of the node; 0 until the cluster has assigned one.
    pub node: NodeId,
    /// The identity and start history of the node's data directory.
    pub history: DiskHistory,
    /// The node's addresses, region and version: at most 2 KiB.
    pub info: NodeInfo,
    /// The cluster secret. Must be equal on all nodes, or `None` on all.
    pub secret: Option<Secret>,
}

/// An authenticated peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contact {
    /// The peer's cluster, if it has one. It can differ from this node's only in an enrolment.
    pub cluster: Option<ClusterId>,
    /// The names in the peer's certificate; `None` without TLS.
    pub certificate: Option<CertificateNames>,
    /// The id of the node.
    pub node: NodeId,
    /// The identity and start history of the peer's data directory.
    pub history: DiskHistory,
    /// The peer's addresses, region and version.
    pub info: NodeInfo,
}

impl Contact {
    /// Returns `true` if the peer's certificate covers `host`, or the connection has no TLS.
    pub(crate) fn is_certified_as(&self, host: &str) -> bool {
        self.certificate
            .as_ref()
            .is_none_or(|certificate| certificate.covers(host))
    }
}
