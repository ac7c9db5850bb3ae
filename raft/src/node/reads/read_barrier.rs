//! Linearizable reads by `ReadIndex` (Raft thesis, section 6.4).
//!
//! The leader records its commit index and confirms its leadership with a quorum. A read that waits
//! until this node has applied that index sees every operation that completed before the read
//! began. One confirmation serves all reads that arrived before it started.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::read_index::read_log_id;
use crate::api::NodeError;
use crate::node::consensus::Raft;
use crate::node::shared::{LeaderHint, Leadership, Replica};
use crate::node::writes::writer::{LEADER_WAIT_MAX, Writer};
use crate::peer::PeerClient;

/// The pause before a read is retried at the same leader. It is short, because a client waits.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// The result of one confirmation, to which its reads subscribe.
type Round = watch::Sender<Result<(), NodeError>>;

fn new_round() -> Round {
    Round::new(Err(NodeError::Stopping))
}

/// Implements linearizable reads with batched `ReadIndex` requests. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ReadBarrier {
    /// The confirmation that has not begun. There is no queue, so a caller leaves nothing behind.
    next_round: Arc<Mutex<Round>>,
    /// Has a message while that confirmation is wanted.
    wanted: mpsc::Sender<()>,
}

impl ReadBarrier {
    pub(crate) fn start(
        replica: Arc<Replica>,
        leadership: Arc<Leadership>,
        writer: Arc<Writer>,
        raft: Raft,
        peers: PeerClient,
    ) -> Self {
        let (wanted, mut requests) = mpsc::channel(1);
        let next_round = Arc::new(Mutex::new(new_round()));
        let next = Arc::clone(&next_round);
        tokio::spawn(async move {
            while requests.recv().await.is_some() {
                // Reads that arrive from here on wait for the next confirmation: this one may have
                // read the commit index before the writes that they must see.
                let round = std::mem::replace(&mut *next.lock(), new_round());
                if round.is_closed() {
                    continue;
                }
                let result = confirm(&replica, &leadership, &writer, &raft, &peers).await;
                evermind_lock::mutant!(ReadJoinsRound: drop(next.lock().send_replace(result.clone())));
                // The clients may have disconnected.
                let _ = round.send(result);
            }
        });
        Self { next_round, wanted }
    }

    /// Waits until the local state includes every operation that completed before the call.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] after 5 s.
    pub(crate) async fn wait(&self) -> Result<(), NodeError> {
        evermind_lock::mutant!(StaleRead: return Ok(()));
        let mut result = self.next_round.lock().subscribe();
        if let Err(TrySendError::Closed(())) = self.wanted.try_send(()) {
            return Err(NodeError::Stopping);
        }
        match timeout(LEADER_WAIT_MAX, result.changed()).await {
            Ok(_) => result.borrow().clone(),
            // The read arrived during another confirmation, which used most of the timeout.
            Err(_) => Err(NodeError::no_leader()),
        }
    }
}

async fn confirm(
    replica: &Replica,
    leadership: &Leadership,
    writer: &Writer,
    raft: &Raft,
    peers: &PeerClient,
) -> Result<(), NodeError> {
    let deadline = Instant::now() + LEADER_WAIT_MAX;
    let mut changes = leadership.leader.subscribe();
    loop {
        let leader = *changes.borrow_and_update();
        // 1. Get a commit index from a leader that a majority has confirmed since the read arrived.
        if let Some(index) = read_index(leader, replica, writer, raft, peers).await {
            // 2. Wait until this node has applied it. Any node can serve the read then.
            let mut applied = replica.applied.subscribe();
            let reached = timeout_at(deadline, applied.wait_for(|applied| *applied >= index)).await;
            return reached
                .map_err(|_| NodeError::no_leader())?
                .map(|_| ())
                .map_err(|_| NodeError::Stopping);
        }
        // 3. There was no leader, or it lost its majority: try the next one.
        let now = Instant::now();
        if now >= deadline {
            return Err(NodeError::no_leader());
        }
        // Retry immediately with a new leader.
        let retry_at = match leader {
            LeaderHint::None | LeaderHint::NotServing { .. } => deadline,
            LeaderHint::Local { .. } | LeaderHint::Remote { .. } => now + RETRY_AFTER,
        };
        let _ = timeout_at(retry_at.min(deadline), changes.changed()).await;
    }
}

async fn read_index(
    leader: LeaderHint,
    replica: &Replica,
    writer: &Writer,
    raft: &Raft,
    peers: &PeerClient,
) -> Option<u64> {
    match leader {
        LeaderHint::None | LeaderHint::NotServing { .. } => None,
        LeaderHint::Local { .. } => {
            evermind_lock::mutant!(DeposedLeaderRead: return openraft::async_runtime::WatchReceiver::borrow_watched(&raft.metrics()).last_applied.map(|id| id.index));
            let entry = read_log_id(raft, peers.endpoint(), replica, writer).await?;
            Some(entry.index)
        }
        // The transport applies the timeout.
        LeaderHint::Remote { leader, .. } => Some(peers.read_index(leader).await.ok()?.index),
    }
}
