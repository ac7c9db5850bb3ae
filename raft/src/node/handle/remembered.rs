//! Counts the records that a node keeps about other nodes, for leak tests.

use super::Node;

/// The sizes of the collections in which a node keeps one record per cluster member. Tests use them
/// to check that a removed member leaves no state behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Remembered {
    /// Number of nodes in the replicated member list.
    pub members: usize,
    /// Number of nodes with deduplication records.
    pub node_records: usize,
    /// Number of peers that have completed a handshake.
    pub contacts: usize,
    /// Number of peers in the address book.
    pub addresses: usize,
    /// Number of peers with outbound connections.
    pub connections: usize,
    /// Number of peers whose data directory id and start count are stored.
    pub disks: usize,
}

impl Node {
    /// Returns the sizes of this node's per-member collections, for leak tests.
    pub fn remembered(&self) -> Remembered {
        let inner = &self.inner;
        let (members, node_records) =
            self.read_local(|table| (table.members().count(), table.node_records()));
        Remembered {
            members,
            node_records,
            contacts: inner.state.directory.contacts(),
            addresses: inner.peers.endpoint().addresses.nodes().len(),
            connections: inner.peers.connected(),
            disks: inner.peer_disks.peers(),
        }
    }
}
