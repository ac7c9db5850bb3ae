//! Tracks which peers have acknowledged a heartbeat that was sent after a given moment.

use std::sync::atomic::{AtomicU64, Ordering};

use evermind_lock::command::NodeId;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;

/// Maximum number of unread acknowledgements per subscriber. Beyond it the oldest are lost, which
/// only makes the subscriber wait for the next heartbeat.
const UNREAD_MAX: usize = 256;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Heartbeat {
    /// Orders the heartbeats. A counter is used because two heartbeats can share a timestamp.
    number: u64,
    peer: NodeId,
    term: u64,
}

/// Numbers the heartbeats of this node, and publishes their acknowledgements.
pub(crate) struct HeartbeatAcks {
    next_number: AtomicU64,
    acknowledged: broadcast::Sender<Heartbeat>,
}

impl Default for HeartbeatAcks {
    fn default() -> Self {
        Self {
            next_number: AtomicU64::new(0),
            acknowledged: broadcast::Sender::new(UNREAD_MAX),
        }
    }
}

impl HeartbeatAcks {
    /// Assigns a sequence number to a heartbeat. Must be called before the heartbeat is sent.
    pub(crate) fn begin(&self, peer: NodeId, term: u64) -> Heartbeat {
        let number = self.next_number.fetch_add(1, Ordering::SeqCst);
        Heartbeat { number, peer, term }
    }

    pub(crate) fn acknowledge(&self, heartbeat: Heartbeat) {
        // An error means that no read waits.
        let _ = self.acknowledged.send(heartbeat);
    }

    /// Subscribes to the acknowledgements of heartbeats that are sent after this call.
    pub(crate) fn subscribe(&self) -> FreshAcks {
        FreshAcks {
            acknowledged: self.acknowledged.subscribe(),
            number_min: self.next_number.load(Ordering::SeqCst),
        }
    }
}

pub(crate) struct FreshAcks {
    acknowledged: broadcast::Receiver<Heartbeat>,
    number_min: u64,
}

impl FreshAcks {
    /// Waits until a peer acknowledges a heartbeat of `term`, and returns the peer's id. Returns
    /// `None` after shutdown.
    pub(crate) async fn next(&mut self, term: u64) -> Option<NodeId> {
        loop {
            match self.acknowledged.recv().await {
                Ok(ack) if ack.number >= self.number_min && ack.term == term => {
                    return Some(ack.peer);
                }
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    }
}
