//! The leader's part of a linearizable read (Raft thesis, section 6.4).

#[cfg(test)]
mod tests;

use std::time::Duration;

use evermind_storage::types::LogId;
use openraft::ReadPolicy;
use tokio::time::timeout;

use crate::node::consensus::Raft;
use crate::node::shared::Replica;
use crate::node::writes::writer::Writer;
use crate::peer::PeerEndpoint;

/// Returns the log id that a node must apply before it serves a read, so that the read sees every
/// committed entry and every accepted release. `None` if this node cannot confirm its leadership.
pub(crate) async fn read_log_id(
    raft: &Raft,
    endpoint: &PeerEndpoint,
    replica: &Replica,
    writer: &Writer,
) -> Option<LogId> {
    let accepted = writer.flush_accepted();
    let entry = confirmed(raft, endpoint.config.read_index).await?;
    let Some(accepted) = accepted else {
        return Some(entry);
    };
    accepted.await?;
    replica.table.progress().last_applied.max(Some(entry))
}

/// Runs `ReadIndex` on the leader: returns the log id that a node must apply before it serves a
/// read. `None` if a majority does not confirm this node's leadership within the timeout.
async fn confirmed(raft: &Raft, within: Duration) -> Option<LogId> {
    let linearizer = timeout(within, raft.get_read_linearizer(ReadPolicy::ReadIndex));
    Some(*linearizer.await.ok()?.ok()?.read_log_id().log_id())
}
