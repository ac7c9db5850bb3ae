//! Sends heartbeats while this node leads.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use tokio::time::sleep;

use crate::node::consensus::Raft;

/// Sends heartbeats at the interval `every` while this node is the leader. openraft's own heartbeat
/// timer is disabled, because its interval is also the timeout of a heartbeat, which must be longer.
pub(crate) async fn run(raft: Raft, every: Duration) {
    let mut server_metrics = raft.server_metrics();
    let metrics = raft.metrics();
    loop {
        let leads = server_metrics.wait_until(|now| now.state == ServerState::Leader);
        if leads.await.is_err() || raft.trigger().heartbeat().await.is_err() {
            return;
        }
        // openraft drops a heartbeat while the leader's lease has expired. If replies are late, the
        // lease is valid only for moments, and missing them all would cause an election.
        let acknowledged = metrics.borrow_watched().last_quorum_acked;
        let is_late =
            acknowledged.is_some_and(|at| (every * 5 / 4..4 * every).contains(&at.elapsed()));
        sleep(if is_late { every / 8 } else { every }).await;
    }
}
