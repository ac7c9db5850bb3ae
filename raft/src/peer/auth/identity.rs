//! Who a node is.

use std::fmt;
use std::sync::Arc;

use evermind_lock::command::NodeId;
use evermind_lock::member::NodeInfo;
use evermind_storage::data_dir::{ClusterId, DiskHistory};

/// The secret that proves that a node belongs to the cluster. Never printed.
///
/// While it is replaced, a node has two: it proves the first and accepts both.
#[derive(Clone)]
pub struct Secret {
    first: Arc<[u8]>,
    second: Option<Arc<[u8]>>,
}

impl Secret {
    /// The cluster secret as its operator chose it.
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Self {
        Self {
            first: bytes.into(),
            second: None,
        }
    }

    /// Accepts another secret too.
    #[must_use]
    pub fn or(mut self, bytes: impl Into<Arc<[u8]>>) -> Self {
        self.second = Some(bytes.into());
        self
    }

    /// The one that this node proves.
    pub(crate) fn first(&self) -> &[u8] {
        &self.first
    }

    /// All that are accepted, the first one first.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = &[u8]> {
        let second = self.second.iter();
        std::iter::once(&self.first).chain(second).map(|key| &**key)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// This node, as it introduces itself to its peers.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The cluster; `None` for a node that belongs to none.
    pub cluster: Option<ClusterId>,
    /// The id of the node; 0 until the cluster has given it one.
    pub node: NodeId,
    /// What it says about its data directory.
    pub history: DiskHistory,
    /// What it says about itself: 2 KiB at most.
    pub info: NodeInfo,
    /// The same on every node of the cluster, or `None` on all of them.
    pub secret: Option<Secret>,
}

/// An authenticated peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contact {
    /// The id of the node.
    pub node: NodeId,
    /// What it says about its data directory.
    pub history: DiskHistory,
    /// What it says about itself.
    pub info: NodeInfo,
}
