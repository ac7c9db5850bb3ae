//! Sends heartbeats while this node leads.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use crate::node::consensus::Raft;

/// Triggers the leader's heartbeats until Raft stops. If openraft scheduled them, its timer would
/// have to fire five times as often on every node.
pub(crate) async fn run(raft: Raft, every: Duration) {
    let mut server_metrics = raft.server_metrics();
    loop {
        let leads = server_metrics.wait_until(|now| now.state == ServerState::Leader);
        if leads.await.is_err() || raft.trigger().heartbeat().await.is_err() {
            return;
        }
        tokio::time::sleep(every).await;
    }
}
