//! Resets openraft's backoff when a peer reconnects.

use crate::node::consensus::Raft;
use crate::peer::PeerClient;

/// Runs until consensus stops.
///
/// openraft waits before each request to a peer that it could not reach, and the next wait may
/// begin before the reply to the first request is there. A peer that is back, and its clients,
/// would wait up to three times more.
pub(crate) async fn run(raft: Raft, peers: PeerClient) {
    loop {
        peers.append_connected().await;
        // For all peers. One that is still down costs a request that fails at once.
        if raft.trigger().reset_backoff([]).await.is_err() {
            return;
        }
    }
}
