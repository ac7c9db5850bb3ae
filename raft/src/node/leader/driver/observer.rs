//! Collects the input of the engine, without waiting.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::disk::Disk;
use evermind_storage::log::{LogStore, VoteWrite};
use evermind_storage::types::{LogId, TypeConfig};
use openraft::async_runtime::{Instant as _, WatchReceiver as _};
use openraft::{RaftMetrics, ServerState};
use tokio::time::Instant;

use crate::node::consensus::Raft;
use crate::node::leader::engine::{Following, Leading, Observation, Peer, Role, Writes};
use crate::node::leader::transfer::silence;
use crate::node::membership::peer_disks::PeerDisks;
use crate::node::shared::{Leadership, PeerDirectory, Replica};
use crate::node::timing::Timing;
use crate::node::writes::writer::Writer;
use crate::peer::PeerClient;

type Metrics = RaftMetrics<TypeConfig>;

/// The parts of a node that the decisions about leadership depend on.
pub(crate) struct Observer {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) directory: Arc<PeerDirectory>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) raft: Raft,
    pub(crate) peers: PeerClient,
    pub(crate) log: LogStore,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) peer_disks: Arc<PeerDisks>,
    pub(crate) timing: Timing,
}

impl Observer {
    /// Returns the node's situation. `elected` keeps the term and the time of this node's election.
    pub(super) fn observe(
        &self,
        metrics: &Metrics,
        vote_write: VoteWrite,
        jitter: u8,
        elected: &mut Option<(u64, Instant)>,
    ) -> Observation {
        self.record_term(metrics, elected);
        let membership = metrics.membership_config.membership();
        let others = membership.voter_ids().filter(|node| *node != metrics.id);
        let role = match (*elected, metrics.current_leader) {
            (Some((_, since)), _) => Role::Leader(self.leading(metrics, since)),
            (None, Some(leader)) if leader != metrics.id => {
                Role::Follower(self.following(leader, metrics.current_term))
            }
            (None, _) => Role::Leaderless,
        };
        let position = |id: LogId| (**id.committed_leader_id(), id.index);
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let applied = self.replica.table.progress().last_applied;
        Observation {
            id: metrics.id,
            leader_preference: self.peers.endpoint().leader_preference,
            term: metrics.current_term,
            role,
            voter_sets: membership.get_joint_config().clone(),
            peers: (others.map(|node| (node, self.peer(metrics, node)))).collect(),
            last_entry: last.map(position).unwrap_or_default(),
            applied_term: applied.map_or(0, |id| position(id).0),
            vote_write,
            pending_syncs: [self.log.pending_write(), self.peer_disks.pending_write()],
            pending_read: self.disk.pending_read(),
            is_snapshot_damaged: self.directory.is_snapshot_damaged.load(Ordering::Relaxed),
            has_unrecorded_peer: self.peer_disks.has_unrecorded_start(),
            writes: self.writes(metrics),
            is_stopping: self.leadership.is_stopping.load(Ordering::Relaxed),
            jitter,
        }
    }

    /// Keeps the records of a term that this node leads.
    fn record_term(&self, metrics: &Metrics, elected: &mut Option<(u64, Instant)>) {
        let term = metrics.current_term;
        let now = Instant::now();
        if metrics.state != ServerState::Leader {
            *elected = None;
        } else if elected.is_none_or(|(known, _)| known != term) {
            *elected = Some((term, now));
            self.leadership.note_election(term, &self.replica);
            self.leadership.liveness.lead(term);
        }
        // The term's clock must run before anything is proposed.
        self.replica.clock.set_term(elected.map(|(term, _)| term));
        if elected.is_some() {
            let mut ages = self.leadership.health.entry_ages.lock();
            ages.record(term, metrics.last_log_index.unwrap_or(0), now);
        }
    }

    fn leading(&self, metrics: &Metrics, since: Instant) -> Leading {
        let mut voters = metrics.membership_config.membership().voter_ids();
        let acknowledged = metrics.last_quorum_acked.map(|at| at.elapsed());
        let quorum_silence = if voters.all(|node| node == metrics.id) {
            Duration::ZERO
        } else {
            since.elapsed().min(acknowledged.unwrap_or(Duration::MAX))
        };
        let committed = metrics.local_committed.map_or(0, |id| id.index);
        let ages = &self.leadership.health.entry_ages;
        Leading {
            quorum_silence,
            pending_for: ages.lock().lag(committed, Instant::now()),
            progress: self.progress(metrics, committed),
        }
    }

    /// Returns [`Leading::progress`]. It changes while a voter that lacks the entry is catching up.
    fn progress(&self, metrics: &Metrics, committed: u64) -> Option<(u64, u64)> {
        if metrics.last_log_index <= Some(committed) {
            return None;
        }
        let replication = metrics.replication.as_ref()?;
        let voters = metrics.membership_config.membership().voter_ids();
        let voters = voters.map(|node| {
            let stored = replication.get(&node).copied().flatten();
            let stored = stored.map_or(0, |id| id.index).min(committed + 1);
            stored + self.peers.endpoint().links.snapshot_progress(node)
        });
        Some((committed, voters.sum()))
    }

    fn following(&self, leader: NodeId, term: u64) -> Following {
        let liveness = &self.leadership.liveness;
        let now = Instant::now();
        let heard = self.peers.last_heard(leader);
        Following {
            leader,
            silence: liveness.silence(leader, term, now),
            resigned_for: liveness.resigned_for(term, now),
            has_rejected_successor: liveness.has_rejected_successor(term),
            last_heard: heard.map_or(Duration::MAX, |at| at.elapsed()),
            lag: liveness.lag(leader, self.replica.applied_index(), now),
            link: self.peers.link_state(leader),
        }
    }

    fn peer(&self, metrics: &Metrics, node: NodeId) -> Peer {
        Peer {
            leader_preference: self.directory.preferences.borrow().of(node),
            link: self.peers.link_state(node),
            silence: silence(metrics, node),
            report: (self.leadership.health).recent_report(node, self.timing.election_timeout),
        }
    }

    fn writes(&self, metrics: &Metrics) -> Writes {
        let operations = self.writer.lock();
        // A short write can pass an MTU black hole that stops the longer requests before it.
        let stuck = operations.oldest_request_sequence();
        let newest_pending_operation = operations.newest_sequence();
        drop(operations);
        let applied = &self.leadership.health.last_own_write;
        let applied = applied.load(Ordering::Relaxed);
        Writes {
            applied_operation: stuck.map_or(applied, |stuck| applied.min(stuck - 1)),
            newest_pending_operation,
            applied_index: self.replica.applied_index(),
            last_index: metrics.last_log_index.unwrap_or(0),
        }
    }
}
