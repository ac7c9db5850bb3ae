//! Checks that this node's writes commit, and exchanges health reports between leader and followers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_lock::command::NodeId;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep_until};

use crate::api::LAG_MAX;
use crate::node::consensus::Raft;
use crate::node::shared::{LeaderHint, Leadership, Replica};
use crate::node::writes::writer::Writer;
use crate::peer::PeerClient;

/// No multiple of the 100 ms period of a CPU quota, or the timer would never meet the throttling.
const CHECK_INTERVAL: Duration = Duration::from_millis(430);

pub(crate) struct HealthMonitor {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) raft: Raft,
    pub(crate) peers: PeerClient,
}

/// Measures the time until a commit, by following one write after another.
#[derive(Default)]
struct CommitLatency {
    /// The number of the write that is followed.
    target: u64,
    waited: Duration,
    /// The number of checks at which the target was pending, including those without a leader.
    checks: u32,
    /// The latency of the previous target, so that the result does not drop with each new one.
    previous: Duration,
}

impl CommitLatency {
    /// Takes the numbers of the last committed and the newest pending write, and returns the latency.
    fn observe(&mut self, committed: u64, pending: Option<u64>, elapsed: Duration) -> Duration {
        match pending {
            None => *self = Self::default(),
            Some(_) if committed < self.target => {
                self.waited += elapsed;
                self.checks = self.checks.saturating_add(1);
            }
            Some(pending) => {
                self.target = pending;
                self.checks = 0;
                self.previous = std::mem::take(&mut self.waited);
            }
        }
        self.waited.max(self.previous)
    }

    /// Returns the number of the write that is followed, if it has been pending for [`LAG_MAX`].
    fn overdue(&self) -> Option<u64> {
        (CHECK_INTERVAL * self.checks >= LAG_MAX).then_some(self.target)
    }
}

impl HealthMonitor {
    /// Runs until the node stops. The leader contacts all members at each check, so that it also
    /// hears from those that cannot connect to it. A follower reports its changes at once.
    pub(crate) async fn run(self) {
        let health = &self.leadership.health;
        let mut leader = self.leadership.leader.subscribe();
        let mut caught_up = health.caught_up.subscribe();
        let mut exchanges = FuturesUnordered::new();
        let mut operations = CommitLatency::default();
        let mut entries = CommitLatency::default();
        let mut check_at = Instant::now() + CHECK_INTERVAL;
        let mut reported = None;
        loop {
            tokio::select! {
                biased;
                Some(()) = exchanges.next() => continue,
                _ = leader.changed() => {}
                _ = caught_up.changed() => {}
                () = sleep_until(check_at) => {
                    health.scheduling_delays.lock().record(check_at.elapsed());
                    check_at = Instant::now() + CHECK_INTERVAL;
                    self.check_writes(&mut operations, &mut entries);
                }
            }
            let mut others = self.peers.endpoint().addresses.nodes();
            others.retain(|node| *node != self.replica.id);
            health.retain(|node| others.contains(&node));
            let hint = self.leadership.leader();
            let state = (hint, self.leadership.own_state());
            let has_changed = reported.replace(state) != Some(state);
            if !matches!(hint, LeaderHint::Local { .. }) {
                others.retain(|node| has_changed && hint.heard(self.replica.id) == Some(*node));
            }
            exchanges.extend(others.into_iter().map(|node| self.exchange(node)));
        }
    }

    async fn exchange(&self, node: NodeId) {
        let own = self.leadership.report(&self.replica);
        if let Some(theirs) = self.peers.exchange_health(node, own).await {
            self.leadership.health.record(node, theirs);
        }
    }

    fn check_writes(&self, operations: &mut CommitLatency, entries: &mut CommitLatency) {
        let health = &self.leadership.health;
        let hint = self.leadership.leader();
        let applied = self.replica.applied_index();
        // Counted in checks, so that a suspended process does not blame the cluster. A node without a
        // leader has another problem.
        let elapsed = hint
            .leader(self.replica.id)
            .map_or(Duration::ZERO, |_| CHECK_INTERVAL);
        // This node's own operations outlive a term. A leader also answers for all entries.
        let newest = self.writer.lock().newest_sequence();
        // A short write can pass an MTU black hole that stops the longer requests before it.
        let stuck = self.writer.lock().oldest_request_sequence();
        let committed = health.last_own_write.load(Ordering::Relaxed);
        let committed = stuck.map_or(committed, |stuck| committed.min(stuck - 1));
        let own = operations.observe(committed, newest, elapsed);
        health
            .overdue_write
            .store(operations.overdue().unwrap_or(0), Ordering::Relaxed);
        let last = self.raft.metrics().borrow_watched().last_log_index;
        let last = last.filter(|last| *last > applied && matches!(hint, LeaderHint::Local { .. }));
        let is_stalled = own.max(entries.observe(applied, last, elapsed)) >= LAG_MAX;
        match (
            health.writes_stalled.swap(is_stalled, Ordering::Relaxed),
            is_stalled,
        ) {
            (false, true) => tracing::error!(
                "writes do not commit within {LAG_MAX:?} although there is a leader, so this node is not ready; \
                 hint: run `evermind doctor`, and check the bandwidth and the MTU of the links between the nodes"
            ),
            (true, false) => tracing::info!("this node's writes are no longer stalled"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_without_a_leader_is_overdue_but_not_stalled() {
        let mut latency = CommitLatency::default();
        for check in 0..20 {
            assert_eq!(
                latency.observe(6, Some(7 + check), Duration::ZERO),
                Duration::ZERO
            );
            assert_eq!(latency.overdue(), (check >= 12).then_some(7));
        }
        latency.observe(7, Some(30), Duration::ZERO);
        assert_eq!(latency.overdue(), None);
    }

    #[test]
    fn writes_that_keep_committing_too_late_are_stalled_throughout() {
        for behind in [1, 12] {
            let mut latency = CommitLatency::default();
            for second in 0..60 {
                let seen = latency.observe(second, Some(second + behind), Duration::from_secs(1));
                assert_eq!(seen >= LAG_MAX, behind == 12 && second >= 5, "{second}");
            }
            assert_eq!(latency.observe(99, None, Duration::ZERO), Duration::ZERO);
        }
    }
}
