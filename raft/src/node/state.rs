//! The state that the parts of a node share. It exists before consensus starts.

use std::sync::Arc;

use evermind_advice::SharedStatistics;
use evermind_advice::history::{LastEntry, SharedHistory};
use evermind_lock::command::NodeId;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::outcome::{Event, Outcome};
use evermind_lock::table::LockTable;
use evermind_storage::state_machine::{Applied, Observer, Progress, StateMachineHandle};
use tokio::sync::{Notify, watch};

use super::shared::counters::Counters;
use super::shared::deadline_waker::DeadlineWaker;
use super::shared::leader_hint::LeaderHint;
use super::shared::leader_liveness::LeaderLiveness;
use super::shared::peer_directory::PeerDirectory;
use super::shared::shutdown::Shutdown;
use super::time::clock::Clocks;
use super::time::cluster_clock::ClusterClock;
use super::watch::LockEventLog;
use super::writes::writer::{ProposerQueue, Writer};
use crate::log_throttle::PeerLogThrottle;
use crate::peer::{AddressBook, CommitNotices};

pub(crate) struct NodeState {
    pub(crate) id: NodeId,
    /// Number of times that a node has started on this data directory.
    pub(crate) incarnation: u64,
    pub(crate) table: StateMachineHandle,
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) peers: PeerDirectory,
    pub(crate) commit_notices: Arc<CommitNotices>,
    pub(crate) shutdown: Shutdown,
    pub(crate) deadline: DeadlineWaker,
    pub(crate) leader: watch::Sender<LeaderHint>,
    pub(crate) leader_liveness: LeaderLiveness,
    /// Notified when a leadership transfer request arrives, which voids the leader's lease.
    pub(crate) leader_transfer: Notify,
    /// A leader whose heartbeats arrive, but which this node cannot connect to.
    pub(crate) unreachable_leader: watch::Sender<Option<NodeId>>,
    /// Notified when a peer asks this follower for the leader, perhaps because it cannot reach it.
    pub(crate) leader_in_doubt: Notify,
    /// True while a write to the data directory is stalled: see `tasks::disk_stall`.
    pub(crate) disk_stalled: watch::Sender<bool>,
    /// Notified when this node's snapshot could not be read, or a peer rejected it.
    pub(crate) snapshot_failed: Notify,
    pub(crate) applied: watch::Sender<u64>,
    /// Number of membership changes: see [`LockTable::member_changes`].
    pub(crate) members: watch::Sender<u64>,
    pub(crate) log_throttle: PeerLogThrottle,
    pub(crate) lock_events: Arc<LockEventLog>,
    pub(crate) statistics: Arc<SharedStatistics>,
    pub(crate) history: Arc<SharedHistory>,
    pub(crate) counters: Counters,
}

impl NodeState {
    pub(crate) fn new(
        id: NodeId,
        incarnation: u64,
        clocks: Arc<dyn Clocks>,
        table: StateMachineHandle,
        addresses: AddressBook,
    ) -> (Arc<Self>, ProposerQueue) {
        let progress = table.progress();
        let clock = Arc::new(ClusterClock::new(clocks, progress.now_ms));
        let leader = watch::Sender::new(LeaderHint::None);
        let (writer, queue) = Writer::new(
            id,
            incarnation,
            table.clone(),
            Arc::clone(&clock),
            leader.clone(),
        );
        let state = Self {
            id,
            incarnation,
            clock,
            writer,
            peers: PeerDirectory::new(addresses),
            commit_notices: Arc::default(),
            shutdown: Shutdown::default(),
            deadline: DeadlineWaker::new(progress.next_deadline_ms),
            leader,
            leader_liveness: LeaderLiveness::default(),
            leader_transfer: Notify::new(),
            unreachable_leader: watch::Sender::default(),
            leader_in_doubt: Notify::new(),
            snapshot_failed: Notify::new(),
            disk_stalled: watch::Sender::default(),
            applied: watch::Sender::new(applied_index(&progress)),
            members: watch::Sender::default(),
            log_throttle: PeerLogThrottle::default(),
            lock_events: Arc::new(LockEventLog::new(applied_index(&progress))),
            statistics: Arc::new(SharedStatistics::new(progress.now_ms)),
            history: Arc::new(SharedHistory::new(last_entry(&progress))),
            counters: Counters::default(),
            table,
        };
        (Arc::new(state), queue)
    }

    pub(crate) fn leader(&self) -> LeaderHint {
        *self.leader.borrow()
    }

    pub(crate) fn is_disk_stalled(&self) -> bool {
        *self.disk_stalled.borrow()
    }

    /// Records the duration of the failover that led to `term`, for lease recommendations.
    pub(crate) fn note_election(&self, term: u64) {
        if let Some(silence) = self
            .leader_liveness
            .silence_before(term, tokio::time::Instant::now())
        {
            self.statistics
                .note_failover(silence, self.clock.applied_ms());
        }
    }

    pub(crate) fn applied_index(&self) -> u64 {
        *self.applied.borrow()
    }

    /// Records that this node has finished replaying its log after startup. Entries applied from
    /// now on are recent, so their timestamps can be used to estimate the current time.
    pub(crate) fn caught_up(&self) {
        self.clock.caught_up(self.table.read(LockTable::wall_ms));
        self.writer.caught_up();
    }

    fn progressed(&self, progress: &Progress) {
        // The clock comes before the index: a reader of the index must not see an older time.
        self.clock.applied(progress);
        self.applied.send_replace(applied_index(progress));
        let deadline_ms = progress.next_deadline_ms;
        evermind_lock::mutant!(EndsLate: let deadline_ms = deadline_ms.map(|ms| ms.saturating_add(700)));
        self.deadline.set_next(deadline_ms);
    }
}

pub(super) fn applied_index(progress: &Progress) -> u64 {
    progress.last_applied.map_or(0, |log_id| log_id.index)
}

fn last_entry(progress: &Progress) -> LastEntry {
    LastEntry {
        log_index: applied_index(progress),
        cluster_ms: progress.now_ms,
        wall_ms: progress.wall_ms,
    }
}

/// Returns `true` if `follower` must be told at once that `entry` is committed: the entry came from
/// that follower, or is not a routine lock or session operation.
fn concerns(entry: &Applied, follower: NodeId) -> bool {
    let is_routine = matches!(
        entry.decision.outcome,
        Outcome::Granted(_)
            | Outcome::Extended { .. }
            | Outcome::Released
            | Outcome::SessionOpen { .. }
            | Outcome::SessionsKept(_)
    );
    !is_routine || entry.operation.is_some_and(|id| id.node == follower)
}

impl Observer for NodeState {
    fn inspect(&self, table: &LockTable, entry: &Applied, events: &[Event]) {
        self.writer.capture_details(table, entry, events);
    }

    fn applied(&self, batch: &[Applied], events: &[(u64, Event)], progress: Progress) {
        self.progressed(&progress);
        self.members.send_if_modified(|changes| {
            std::mem::replace(changes, progress.member_changes) != progress.member_changes
        });
        self.writer.applied(batch, events, applied_index(&progress));
        self.commit_notices
            .hurry(applied_index(&progress), |follower| {
                // An event may complete a wait on any node.
                !events.is_empty()
                    || batch.is_empty()
                    || batch.iter().any(|entry| concerns(entry, follower))
            });
    }

    fn watched(&self, events: &mut Vec<(u64, LockEvent)>, progress: Progress) {
        let term = progress.last_applied.map(|id| **id.committed_leader_id());
        if let LeaderHint::Local { term: own } = self.leader()
            && term == Some(own)
        {
            self.counters.count(events);
        }
        self.statistics.count(events);
        self.history.record(events, last_entry(&progress));
        self.lock_events.append(events, applied_index(&progress));
    }

    fn replaced(&self, progress: Progress) {
        self.lock_events.restart(applied_index(&progress));
        self.statistics.restart(progress.now_ms);
        if !evermind_lock::mutant!(HistoryGapHidden) {
            self.history.restart(last_entry(&progress));
        }
        self.progressed(&progress);
        self.members.send_replace(progress.member_changes);
        evermind_lock::mutant!(SnapshotSettlesNothing: return);
        self.writer.table_replaced(applied_index(&progress));
    }
}
