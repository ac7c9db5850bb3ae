//! The metrics of a node.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_lock::limits::{
    API_KEYS_MAX, CLIENTS_MAX, IDEMPOTENCY_KEYS_MAX, LOCKS_MAX, SESSIONS_MAX,
};
use evermind_lock::table::LockTable;
use evermind_storage::disk;
use evermind_storage::histogram::Distribution;

use super::Node;

/// A node's counters and gauges. Lock grants, releases and expiries are counted only while the node
/// is the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeMetrics {
    /// Number of locks granted.
    pub grants: u64,
    /// Number of locks released by their holders.
    pub releases: u64,
    /// Number of releases that this node accepted before their commit.
    pub accepted_releases: u64,
    /// Number of locks whose leases expired.
    pub expiries: u64,
    /// Number of locks that were force-released.
    pub forced_releases: u64,
    /// Number of leader changes that this node has seen, other than leadership transfers.
    pub failovers: u64,
    /// Latency histogram of this process's `fdatasync` calls.
    pub syncs: Distribution,
    /// The median latency of the last five `fdatasync` calls.
    pub recent_sync: Duration,
    /// The median time by which this process's timers were late in the last 13 s.
    pub scheduling_delay: Duration,
    /// For each peer, the 95th percentile of the round-trip times of the last 128 heartbeats. Empty
    /// unless this node is the leader.
    pub round_trips: BTreeMap<NodeId, Duration>,
    /// The time between two heartbeats.
    pub heartbeat: Duration,
    /// True if this node's writes do not commit within 5 s with a leader.
    pub writes_stalled: bool,
    /// Current number of leases in the lock table.
    pub leases: usize,
    /// Current number of requests waiting for a lock.
    pub waiters: usize,
    /// Name, current usage and maximum for locks, sessions, clients, idempotency keys and API keys.
    pub limits: [(&'static str, usize, usize); 5],
}

impl Node {
    /// Returns this node's metrics. Makes no network request.
    pub fn metrics(&self) -> NodeMetrics {
        let state = &self.inner.state;
        let counted = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let counters = &state.counters;
        let health = &state.leadership.health;
        let endpoint = self.inner.peers.endpoint();
        let is_leader = self.leader() == Some(self.id());
        let peers = endpoint.addresses.nodes().into_iter().filter(|_| is_leader);
        let round_trips = peers
            .filter_map(|node| Some((node, endpoint.links.round_trip(node)?)))
            .collect();
        self.read_local(|table| NodeMetrics {
            grants: counted(&counters.grants),
            releases: counted(&counters.releases),
            accepted_releases: counted(&counters.accepted_releases),
            expiries: counted(&counters.expiries),
            forced_releases: counted(&counters.forced_releases),
            failovers: counted(&state.leadership.failovers),
            syncs: disk::sync_times().read(),
            recent_sync: disk::recent_sync_time(),
            scheduling_delay: health.scheduling_delays.lock().percentile(50),
            round_trips,
            heartbeat: self.inner.timing.heartbeat_interval(),
            writes_stalled: state.leadership.condition().are_writes_stalled,
            leases: table.live_leases(),
            waiters: table.waiting(),
            limits: limits(table),
        })
    }
}

fn limits(table: &LockTable) -> [(&'static str, usize, usize); 5] {
    [
        ("locks", table.live_leases(), LOCKS_MAX),
        ("sessions", table.sessions(), SESSIONS_MAX),
        ("clients", table.clients(), CLIENTS_MAX),
        (
            "idempotency_keys",
            table.idempotency_keys(),
            IDEMPOTENCY_KEYS_MAX,
        ),
        ("api_keys", table.api_keys(), API_KEYS_MAX),
    ]
}
