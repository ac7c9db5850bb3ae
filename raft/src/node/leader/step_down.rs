//! Makes a leader step down if its disk is stalled, or if it commits nothing.
//!
//! Heartbeats are small and have their own connection, so they can pass a link that entries cannot.
//! Raft alone would keep such a leader for ever.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::types::TypeConfig;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{RaftMetrics, ServerState};
use tokio::time::{Instant, sleep};

use super::transfer::{silence, transfer};
use crate::api::MemberState;
use crate::node::config::Timing;
use crate::node::consensus::{Raft, is_quorum};
use crate::node::shared::{Abstention, Leadership, PeerDirectory};
use crate::peer::PeerEndpoint;

/// The interval at which the leader samples its progress. A stall is measured in these steps, so
/// the interval must be well below the limit on a stall.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A term that lasts this long resets the limit.
const STABLE_AFTER: Duration = Duration::from_mins(1);

const DOUBLINGS_MAX: u32 = 2;

type Metrics = RaftMetrics<TypeConfig>;

pub(crate) struct StepDown {
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) directory: Arc<PeerDirectory>,
    pub(crate) endpoint: Arc<PeerEndpoint>,
    pub(crate) raft: Raft,
    pub(crate) timing: Timing,
}

impl StepDown {
    /// Runs until Raft stops. If all nodes are slow, no other leader is better, so every node
    /// doubles its limit with each leader that has not lasted.
    pub(crate) async fn run(self) {
        let mut server_metrics = self.raft.server_metrics();
        let mut previous: Option<(u64, Instant)> = None;
        let mut doublings = 0;
        loop {
            let elected = server_metrics.wait_until(|now| {
                now.current_leader.is_some()
                    && previous.is_none_or(|(term, _)| now.vote.leader_id.term > term)
            });
            let Ok(elected) = elected.await else { return };
            let term = elected.vote.leader_id.term;
            doublings = match previous.replace((term, Instant::now())) {
                Some((_, since)) if since.elapsed() < STABLE_AFTER => {
                    DOUBLINGS_MAX.min(doublings + 1)
                }
                _ => 0,
            };
            if elected.current_leader == Some(elected.id) {
                let ended = server_metrics.wait_until(|now| now.vote != elected.vote);
                tokio::select! {
                    biased;
                    _ = ended => {}
                    () = self.lead(doublings) => {}
                }
            }
        }
    }

    /// Returns when this leader has stepped down.
    async fn lead(&self, doublings: u32) {
        let since = Instant::now();
        let mut previous = None;
        // Counted in checks, so that a suspended process does not blame its followers.
        let mut stalled = Duration::ZERO;
        loop {
            let now = self.raft.metrics().borrow_watched().clone();
            let has_successor = now
                .membership_config
                .membership()
                .voter_ids()
                .any(|node| node != now.id);
            if self.leadership.is_disk_stalled()
                && has_successor
                && now.state == ServerState::Leader
            {
                break;
            }
            let last = now.last_log_index.unwrap_or(0);
            self.leadership
                .health
                .entry_ages
                .lock()
                .record(now.current_term, last, Instant::now());
            let progress = self.progress(&now);
            let is_stalled = progress.is_some() && progress == previous;
            stalled = if is_stalled {
                stalled + CHECK_INTERVAL
            } else {
                Duration::ZERO
            };
            previous = progress;
            let doublings = if since.elapsed() < STABLE_AFTER {
                doublings
            } else {
                0
            };
            let limit = 2 * self.timing.leader_contact_timeout * (1 << doublings);
            // Commands that never reach this leader leave no entry pending.
            let is_unreached = since.elapsed() >= limit
                && self.others_are_quorum(&now, |state| state == Some(MemberState::WritesStalled));
            let is_stuck = stalled >= limit || (is_unreached && progress.is_none());
            evermind_lock::mutant!(StuckLeaderStays: let is_stuck = false);
            if is_stuck
                && self.others_are_quorum(&now, |state| state != Some(MemberState::DiskStalled))
            {
                tracing::error!(
                    ?limit,
                    "heartbeats are answered but writes do not commit, so this leader steps down; \
                     hint: check the bandwidth and the MTU of this node's link, and the disks of the other nodes"
                );
                self.leadership.abstention.send_replace(Some(Abstention {
                    until: Instant::now() + 3 * self.timing.leader_contact_timeout,
                    last_resort_until: Instant::now() + 40 * self.timing.leader_contact_timeout,
                }));
                break;
            }
            sleep(CHECK_INTERVAL).await;
        }
        // A leader that has begun a transfer accepts no writes and sends no heartbeats, so the other
        // nodes elect a leader even if the chosen successor cannot take over.
        let _ = transfer(&self.raft, &self.leadership, &self.directory, None).await;
    }

    /// Returns a value that changes while the oldest pending entry gets closer to its commit: a
    /// voter that lacks it is catching up. `None` if no entry is pending.
    fn progress(&self, now: &Metrics) -> Option<(u64, u64)> {
        let committed = now.local_committed.map_or(0, |id| id.index);
        if now.state != ServerState::Leader || now.last_log_index <= Some(committed) {
            return None;
        }
        let replication = now.replication.as_ref()?;
        let voters = now.membership_config.membership().voter_ids().map(|node| {
            let stored = replication.get(&node).copied().flatten();
            let stored = stored.map_or(0, |id| id.index).min(committed + 1);
            stored + self.endpoint.links.snapshot_progress(node)
        });
        Some((committed, voters.sum()))
    }

    /// Returns `true` if the other voters that respond, and whose reports `accept`, form a quorum.
    fn others_are_quorum(
        &self,
        now: &Metrics,
        accept: impl Fn(Option<MemberState>) -> bool,
    ) -> bool {
        let membership = now.membership_config.membership();
        let others: BTreeSet<NodeId> = membership
            .voter_ids()
            .filter(|node| {
                *node != now.id && silence(now, *node) < self.timing.leader_contact_timeout
            })
            .filter(|node| accept(self.leadership.health.reported(*node)))
            .collect();
        is_quorum(membership.get_joint_config(), &others)
    }
}
