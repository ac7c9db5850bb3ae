//! Resets openraft's backoff when a peer reconnects.

use crate::node::consensus::Raft;
use crate::peer::PeerClient;

/// Resets the backoff on each reconnect, until Raft stops. Otherwise replication to a peer that is
/// back could be delayed by up to three more backoff periods.
pub(crate) async fn run(raft: Raft, peers: PeerClient) {
    loop {
        peers.append_connected().await;
        // For all peers. One that is still down costs a request that fails at once.
        if raft.trigger().reset_backoff([]).await.is_err() {
            return;
        }
    }
}
