//! How much a node remembers of the others.

use crate::node::Node;

/// How many nodes are remembered, in each place. A removed node is forgotten in all of them, so that nothing grows while
/// nodes are replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Remembered {
    /// In the replicated list of members.
    pub members: usize,
    /// Nodes whose operations are remembered.
    pub node_records: usize,
    /// Peers that this node has met.
    pub contacts: usize,
    /// Peers whose address it knows.
    pub addresses: usize,
    /// Peers to which it connects.
    pub connections: usize,
    /// Peers whose disks it would recognise.
    pub disks: usize,
}

impl Node {
    /// Counts the nodes that this one remembers.
    pub fn remembered(&self) -> Remembered {
        let inner = &self.inner;
        let (members, node_records) =
            (inner.state.table).read(|table| (table.members().count(), table.node_records()));
        Remembered {
            members,
            node_records,
            contacts: inner.state.peers.contacts(),
            addresses: inner.peers.endpoint().addresses.nodes().len(),
            connections: inner.peers.connected(),
            disks: inner.witness.peers(),
        }
    }
}
