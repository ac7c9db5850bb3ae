//! Which peers a node talks to.

use evermind_lock::command::NodeId;
use evermind_lock::level::LEVEL_MIN;
use openraft::base::BoxFuture;
use serde::{Deserialize, Serialize};

use super::identity::Contact;

/// Why a node refuses a peer. The texts continue a sentence about the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PeerRejection {
    /// The two nodes belong to different clusters.
    #[error("it belongs to another cluster")]
    WrongCluster,
    /// The peer is not the node that this one dialed, or it claims this node's own id.
    #[error("it is not the expected node")]
    WrongNode,
    /// The two nodes speak different versions of the protocol.
    #[error("it speaks another version of the protocol")]
    VersionMismatch,
    /// The secrets differ, or only one of the nodes has one.
    #[error("the cluster secrets differ")]
    BadSecret,
    /// The data directory is not the recorded one: it was wiped, or copied from another node.
    #[error("its data directory is not the one recorded for it")]
    DiskRefused,
    /// The recorded incarnation is higher: the data directory was restored from an older copy. Or
    /// it is a copy of the directory of a node that still runs.
    #[error("its data directory is an older copy of the one that it ran on last")]
    OlderCopy,
    /// The incarnation is implausibly high.
    #[error("its incarnation is implausible")]
    StartRefused,
    /// The node is not in the list of members.
    #[error("it is not a member of the cluster")]
    NotAMember,
    /// The node was removed from the cluster.
    #[error("it was removed from the cluster")]
    Removed,
    /// One of the two programs is too old for the level of the other's cluster.
    #[error("its version and the cluster's level do not fit together")]
    TooOld,
    /// The node belongs to no cluster yet.
    #[error("it belongs to no cluster yet")]
    NotEnrolled,
    /// This node cannot write down what the peer says about its data directory.
    #[error("the data directory of the node that refuses cannot be written")]
    NotRecorded,
    /// The certificate of the peer is that of another node.
    #[error("its certificate is not that of the node that it says it is")]
    WrongCertificate,
}

impl PeerRejection {
    /// Whether it stops the node that is refused. Only a member may say such a thing.
    pub(crate) fn is_final(self) -> bool {
        matches!(self, Self::DiskRefused | Self::OlderCopy | Self::Removed)
    }
}

/// Decides about peers. Called from the tasks of the connections: must not block.
pub trait Admission: Send + Sync + 'static {
    /// Returns whether the peer may speak for its node. Its data directory must be the recorded one, if there
    /// is one, and no older copy of it. Called in every handshake on both sides, after the peer has proved the
    /// secret. What it says is on disk before this returns.
    fn admit<'a>(&'a self, peer: &'a Contact) -> BoxFuture<'a, Result<(), PeerRejection>>;

    /// Returns the random number of the start that was admitted last, if the peer is another start of
    /// the same data directory.
    fn earlier_start(&self, _peer: &Contact) -> Option<u128> {
        None
    }

    /// Called after a completed handshake.
    fn on_contact(&self, contact: &Contact);

    /// Called when `node` refused this node. [`PeerRejection::DiskRefused`],
    /// [`PeerRejection::OlderCopy`] and [`PeerRejection::Removed`] come only from a peer that has
    /// proved the secret. They mean that the cluster does not rely on this node's data directory, and
    /// this node must stop. Other reasons may be a wrong setting on either side.
    fn on_refused(&self, node: NodeId, reason: PeerRejection);

    /// Called when the log of `node` lacks entries that it acknowledged to this leader.
    /// `acknowledged` is the last one.
    fn on_reverted(&self, _node: NodeId, _acknowledged: u64) {}

    /// Called when a snapshot for `node` could not be read, or `node` rejected it.
    fn on_snapshot_failed(&self, _node: NodeId, _reason: &str) {}

    /// Called when a node of a cluster takes this one for a member, and this one belongs to no cluster. The peer has
    /// proved nothing.
    fn on_claimed(&self, _by: NodeId) {}

    /// The level of the cluster, as far as this node knows: see [`evermind_lock::level`].
    fn level(&self) -> u8 {
        LEVEL_MIN
    }
}
