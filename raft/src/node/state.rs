//! Creates the shared parts of a node before consensus starts, and reports applied entries to them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use evermind_advice::SharedStatistics;
use evermind_advice::history::{LogPoint, Moment};
use evermind_advice::retry_costs::RetryCosts;
use evermind_lock::command::NodeId;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::outcome::{Event, Outcome};
use evermind_lock::table::LockTable;
use evermind_storage::state_machine::{Applied, Observer, Progress, StateMachineHandle};
use tokio::sync::watch;

use super::lock_history::LockHistory;
use super::shared::{
    Counters, DeadlineWaker, LeaderHint, Leadership, PeerDirectory, Replica, ScriptCache, Shutdown,
    applied_index,
};
use super::time::clock::Clocks;
use super::time::cluster_clock::ClusterClock;
use super::watch::LockEventLog;
use super::writes::writer::{ProposerQueue, Writer};
use crate::peer::{AddressBook, CommitNotices};

/// The parts of a node that its tasks share. As the state machine's [`Observer`], it passes the
/// results of each applied entry to the parts that need them.
pub(crate) struct NodeState {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) directory: Arc<PeerDirectory>,
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) commit_notices: Arc<CommitNotices>,
    pub(crate) lock_events: Arc<LockEventLog>,
    pub(crate) history: Arc<LockHistory>,
    pub(crate) counters: Counters,
    pub(crate) scripts: ScriptCache,
    pub(crate) retry_costs: RetryCosts,
}

impl NodeState {
    pub(crate) fn new(
        id: NodeId,
        incarnation: u64,
        clocks: Arc<dyn Clocks>,
        table: StateMachineHandle,
        addresses: AddressBook,
        history: LockHistory,
    ) -> (Arc<Self>, ProposerQueue) {
        let progress = table.progress();
        let clock = Arc::new(ClusterClock::new(clocks, progress.now_ms));
        let leadership = Leadership::default();
        let (writer, queue) = Writer::new(
            id,
            incarnation,
            table.clone(),
            Arc::clone(&clock),
            leadership.leader.clone(),
        );
        let replica = Replica {
            id,
            incarnation,
            table,
            clock,
            deadline: DeadlineWaker::new(progress.next_deadline_ms),
            applied: watch::Sender::new(applied_index(&progress)),
            members: watch::Sender::default(),
            statistics: Arc::new(SharedStatistics::new(progress.now_ms)),
        };
        let state = Self {
            replica: Arc::new(replica),
            leadership: Arc::new(leadership),
            directory: Arc::new(PeerDirectory::new(addresses)),
            shutdown: Arc::default(),
            writer,
            commit_notices: Arc::default(),
            lock_events: Arc::new(LockEventLog::new(applied_index(&progress))),
            history: Arc::new(history),
            counters: Counters::default(),
            scripts: ScriptCache::default(),
            retry_costs: RetryCosts::new(std::time::Instant::now()),
        };
        (Arc::new(state), queue)
    }
}

/// Returns the index and the time of the last applied entry.
pub(super) fn log_point(progress: &Progress) -> LogPoint {
    LogPoint {
        log_index: applied_index(progress),
        at: Moment {
            cluster_ms: progress.now_ms,
            wall_ms: progress.wall_ms,
        },
    }
}

/// Returns `true` if `follower` must be told at once that `entry` is committed: the entry came from
/// that follower, or is not a routine lock or session operation.
fn needs_commit_notice(entry: &Applied, follower: NodeId) -> bool {
    let is_routine = matches!(
        entry.decision.outcome,
        Outcome::Granted(_)
            | Outcome::Extended { .. }
            | Outcome::Released { .. }
            | Outcome::ReleaseDeferred { .. }
            | Outcome::Compared(_)
            | Outcome::SessionOpen { .. }
            | Outcome::SessionsKept(_)
    );
    !is_routine || entry.operation.is_some_and(|id| id.node == follower)
}

impl Observer for NodeState {
    fn on_command(&self, table: &LockTable, entry: &Applied, events: &[Event]) {
        self.writer.capture_details(table, entry, events);
    }

    fn on_entry(&self, table: &LockTable, log_index: u64, events: &[(u64, LockEvent)]) {
        let at = Moment {
            cluster_ms: table.now_ms(),
            wall_ms: table.wall_ms(),
        };
        self.history.record(LogPoint { log_index, at }, events);
        for wait in table.ended_waits(events) {
            self.replica.statistics.ended_waits.add(wait);
        }
    }

    fn persist(&self) {
        self.history.persist();
    }

    fn applied(&self, batch: &[Applied], events: &[(u64, Event)], progress: Progress) {
        self.replica.progressed(&progress);
        self.replica.members.send_if_modified(|changes| {
            std::mem::replace(changes, progress.member_changes) != progress.member_changes
        });
        let operations = batch.iter().filter_map(|entry| entry.operation);
        let own = operations
            .filter(|id| (id.node, id.incarnation) == (self.replica.id, self.replica.incarnation));
        if let Some(sequence) = own.map(|id| id.sequence).max() {
            self.leadership
                .health
                .last_own_write
                .fetch_max(sequence, Ordering::Relaxed);
        }
        self.writer.applied(batch, events, applied_index(&progress));
        self.commit_notices
            .notify_now(applied_index(&progress), |follower| {
                // An event may complete a wait on any node.
                !events.is_empty()
                    || batch.is_empty()
                    || batch
                        .iter()
                        .any(|entry| needs_commit_notice(entry, follower))
            });
    }

    fn on_lock_events(&self, events: &mut Vec<(u64, LockEvent)>, progress: Progress) {
        // Every node applies every entry. Only the leader of the entries' term counts their events,
        // so that a sum over the nodes does not count an event several times.
        let term = progress.last_applied.map(|id| **id.committed_leader_id());
        if let LeaderHint::Local { term: own } = self.leadership.leader()
            && term == Some(own)
        {
            self.counters.count(events);
        }
        self.replica.statistics.count(events);
        self.lock_events.append(events, applied_index(&progress));
    }

    fn on_snapshot_installed(&self, progress: Progress) {
        self.lock_events.restart(applied_index(&progress));
        self.replica.statistics.restart(progress.now_ms);
        if !evermind_lock::mutant!(HistoryGapHidden) {
            self.history.skip_to(log_point(&progress));
        }
        self.replica.progressed(&progress);
        self.replica.members.send_replace(progress.member_changes);
        evermind_lock::mutant!(SnapshotSettlesNothing: return);
        self.writer.table_replaced(applied_index(&progress));
    }
}
