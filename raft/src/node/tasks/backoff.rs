//! Resets openraft's backoff when a peer reconnects.

use crate::node::consensus::Raft;
use crate::peer::PeerClient;

/// Resets openraft's replication backoff whenever a peer reconnects, so that replication resumes at
/// once instead of up to three backoff periods later. Runs until Raft stops.
pub(crate) async fn run(raft: Raft, peers: PeerClient) {
    loop {
        peers.append_connected().await;
        // For all peers. One that is still down costs a request that fails at once.
        if raft.trigger().reset_backoff([]).await.is_err() {
            return;
        }
    }
}
