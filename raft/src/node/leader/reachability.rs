//! Replaces a leader that accepts no connections, as behind a firewall or a dead sidecar.
//!
//! Its heartbeats still arrive, so Raft calls no election, but no follower can forward to it. Such
//! a follower stops serving, and asks the other voters. If a majority has no usable leader, one of
//! them campaigns as after a leadership transfer (Raft thesis, sections 3.10 and 4.2.3). So the
//! leader stays unless a majority can do without it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::types::Vote;
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep};

use crate::node::config::Timing;
use crate::node::consensus::{Raft, is_quorum};
use crate::node::shared::{Leadership, PeerDirectory};
use crate::peer::{PeerClient, ReadIndexError};

/// The pause between two checks of the leader. It is short, because it adds to the outage.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Reachability {
    pub(crate) id: NodeId,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) directory: Arc<PeerDirectory>,
    pub(crate) raft: Raft,
    pub(crate) peers: PeerClient,
    pub(crate) timing: Timing,
}

impl Reachability {
    /// Keeps [`Leadership::unreachable`] up to date. Sleeps while all connections are up.
    pub(crate) async fn run(self) {
        loop {
            tokio::select! {
                biased;
                () = self.peers.endpoint().disconnected.notified() => {}
                () = self.leadership.in_doubt.notified() => {
                    if let Some(leader) = self.leadership.leader().other_leader(self.id) {
                        self.peers.probe(leader);
                    }
                }
            }
            let vote = self.raft.server_metrics().borrow_watched().vote;
            self.watch(vote).await;
            self.leadership
                .unreachable
                .send_if_modified(|leader| leader.take().is_some());
        }
    }

    /// Returns when the leader of `vote` accepts connections, or has stopped sending heartbeats.
    async fn watch(&self, vote: Vote) {
        let timing = self.timing;
        let leader = vote.leader_id.voted_for;
        let silence = || {
            self.leadership
                .liveness
                .silence(leader, vote.leader_id.term, Instant::now())
        };
        let since = Instant::now();
        let mut outvoted_since = None;
        while silence() < timing.leader_contact_timeout && !self.peers.is_connected(leader) {
            // A leader that has died is left to the usual election.
            if silence() < timing.silence_min() {
                if since.elapsed() >= timing.peers.dial {
                    self.stop_serving(leader);
                }
                let rank = self.rank_in_majority(leader).await;
                // After a partition, an attempt to connect may have to time out first.
                let rank =
                    rank.filter(|_| since.elapsed() >= timing.peers.dial + timing.peers.redial_max);
                outvoted_since = rank.and(outvoted_since.or_else(|| Some(Instant::now())));
                // One after the other, to avoid a split vote.
                if let Some((rank, outvoted_since)) = rank.zip(outvoted_since)
                    && outvoted_since.elapsed() >= timing.election_min * rank
                {
                    self.campaign(vote).await;
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn stop_serving(&self, leader: NodeId) {
        let is_new = self
            .leadership
            .unreachable
            .send_if_modified(|known| known.replace(leader).is_none());
        if is_new
            && self
                .directory
                .log_throttle
                .allow(leader, "accepts no connections")
        {
            tracing::warn!(
                leader,
                "the leader's heartbeats arrive, but this node cannot connect to it, and so rejects requests; \
                 hint: check the firewall in front of the leader's peer port"
            );
        }
    }

    /// If a majority of the voters has no usable leader, returns this node's position among them.
    async fn rank_in_majority(&self, leader: NodeId) -> Option<u32> {
        let me = self.id;
        let stored = Arc::clone(
            &self
                .raft
                .server_metrics()
                .borrow_watched()
                .membership_config,
        );
        let voters = stored
            .membership()
            .voter_ids()
            .filter(|node| *node != leader);
        let replies = voters.map(|node| async move {
            let no_leader = Err(ReadIndexError::NotLeader { leader: None });
            (node == me || self.peers.read_index(node).await == no_leader).then_some(node)
        });
        let leaderless: BTreeSet<_> = join_all(replies).await.into_iter().flatten().collect();
        let is_majority = is_quorum(stored.membership().get_joint_config(), &leaderless);
        let (_, rank) = leaderless.iter().zip(0..).find(|(node, _)| **node == me)?;
        is_majority.then_some(rank)
    }

    /// Starts an election, unless another has begun since `vote`.
    async fn campaign(&self, vote: Vote) {
        if !self.leadership.is_disk_stalled() {
            let request = TransferLeaderRequest::new(vote, self.id, None);
            let _ = self.raft.handle_transfer_leader(request).await;
        }
    }
}
