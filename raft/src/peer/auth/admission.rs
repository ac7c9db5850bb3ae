//! Admission control for peers.

use evermind_lock::command::NodeId;
use evermind_lock::level::LEVEL_MIN;
use openraft::base::BoxFuture;
use serde::{Deserialize, Serialize};

use super::identity::Contact;

/// The reason for rejecting a peer. In the messages, "it" is the rejected node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PeerRejection {
    /// The two nodes belong to different clusters.
    #[error("it belongs to another cluster")]
    WrongCluster,
    /// The peer is not the node that was dialed, or it claims the local node's id.
    #[error("it is not the expected node")]
    WrongNode,
    /// The two nodes speak different versions of the protocol.
    #[error("it uses a different protocol version")]
    VersionMismatch,
    /// The secrets differ, or only one of the nodes has one.
    #[error("the cluster secrets differ")]
    BadSecret,
    /// The node's data directory id differs from the one that its peer recorded: the directory was
    /// wiped, or copied from another node.
    #[error("its data directory is not the one recorded for it")]
    DiskRefused,
    /// The node runs on a stale or cloned data directory: its peer has recorded a later start of
    /// it, or the original node is still running.
    #[error("its data directory is an older copy of the directory that it last used")]
    OlderCopy,
    /// The node's incarnation (start count) is implausibly high.
    #[error("its incarnation is implausible")]
    StartRefused,
    /// The node is not in the list of members.
    #[error("it is not a member of the cluster")]
    NotAMember,
    /// The node was removed from the cluster.
    #[error("it was removed from the cluster")]
    Removed,
    /// One node's binary does not support the other node's cluster version.
    #[error("a node's binary does not support the cluster version")]
    TooOld,
    /// The node belongs to no cluster yet.
    #[error("it belongs to no cluster yet")]
    NotEnrolled,
    /// The rejecting node cannot write the other node's data directory id and start count to disk.
    #[error("the rejecting node cannot write to its data directory")]
    NotRecorded,
    /// The peer's certificate was issued for another node.
    #[error("its certificate does not match its node id")]
    WrongCertificate,
}

impl PeerRejection {
    /// Returns `true` if this rejection stops the node. Only an authenticated member may send it.
    pub(crate) fn is_final(self) -> bool {
        matches!(self, Self::DiskRefused | Self::OlderCopy | Self::Removed)
    }
}

/// Admits or rejects peers. Called from connection tasks, so methods must not block.
pub trait Admission: Send + Sync + 'static {
    /// Admits a peer if its data directory is the recorded one (if any) and not an older copy.
    /// Called on both sides of every handshake, after authentication. The peer's disk history must
    /// be durable before this returns.
    fn admit<'a>(&'a self, peer: &'a Contact) -> BoxFuture<'a, Result<(), PeerRejection>>;

    /// If the peer has restarted since it was last admitted, returns the random id of its previous
    /// start.
    fn earlier_start(&self, _peer: &Contact) -> Option<u128> {
        None
    }

    /// Called after a completed handshake.
    fn on_contact(&self, contact: &Contact);

    /// Called when `node` refused this node. [`PeerRejection::DiskRefused`],
    /// [`PeerRejection::OlderCopy`] and [`PeerRejection::Removed`] come only from a peer that has
    /// proved the secret. They mean that the cluster does not rely on this node's data directory,
    /// and this node must stop. Other reasons may be a wrong setting on either side.
    fn on_refused(&self, node: NodeId, reason: PeerRejection);

    /// Called when the log of `node` lacks entries that it acknowledged to this leader.
    /// `acknowledged` is the last one.
    fn on_reverted(&self, _node: NodeId, _acknowledged: u64) {}

    /// Called when a snapshot for `node` could not be read, or `node` rejected it.
    fn on_snapshot_failed(&self, _node: NodeId, _reason: &str) {}

    /// Called when this node has no cluster, and an unauthenticated peer lists it as a member.
    fn on_claimed(&self, _by: NodeId) {}

    /// Returns the cluster version as seen by this node: see [`evermind_lock::level`].
    fn level(&self) -> u8 {
        LEVEL_MIN
    }
}
