//! This node's view of the leader, and the conditions that keep it from serving or leading.

use std::sync::atomic::{AtomicU64, Ordering};

use evermind_lock::command::NodeId;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::health::Health;
use super::leader_hint::LeaderHint;
use super::leader_liveness::LeaderLiveness;
use super::replica::Replica;
use crate::api::MemberState;
use crate::peer::HealthReport;

/// Keeps a leader that committed nothing from being elected again. It ends, because that node may be
/// the only one that can be elected.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Abstention {
    /// Until then, the node does not campaign. It has the longest log, and would win.
    pub(crate) until: Instant,
    /// Until then, the node lets the others campaign first, and declines transfers. Otherwise two
    /// such nodes could pass the leadership back and forth.
    pub(crate) last_resort_until: Instant,
}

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
    /// Set when this node has stepped down because it committed nothing.
    pub(crate) abstention: watch::Sender<Option<Abstention>>,
    pub(crate) health: Health,
}

impl Leadership {
    pub(crate) fn leader(&self) -> LeaderHint {
        *self.leader.borrow()
    }

    pub(crate) fn is_disk_stalled(&self) -> bool {
        *self.disk_stalled.borrow()
    }

    pub(crate) fn has_stepped_down_recently(&self) -> bool {
        self.abstention
            .borrow()
            .is_some_and(|abstention| Instant::now() < abstention.last_resort_until)
    }

    /// Returns this node's state, as far as the node itself can tell. It is ready if it is healthy.
    pub(crate) fn own_state(&self) -> MemberState {
        let health = &self.health;
        match self.leader() {
            _ if self.is_disk_stalled() => MemberState::DiskStalled,
            LeaderHint::None => MemberState::NoLeader,
            LeaderHint::NotServing { .. } => MemberState::Lagging,
            _ if health.writes_stalled.load(Ordering::Relaxed) => MemberState::WritesStalled,
            _ if health.has_overdue_write() => MemberState::NoLeader,
            _ if !*health.caught_up.borrow() => MemberState::Starting,
            LeaderHint::Remote { leader, .. }
                if health.reported(leader) == Some(MemberState::WritesStalled) =>
            {
                MemberState::NoLeader
            }
            LeaderHint::Local { .. } | LeaderHint::Remote { .. } => MemberState::Healthy,
        }
    }

    /// Returns this node's state for its peers.
    pub(crate) fn report(&self, replica: &Replica) -> HealthReport {
        // Under the lock, so that a higher number never has an older state.
        let mut sent = self.health.reports_sent.lock();
        *sent += 1;
        HealthReport {
            sequence: (replica.incarnation, *sent),
            state: self.own_state(),
            declines_leadership: self.has_stepped_down_recently(),
        }
    }

    /// Records the duration of the failover that led to `term`, for lease recommendations.
    pub(crate) fn note_election(&self, term: u64, replica: &Replica) {
        if let Some(silence) = self.liveness.silence_before(term, Instant::now()) {
            let now_ms = replica.clock.applied_ms();
            replica.statistics.note_failover(silence, now_ms);
        }
    }
}
