//! This node's view of the leader, and the conditions that keep it from serving or leading.

use std::sync::atomic::AtomicU64;

use evermind_lock::command::NodeId;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::leader_hint::LeaderHint;
use super::leader_liveness::LeaderLiveness;
use super::replica::Replica;

#[derive(Default)]
pub(crate) struct Leadership {
    pub(crate) leader: watch::Sender<LeaderHint>,
    /// Number of leader changes since the node started.
    pub(crate) changes: AtomicU64,
    pub(crate) liveness: LeaderLiveness,
    /// A leader whose heartbeats arrive, but which this node cannot connect to.
    pub(crate) unreachable: watch::Sender<Option<NodeId>>,
    /// Notified when a peer asks this follower for the leader, perhaps because it cannot reach it.
    pub(crate) in_doubt: Notify,
    /// True while a write to the data directory is stalled: see `tasks::disk_stall`.
    pub(crate) disk_stalled: watch::Sender<bool>,
    /// True once this node is about to stop.
    pub(crate) stopping: watch::Sender<bool>,
}

impl Leadership {
    pub(crate) fn leader(&self) -> LeaderHint {
        *self.leader.borrow()
    }

    pub(crate) fn is_disk_stalled(&self) -> bool {
        *self.disk_stalled.borrow()
    }

    /// Records the duration of the failover that led to `term`, for lease recommendations.
    pub(crate) fn note_election(&self, term: u64, replica: &Replica) {
        if let Some(silence) = self.liveness.silence_before(term, Instant::now()) {
            let now_ms = replica.clock.applied_ms();
            replica.statistics.note_failover(silence, now_ms);
        }
    }
}
