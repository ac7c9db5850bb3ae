//! The leader's part of a linearizable read (Raft thesis, section 6.4).
//!
//! openraft 0.10.0-alpha.37 also counts replies to appends as proof of leadership, and matches them
//! with requests by log id. An empty append has the log id of the one before it. So an old reply
//! can pass for the reply to a request that was sent after the read began, and a deposed leader
//! would serve the read. Only heartbeats count here: each has its own reply.

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use evermind_storage::types::LogId;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use crate::node::consensus::Raft;
use crate::node::shared::Replica;
use crate::node::writes::writer::Writer;
use crate::peer::{HeartbeatAcks, PeerEndpoint};

/// Returns the log id that a node must apply before it serves a read, so that the read sees every
/// committed entry and every accepted release. `None` if this node cannot confirm its leadership.
pub(crate) async fn read_log_id(
    raft: &Raft,
    endpoint: &PeerEndpoint,
    replica: &Replica,
    writer: &Writer,
) -> Option<LogId> {
    let accepted = writer.flush_accepted();
    let entry = confirmed(raft, &endpoint.heartbeats, endpoint.config.read_index).await?;
    let Some(accepted) = accepted else {
        return Some(entry);
    };
    accepted.await?;
    replica.table.progress().last_applied.max(Some(entry))
}

/// Runs `ReadIndex` on the leader: returns the log id that a node must apply before it serves a
/// read. `None` if a majority does not confirm this node's leadership within the timeout.
async fn confirmed(raft: &Raft, acks: &HeartbeatAcks, within: Duration) -> Option<LogId> {
    let mut acks = acks.subscribe();
    let confirm = async {
        // This sends the heartbeats. The entry is one of the leader's own term.
        let linearizer = raft.get_read_linearizer(ReadPolicy::ReadIndex).await.ok()?;
        let entry = *linearizer.read_log_id().log_id();
        let metrics = raft.server_metrics();
        let mut agreed = BTreeSet::from([metrics.borrow_watched().id]);
        loop {
            let members = metrics.borrow_watched().membership_config.clone();
            let mut configs = members.membership().get_joint_config().iter();
            if configs.all(|voters| 2 * voters.intersection(&agreed).count() > voters.len()) {
                return Some(entry);
            }
            agreed.insert(acks.next(**entry.committed_leader_id()).await?);
        }
    };
    timeout(within, confirm).await.ok()?
}
