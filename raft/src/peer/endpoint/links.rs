//! The leader's measurements of the link to each peer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::recent::Recent;
use parking_lot::Mutex;

use super::append_window::AppendWindow;

#[derive(Default)]
pub(crate) struct Links(Mutex<BTreeMap<NodeId, Link>>);

#[derive(Default)]
struct Link {
    round_trips: Recent<128>,
    snapshot_progress: u64,
    append_window: Arc<AppendWindow>,
}

impl Links {
    /// Records the round-trip time of a heartbeat.
    pub(in crate::peer) fn record_round_trip(&self, node: NodeId, duration: Duration) {
        let mut links = self.0.lock();
        links.entry(node).or_default().round_trips.record(duration);
    }

    /// Returns the 95th percentile of the round-trip times of the last 128 heartbeats to `node`.
    /// A lost packet is sent again after 200 ms or more, so this also shows a loss of over 5 %.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        Some(self.0.lock().get(&node)?.round_trips.percentile(95))
    }

    /// Returns the shortest of those round trips.
    pub(crate) fn shortest_round_trip(&self, node: NodeId) -> Option<Duration> {
        self.0.lock().get(&node)?.round_trips.min()
    }

    /// Returns the window for entries to `node`. It outlives terms and connections.
    pub(in crate::peer) fn append_window(&self, node: NodeId) -> Arc<AppendWindow> {
        Arc::clone(&self.0.lock().entry(node).or_default().append_window)
    }

    pub(in crate::peer) fn record_snapshot_progress(&self, node: NodeId) {
        self.0.lock().entry(node).or_default().snapshot_progress += 1;
    }

    /// Returns a number that rises while `node` receives or installs a snapshot.
    pub(crate) fn snapshot_progress(&self, node: NodeId) -> u64 {
        self.0
            .lock()
            .get(&node)
            .map_or(0, |link| link.snapshot_progress)
    }

    pub(super) fn forget(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }
}
