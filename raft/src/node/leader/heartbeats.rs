//! Sends heartbeats while this node leads.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use crate::node::consensus::Raft;

/// Sends heartbeats at the interval `every` while this node is the leader. openraft's own heartbeat
/// timer is disabled, because its interval is also the timeout of a heartbeat, which must be longer.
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
