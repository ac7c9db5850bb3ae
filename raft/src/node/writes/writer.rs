//! Submits operations to the proposer, and answers them when this node applies their entries.

mod accept;
mod applied;
mod submit;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use evermind_admission::Permit;
use evermind_lock::command::{Action, Command, NodeId, OpId};
use evermind_lock::table::LockTable;
use evermind_storage::state_machine::StateMachineHandle;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, watch};

pub(crate) use self::submit::{LEADER_WAIT_MAX, Submitted};
use super::operations::Operations;
use crate::api::NodeError;
use crate::log_throttle::PeerLogThrottle;
use crate::node::shared::LeaderHint;
use crate::node::time::cluster_clock::ClusterClock;

/// Maximum number of queued forwarded commands. Beyond it, the connection applies backpressure.
const FORWARDED_MAX: usize = 4_096;

#[derive(Clone)]
pub(crate) struct Forwarded {
    /// The term in which this node accepted the command. It is not proposed in a later term.
    pub(crate) term: u64,
    pub(crate) command: Command,
}

/// The entry to the write path, for the operations of clients and of this node.
pub(crate) struct Writer {
    node: NodeId,
    table: StateMachineHandle,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) leader: watch::Sender<LeaderHint>,
    /// True once this node has applied everything that was committed when it started.
    has_replayed: AtomicBool,
    /// Locked while the table is locked, so never read the table while holding this mutex.
    operations: Mutex<Operations>,
    unsent: mpsc::UnboundedSender<u64>,
    /// Tells the proposer to read [`Operations::held_until`] again.
    pub(super) held: Notify,
    forwarded: mpsc::Sender<Forwarded>,
    rejected: mpsc::UnboundedSender<Forwarded>,
    log_throttle: PeerLogThrottle,
}

/// The input queues of the task that proposes commands to Raft.
pub(crate) struct ProposerQueue {
    /// Sequence numbers of this node's new operations. Each sweep empties the channel, even while
    /// nothing can be proposed, so it has the numbers of 25 ms. The operations themselves are in
    /// [`Operations`], where a cancellation or a timeout removes them.
    pub(crate) unsent: mpsc::UnboundedReceiver<u64>,
    /// Up to [`FORWARDED_MAX`] commands. Their callers are at other nodes, so each is proposed.
    pub(crate) forwarded: mpsc::Receiver<Forwarded>,
    /// Commands forwarded by other nodes that Raft rejected, to be proposed again. The open
    /// operations of those nodes bound them, and the end of the term drops them. A leader whose
    /// proposals Raft keeps rejecting steps down.
    pub(crate) rejected: mpsc::UnboundedReceiver<Forwarded>,
}

impl Writer {
    pub(crate) fn new(
        node: NodeId,
        incarnation: u64,
        table: StateMachineHandle,
        clock: Arc<ClusterClock>,
        leader: watch::Sender<LeaderHint>,
    ) -> (Arc<Self>, ProposerQueue) {
        #[expect(clippy::disallowed_methods, reason = "see `ProposerQueue::unsent`")]
        let (unsent, unsent_queue) = mpsc::unbounded_channel();
        #[expect(clippy::disallowed_methods, reason = "see `ProposerQueue::rejected`")]
        let (rejected, rejected_queue) = mpsc::unbounded_channel();
        let (forwarded, forwarded_queue) = mpsc::channel(FORWARDED_MAX);
        let writer = Self {
            node,
            table,
            clock,
            leader,
            has_replayed: AtomicBool::new(false),
            operations: Mutex::new(Operations::new(node, incarnation)),
            unsent,
            held: Notify::new(),
            forwarded,
            rejected,
            log_throttle: PeerLogThrottle::default(),
        };
        let queue = ProposerQueue {
            unsent: unsent_queue,
            forwarded: forwarded_queue,
            rejected: rejected_queue,
        };
        (Arc::new(writer), queue)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Operations> {
        self.operations.lock()
    }

    pub(super) fn leader(&self) -> LeaderHint {
        *self.leader.borrow()
    }

    /// Records that this node has finished replaying its log after startup.
    pub(crate) fn caught_up(&self) {
        self.has_replayed.store(true, Ordering::Release);
    }

    /// Checks that the cluster version is at least `needed`.
    ///
    /// # Errors
    /// [`NodeError::NotUpgraded`] if it is lower. While this node replays the log, the upgrade may
    /// be in a later entry, so the error is [`NodeError::NoLeader`], which clients retry.
    pub(crate) fn require_cluster_version(&self, needed: u8) -> Result<(), NodeError> {
        // Read first: the replay may finish after the table is read.
        let has_replayed = self.has_replayed.load(Ordering::Acquire);
        if self.table.read(LockTable::cluster_version) >= needed {
            Ok(())
        } else if has_replayed {
            Err(NodeError::NotUpgraded)
        } else {
            Err(NodeError::no_leader())
        }
    }

    /// Submits a command that no client waits for. It is resent until it is applied.
    fn submit_internal(&self, action: Action) {
        self.submit_admitted(action, Permit::default());
    }

    /// Submits a command that no client waits for, and keeps `permit` until it is applied.
    fn submit_admitted(&self, action: Action, permit: Permit) {
        let mut operations = self.lock();
        if operations.is_stopped() {
            drop(operations);
            if self.log_throttle.allow(self.node, "stopped") {
                tracing::warn!(
                    "this node is stopping and cannot report a client disconnect: the client's wait will \
                     time out, or its lock will be held until the lease expires"
                );
            }
            return;
        }
        let opened = operations.open_internal(action);
        if let Some(id) = opened {
            operations.hold(id.sequence, permit);
        }
        drop(operations);
        if let Some(id) = opened {
            self.propose(id);
        } else if self.log_throttle.allow(self.node, "full") {
            tracing::warn!(
                "too many open operations: cleanup after disconnected clients is delayed"
            );
        }
    }

    fn propose(&self, id: OpId) {
        // The proposer runs until the process exits.
        let _ = self.unsent.send(id.sequence);
    }

    /// Queues a command of another node for the next batch. Returns `false` if the proposer has
    /// stopped.
    pub(crate) async fn forward(&self, command: Forwarded) -> bool {
        self.forwarded.send(command).await.is_ok()
    }

    /// Requeues a forwarded command that Raft rejected. The leader must retry it, because the node
    /// that forwarded the command considers it accepted.
    pub(crate) fn retry_forwarded(&self, command: Forwarded) {
        let _ = self.rejected.send(command);
    }

    /// Submits an `Abandon` command for each acquire that was cancelled before its result was
    /// known, to release the lock or queue position that it may have obtained.
    pub(crate) fn abandon_cancelled(&self) {
        let cancelled = self.lock().take_cancelled();
        for attachment in cancelled {
            self.submit_internal(Action::Abandon(attachment));
        }
    }
}
