//! Exchanges health reports between the members, samples their health on the leader, and measures
//! the scheduling delay.

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::NodeId;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep_until};

use crate::api::MemberState;
use crate::node::consensus::Raft;
use crate::node::membership::members;
use crate::node::shared::{LeaderHint, Leadership, Replica, Sample};
use crate::peer::{HealthReport, PeerClient, PeerEndpoint};

/// The same timer measures the scheduling delay. If its interval were a multiple of the 100 ms
/// period of a CPU quota, it could always fire outside the throttled part of the period.
/// Two intervals fit into an election timeout, for which a report counts as recent.
const REPORT_INTERVAL: Duration = Duration::from_millis(430);

pub(crate) struct HealthReporter {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) raft: Raft,
    pub(crate) peers: PeerClient,
}

impl HealthReporter {
    /// Runs until the node stops, and reports at each interval and at each change. A follower contacts
    /// its leader, which also tests that connection. Once it has lost the leader, it tells all members.
    /// The leader contacts the members that have not contacted it.
    pub(crate) async fn run(self) {
        let health = &self.leadership.health;
        let mut leader = self.leadership.leader.subscribe();
        let mut condition = self.leadership.condition.subscribe();
        let mut caught_up = health.caught_up.subscribe();
        let mut exchanges = FuturesUnordered::new();
        let mut report_at = Instant::now() + REPORT_INTERVAL;
        let mut was_lost = false;
        loop {
            tokio::select! {
                biased;
                Some(()) = exchanges.next() => continue,
                _ = leader.changed() => {}
                _ = condition.changed() => {}
                _ = caught_up.changed() => {}
                () = sleep_until(report_at) => {
                    health.scheduling_delays.lock().record(report_at.elapsed());
                    report_at = Instant::now() + REPORT_INTERVAL;
                }
            }
            let mut others = self.peers.endpoint().addresses.nodes();
            others.retain(|node| *node != self.replica.id);
            health.retain(|node| node == self.replica.id || others.contains(&node));
            self.sample_members();
            let hint = self.leadership.leader();
            let has_lost_leader = self.leadership.condition().lost_leader.is_some();
            // A report that has become untrue must be replaced too.
            let concerns_all = std::mem::replace(&mut was_lost, has_lost_leader) || has_lost_leader;
            if matches!(hint, LeaderHint::Local { .. }) {
                let id = self.replica.id;
                if let Some(own) = commit_round_trip(&self.raft, self.peers.endpoint(), id, id) {
                    health.set_commit_round_trip(own);
                }
                others.retain(|node| {
                    health
                        .recent_report(*node, REPORT_INTERVAL * 3 / 2)
                        .is_none()
                });
            } else if !concerns_all {
                others.retain(|node| hint.known_leader(self.replica.id) == Some(*node));
            }
            exchanges.extend(others.into_iter().map(|node| self.exchange(node)));
        }
    }

    fn sample_members(&self) {
        let health = &self.leadership.health;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return;
        }
        let term = metrics.current_term;
        let followers = members::followers(&metrics, &self.leadership);
        let voters: Vec<_> = metrics.membership_config.membership().voter_ids().collect();
        drop(metrics);
        let followers = followers.iter().map(|(node, follower)| {
            let sample = Sample {
                is_healthy: follower.state() == MemberState::Healthy
                    && !health.is_disk_impaired(*node),
                is_voter: voters.contains(node),
                silence: follower.silence.unwrap_or_default(),
            };
            (*node, sample)
        });
        let own = Sample {
            is_healthy: self.leadership.own_state() == MemberState::Healthy
                && !self.leadership.condition().is_disk_impaired,
            is_voter: true,
            silence: Duration::ZERO,
        };
        let samples = followers.chain([(self.replica.id, own)]).collect();
        health
            .stability
            .lock()
            .observe(term, &samples, Instant::now());
    }

    async fn exchange(&self, node: NodeId) {
        let own = report_to(
            node,
            &self.leadership,
            &self.replica,
            &self.raft,
            self.peers.endpoint(),
        );
        if let Some(theirs) = self.peers.exchange_health(node, own).await {
            self.leadership.record(node, theirs);
        }
    }
}

/// Returns this node's report for `node`.
pub(crate) fn report_to(
    node: NodeId,
    leadership: &Leadership,
    replica: &Replica,
    raft: &Raft,
    endpoint: &PeerEndpoint,
) -> HealthReport {
    let is_leader = matches!(leadership.leader(), LeaderHint::Local { .. });
    let round_trip = is_leader.then(|| commit_round_trip(raft, endpoint, replica.id, node));
    HealthReport {
        commit_round_trip: (round_trip.flatten())
            .filter(|time| leadership.health.is_conclusive(*time)),
        ..leadership.report(replica)
    }
}

/// Returns the time that a write of `node` spends on the network, to this leader and its quorum.
/// Returns `None` until `node` and a quorum have answered a heartbeat.
fn commit_round_trip(
    raft: &Raft,
    endpoint: &PeerEndpoint,
    leader: NodeId,
    node: NodeId,
) -> Option<Duration> {
    let round_trip = |node| {
        let own = (node == leader).then_some(Duration::ZERO);
        own.or_else(|| endpoint.links.shortest_round_trip(node))
    };
    let stored = Arc::clone(&raft.server_metrics().borrow_watched().membership_config);
    let voters = || stored.membership().voter_ids();
    let mut known: Vec<_> = voters().filter_map(round_trip).collect();
    known.sort_unstable();
    Some(*known.get(voters().count() / 2)? + round_trip(node)?)
}
