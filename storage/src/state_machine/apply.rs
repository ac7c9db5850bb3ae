//! openraft's state machine, implemented on the lock table.

use std::io;
use std::sync::Arc;

use evermind_lock::command::Action;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::outcome::Event;
use evermind_lock::table::{ApplyBudget, EntryContext};
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};

use super::observer::{Applied, Observer};
use super::shared_table::{SharedTable, StateMachineHandle};
use super::snapshot::{SnapshotBuilder, SnapshotFile, SnapshotOrigin, SnapshotStore};
use crate::blocking::{BlockingExecutor, offload};
use crate::entry::LogIdRecord;
use crate::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig};

/// Maximum entries applied each time the lock table's mutex is taken, so that readers wait less
/// than 1 ms. `evermind_lock::table::ApplyBudget` separately limits the expirations per entry.
const BATCH_ENTRIES_MAX: usize = 64;

type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// Applies committed entries to the lock table, and builds and installs its snapshots.
pub struct StateMachine {
    pub(super) table: Arc<SharedTable>,
    pub(super) snapshots: Arc<SnapshotStore>,
    pub(super) executor: Arc<dyn BlockingExecutor>,
    pub(super) observer: Arc<dyn Observer>,
    pub(super) apply_budget: ApplyBudget,
    /// The results of the current batch. Reused to avoid allocations.
    pub(super) applied: Vec<Applied>,
    pub(super) events: Vec<(u64, Event)>,
    pub(super) lock_events: Vec<(u64, LockEvent)>,
}

impl StateMachine {
    /// Returns a handle for reading the lock table.
    pub fn handle(&self) -> StateMachineHandle {
        StateMachineHandle(Arc::clone(&self.table))
    }

    /// Returns this node's snapshot store.
    pub fn snapshots(&self) -> Arc<SnapshotStore> {
        Arc::clone(&self.snapshots)
    }

    pub(crate) fn snapshot_builder(&self) -> SnapshotBuilder {
        SnapshotBuilder::new(
            Arc::clone(&self.table),
            Arc::clone(&self.snapshots),
            Arc::clone(&self.executor),
            Arc::clone(&self.observer),
        )
    }

    /// Applies a batch of entries. Notifies the observer first and then the proposers.
    fn apply_batch(
        &mut self,
        mut batch: Vec<Result<EntryResponder<TypeConfig>, io::Error>>,
    ) -> io::Result<()> {
        // Clone shared commands (the log or a follower still needs them) before the lock is taken,
        // not while readers wait.
        for (entry, _) in batch.iter_mut().flatten() {
            if let EntryPayload::Normal(proposal) = &mut entry.payload {
                Arc::make_mut(&mut proposal.command);
            }
        }
        self.applied.clear();
        self.events.clear();
        let mut responders = Vec::with_capacity(batch.len());
        let mut failure = None;
        let mut raised = Vec::new();
        let mut state = self.table.write();
        // The entries before a failed one are applied and reported as usual.
        for item in batch {
            let (entry, responder) = match item {
                Ok(item) => item,
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            };
            let log_id = entry.log_id;
            let first_event = self.lock_events.len();
            let is_expire = matches!(&entry.payload, EntryPayload::Normal(proposal) if matches!(proposal.command.action, Action::Expire));
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => {
                    state.membership = StoredMembership::new(Some(log_id), membership);
                }
                EntryPayload::Normal(proposal) => {
                    let LogIdRecord { term, index } = log_id.into();
                    let at = EntryContext {
                        log_index: index,
                        term,
                        stamp: Some(proposal.stamp),
                    };
                    let command = Arc::unwrap_or_clone(proposal.command);
                    let operation = command.operation.map(|operation| operation.id);
                    let decision = state.table.apply(at, command, &mut raised);
                    let applied = Applied {
                        log_index: index,
                        operation,
                        decision,
                    };
                    self.observer.inspect(&state.table, &applied, &raised);
                    self.events
                        .extend(raised.drain(..).map(|event| (index, event)));
                    let lock_events = state.table.take_lock_events();
                    self.lock_events
                        .extend(lock_events.map(|event| (index, event)));
                    self.applied.push(applied);
                }
            }
            state.last_applied = Some(log_id);
            let is_tick = is_expire && self.lock_events.len() == first_event;
            state.trailing_ticks = if is_tick { state.trailing_ticks + 1 } else { 0 };
            self.observer
                .record(&state.table, log_id.index, &self.lock_events[first_event..]);
            responders.extend(responder);
        }
        let progress = state.progress();
        drop(state);
        self.observer.watched(&mut self.lock_events, progress);
        // The observer comes before the proposers: when a proposer learns that its entry was
        // applied, the outcome is already known.
        self.observer.applied(&self.applied, &self.events, progress);
        for responder in responders {
            responder.send(());
        }
        failure.map_or(Ok(()), Err)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        self.table
            .read(|state| Ok((state.last_applied, state.membership.clone())))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        // Batches contain only entries that are ready: the lock is never held while waiting for
        // more.
        let mut batches = entries.ready_chunks(BATCH_ENTRIES_MAX);
        while let Some(batch) = batches.next().await {
            self.apply_batch(batch)?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshot_builder().with_current_state()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        // openraft decides by the metadata, so it must describe the file.
        if snapshot.snapshot_meta() != *meta {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "the snapshot file has metadata {}, but {meta} was expected",
                    snapshot.snapshot_meta()
                ),
            ));
        }
        // A follower whose next entry the leader has purged gets the whole table instead (Raft
        // paper, section 7).
        let live = Arc::clone(&self.table);
        let snapshots = Arc::clone(&self.snapshots);
        let budget = self.apply_budget;
        let progress = offload(&*self.executor, "snapshot-install", move || {
            // 1. Load the table. A snapshot that cannot be loaded must not replace the current one.
            let table = snapshot.load()?.with_budget(budget);
            let upto = snapshot.meta().last_applied();
            // 2. Commit the file. If the process exits after this, the next start restores from it.
            let current = snapshots.commit(&snapshot, SnapshotOrigin::Installed)?;
            if current.meta() != snapshot.meta() {
                return Err(io::Error::other(format!(
                    "{} is newer than the snapshot to install",
                    current.path().display()
                )));
            }
            // 3. Replace the table. Its entries count as durable first, so that the checkpointer
            //    does not wait for a log that may never have had them.
            live.set_installed(upto);
            Ok(live.replace(table, snapshot.meta()))
        })
        .await?;
        self.observer.replaced(progress);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.snapshots.current().map(Into::into))
    }
}
