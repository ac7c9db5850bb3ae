//! Tracks the leader, and decides whether this node can serve clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::types::TypeConfig;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::errors::Fatal;
use openraft::{RaftMetrics, ServerState};
use tokio::time::{Instant, timeout};

use crate::node::config::Timing;
use crate::node::consensus::Raft;
use crate::node::shared::{
    LAG_MAX, LeaderHint, Leadership, PeerDirectory, Replica, Shutdown, StopReason,
};
use crate::peer::PeerClient;

/// Delay before warning that the leader cannot reach this node. The delay gives the leader time to
/// connect after this node starts.
const WARN_UNREACHED_AFTER: Duration = Duration::from_secs(3);

/// The polling interval while no leader serves. There is then no deadline to sleep until.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Tracks the leader until Raft stops, then requests shutdown of the node.
pub(crate) async fn run(
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    directory: Arc<PeerDirectory>,
    shutdown: Arc<Shutdown>,
    raft: Raft,
    peers: PeerClient,
    timing: Timing,
) {
    let mut metrics = raft.metrics();
    // These change only with the leader or the membership. The others change with every entry.
    let mut server_metrics = raft.server_metrics();
    let mut watch = LeaderWatch {
        replica,
        leadership: Arc::clone(&leadership),
        directory,
        peers,
        silence_max: timing.leader_contact_timeout,
        leading: None,
        unreached_since: None,
    };
    let mut disk_stalled = leadership.disk_stalled.subscribe();
    let mut unreachable_leader = leadership.unreachable.subscribe();
    let mut has_ended = false;
    let mut counted_term = None;
    loop {
        disk_stalled.mark_unchanged();
        let (observed, failure, is_current) = {
            let now = metrics.borrow_and_update();
            let observed = watch.observe(&now);
            // The server metrics are updated first. Wait until the full metrics catch up.
            let server = server_metrics.borrow_and_update();
            let is_current = (server.state, server.current_leader)
                == (now.state, now.current_leader)
                && server.vote == now.vote
                && server.membership_config == now.membership_config;
            (observed, now.running_state.clone().err(), is_current)
        };
        if failure.is_some() || has_ended {
            leadership.leader.send_replace(LeaderHint::None);
            if !shutdown.has_begun() {
                let failure = failure.unwrap_or(Fatal::Stopped);
                shutdown.request(StopReason::Consensus(failure));
            }
            return;
        }
        leadership.leader.send_if_modified(|leader| {
            let is_changed = *leader != observed.leader;
            if is_changed {
                tracing::info!(leader = ?observed.leader, "leader changed");
                // A term has one leader. Losing contact with it and regaining it is no change.
                if let Some(term) = observed.leader.term()
                    && counted_term.replace(term) != Some(term)
                {
                    leadership.changes.fetch_add(1, Ordering::Relaxed);
                }
                *leader = observed.leader;
            }
            is_changed
        });
        let consensus_changed = async {
            if is_current {
                server_metrics.changed().await
            } else {
                metrics.changed().await
            }
        };
        let changed = async {
            tokio::select! {
                biased;
                changed = consensus_changed => changed,
                _ = disk_stalled.changed() => Ok(()),
                _ = unreachable_leader.changed() => Ok(()),
            }
        };
        // openraft sets the final metrics, then drops both senders.
        has_ended = matches!(timeout(observed.valid_for(), changed).await, Ok(Err(_)));
    }
}

struct LeaderWatch {
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    directory: Arc<PeerDirectory>,
    peers: PeerClient,
    silence_max: Duration,
    /// The term in which this node is the leader, and the time at which it was elected.
    leading: Option<(u64, Instant)>,
    /// The time since which this node can reach the leader but has received no appends from it.
    unreached_since: Option<Instant>,
}

struct Observed {
    leader: LeaderHint,
    silence_max: Duration,
    /// Time since the last contact with the leader; on the leader, with a quorum.
    silence: Duration,
    /// Time that a committed entry has been waiting to be applied.
    lag: Duration,
}

impl Observed {
    /// Replaces the reported leader with `fallback` if the leader is unresponsive, or if this node
    /// lags in applying entries or has a stalled disk.
    fn checked(mut self, leadership: &Leadership, fallback: LeaderHint) -> Self {
        if self.silence >= self.silence_max || self.lag >= LAG_MAX || leadership.is_disk_stalled() {
            self.leader = fallback;
        }
        self
    }

    /// Returns the delay before the next health check: the earliest time at which the time without
    /// contact (`silence`) or the apply lag (`lag`) could reach its limit.
    fn valid_for(&self) -> Duration {
        if matches!(
            self.leader,
            LeaderHint::None | LeaderHint::NotServing { .. }
        ) {
            return CHECK_INTERVAL;
        }
        let silent_in = self.silence_max.saturating_sub(self.silence);
        if self.lag.is_zero() {
            silent_in
        } else {
            silent_in.min(LAG_MAX.saturating_sub(self.lag))
        }
    }
}

impl LeaderWatch {
    fn observe(&mut self, metrics: &RaftMetrics<TypeConfig>) -> Observed {
        let now = Instant::now();
        let term = metrics.current_term;
        if metrics.state != ServerState::Leader {
            self.leading = None;
        } else if self.leading.is_none_or(|(since, _)| since != term) {
            self.leading = Some((term, now));
            self.leadership.note_election(term, &self.replica);
            self.leadership.liveness.lead(term);
        }
        // The term's clock must run before anything is proposed. It keeps running without a quorum.
        self.replica
            .clock
            .set_term(self.leading.map(|(term, _)| term));

        // A leader without a quorum rejects requests, so that clients use another node (Raft
        // thesis, section 6.2).
        if let Some((_, since)) = self.leading {
            self.unreached_since = None;
            return Observed {
                silence: leader_silence(metrics, since),
                silence_max: self.silence_max,
                leader: LeaderHint::Local { term },
                lag: Duration::ZERO,
            }
            .checked(&self.leadership, LeaderHint::None);
        }
        let unreachable = *self.leadership.unreachable.borrow();
        match metrics.current_leader {
            Some(leader) if leader != self.replica.id && Some(leader) != unreachable => {
                self.follow(leader, term, now)
            }
            _ => {
                self.unreached_since = None;
                Observed {
                    leader: LeaderHint::None,
                    silence: Duration::MAX,
                    silence_max: self.silence_max,
                    lag: Duration::ZERO,
                }
            }
        }
    }

    /// Checks, on a follower, that the leader's appends still arrive and are applied. openraft
    /// alone would keep reporting a dead leader until another is elected.
    fn follow(&mut self, leader: NodeId, term: u64, now: Instant) -> Observed {
        let liveness = &self.leadership.liveness;
        let observed = Observed {
            leader: LeaderHint::Remote { leader, term },
            silence: liveness.silence(leader, term, now),
            silence_max: self.silence_max,
            lag: liveness.lag(leader, self.replica.applied_index(), now),
        };
        let answers = self
            .peers
            .last_heard(leader)
            .is_some_and(|heard| heard.elapsed() < self.silence_max);
        let is_unreached = answers && observed.silence >= self.silence_max;
        self.unreached_since = self
            .unreached_since
            .filter(|_| is_unreached)
            .or(is_unreached.then_some(now));
        self.log_health(leader, observed.lag);
        observed.checked(
            &self.leadership,
            if answers {
                LeaderHint::NotServing { leader, term }
            } else {
                LeaderHint::None
            },
        )
    }

    /// Warns if this node rejects requests because it lags or the leader cannot connect to it.
    fn log_health(&self, leader: NodeId, lag: Duration) {
        const UNREACHED: &str = "unreached";
        const BEHIND: &str = "behind";
        let throttle = &self.directory.log_throttle;
        let is_unreached = self
            .unreached_since
            .is_some_and(|since| since.elapsed() >= WARN_UNREACHED_AFTER);
        if is_unreached {
            if throttle.allow(leader, UNREACHED) {
                tracing::warn!(
                    leader,
                    "the leader cannot reach this node, so this node rejects requests; hint: check that the \
                     leader can connect to the address that node {} advertises (--advertise-peer, --peer-listen)",
                    self.replica.id
                );
            }
        } else if throttle.resolve(leader, UNREACHED) {
            tracing::info!(leader, "the leader can reach this node again");
        }
        if lag >= LAG_MAX {
            if throttle.allow(leader, BEHIND) {
                tracing::warn!(
                    leader,
                    applied = self.replica.applied_index(),
                    "this node is lagging, and rejects requests until it has applied the committed entries"
                );
            }
        } else if lag.is_zero() && throttle.resolve(leader, BEHIND) {
            tracing::info!(leader, "this node has caught up and serves requests again");
        }
    }
}

/// Returns the time since this leader's last contact with a quorum. The argument `since` is the
/// time at which this node was elected.
fn leader_silence(metrics: &RaftMetrics<TypeConfig>, since: Instant) -> Duration {
    // The only voter of a cluster is its own majority.
    if metrics.membership_config.membership().voter_ids().count() == 1 {
        return Duration::ZERO;
    }
    let leading = since.elapsed();
    let acked = metrics.last_quorum_acked.map(|at| at.elapsed());
    acked.map_or(leading, |acked| acked.min(leading))
}
