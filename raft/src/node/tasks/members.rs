//! Keeps this node's connections in sync with the cluster membership.

use std::collections::BTreeSet;
use std::sync::Arc;

use evermind_lock::member::Member;

use crate::node::membership::peer_disks::PeerDisks;
use crate::node::shared::{PeerDirectory, Replica};
use crate::peer::PeerClient;

/// Learns the addresses of new members, and forgets removed ones. Runs until the node stops.
pub(crate) async fn run(
    replica: Arc<Replica>,
    directory: Arc<PeerDirectory>,
    peers: PeerClient,
    peer_disks: Arc<PeerDisks>,
) {
    let mut changes = replica.members.subscribe();
    let book = &peers.endpoint().addresses;
    loop {
        changes.mark_unchanged();
        let members: Vec<Member> = replica.read(|table| table.members().cloned().collect());
        let others = members.iter().filter(|member| member.node != replica.id);
        for member in others.filter(|member| !member.info.peer.is_empty()) {
            book.set(member.node, member.info.peer.clone());
            // Connect eagerly: a node that was removed while it was down learns that from its
            // peers.
            peers.connect(member.node);
        }
        let known: BTreeSet<_> = book.nodes().into_iter().collect();
        let removed = replica.read(|table| {
            let removed = known.into_iter().filter(|node| table.is_removed(*node));
            removed.collect::<Vec<_>>()
        });
        for node in removed {
            tracing::info!(node, "the node was removed from the cluster");
            peers.forget(node);
            directory.forget(node);
            peer_disks.forget(node);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
