//! The cluster status, as seen by this node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_lock::table::LockTable;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::Node;
use crate::api::{ClusterStatus, MemberState, MemberStatus, Role, WantedRole};
use crate::node::membership::members;
use crate::node::shared::LeaderHint;

impl Node {
    /// Returns the id of this node.
    pub fn id(&self) -> NodeId {
        self.inner.state.replica.id
    }

    /// Returns the id of the current leader, if this node is in contact with one. Cheaper than
    /// [`Node::status`].
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.state.leadership.leader().heard(self.id())
    }

    /// Waits until this node is in contact with a leader other than `known`, and returns its id.
    pub async fn next_leader(&self, known: Option<NodeId>) -> NodeId {
        let mut hints = self.inner.state.leadership.leader.subscribe();
        loop {
            match hints.borrow_and_update().leader(self.id()) {
                Some(leader) if Some(leader) != known => return leader,
                _ => {}
            }
            hints.changed().await.expect("`self` owns the sender");
        }
    }

    /// Waits until this node is the leader of a Raft term above `term`, and returns that term.
    pub async fn leads_after(&self, term: u64) -> u64 {
        let mut leader = self.inner.state.leadership.leader.subscribe();
        loop {
            match *leader.borrow_and_update() {
                LeaderHint::Local { term: own } if own > term => return own,
                _ => {}
            }
            leader.changed().await.expect("`self` owns the sender");
        }
    }

    /// Returns `true` if this node votes, or is meant to be a learner. Until then, a node that has
    /// joined adds nothing to the number of failures that the cluster tolerates.
    pub fn has_role(&self) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let membership = Arc::clone(&metrics.borrow_watched().membership_config);
        let wanted = self.read_local(|table| table.member(self.id()).map(|own| own.role));
        let mut voters = membership.membership().voter_ids();
        wanted == Some(WantedRole::Learner) || voters.any(|voter| voter == self.id())
    }

    /// Returns the current Raft term of this node.
    pub fn term(&self) -> u64 {
        self.inner.raft.metrics().borrow_watched().current_term
    }

    /// Returns the index of the last applied log entry.
    pub fn applied_index(&self) -> u64 {
        self.inner.state.replica.applied_index()
    }

    /// Asks a member for the state in which it sees itself. Takes up to two election timeouts.
    pub async fn probe(&self, node: NodeId) -> MemberState {
        let state = &self.inner.state;
        let own = state.leadership.report(&state.replica);
        if node == self.id() {
            return own.state;
        }
        let theirs = self.inner.peers.exchange_health(node, own).await;
        theirs.map_or(MemberState::Unreachable, |theirs| theirs.state)
    }

    /// Returns the cluster status as seen by this node. Makes no network request.
    pub fn status(&self) -> ClusterStatus {
        let state = &self.inner.state;
        let metrics = self.inner.raft.metrics();
        // A short borrow: consensus has to wait for it to update the metrics.
        let (server_state, term, membership, followed) = {
            let now = metrics.borrow_watched();
            let membership = Arc::clone(&now.membership_config);
            let followed = members::followed(&now, &state.leadership);
            (now.state, now.current_term, membership, followed)
        };
        let voters: Vec<_> = membership.membership().voter_ids().collect();
        let disk_stalled = state.leadership.is_disk_stalled();
        let own_state = state.leadership.own_state();
        let role = match server_state {
            // This node has stepped down, but openraft reports that only after a disk write.
            ServerState::Leader if disk_stalled && voters.len() > 1 => Role::Follower,
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Follower | ServerState::Shutdown => Role::Follower,
        };
        let own = &self.inner.peers.endpoint().identity.info;
        let (members, global_prefix, cluster_version, hold_off_ms) = self.read_local(|table| {
            let nodes = membership.membership().nodes().map(|(id, _)| *id);
            // A joining or leaving member may be missing from openraft's membership.
            let nodes: BTreeSet<_> = nodes.chain(table.members().map(|m| m.node)).collect();
            let members = nodes.into_iter().map(|id| {
                let recorded = table.member(id);
                let info = if id == self.id() {
                    Some(own)
                } else {
                    recorded.map(|member| &member.info)
                };
                let info = info.cloned().unwrap_or_default();
                let followed = followed.get(&id);
                let stability = state.leadership.health.stability.lock();
                let healthy_for = stability.healthy_for(term, id);
                MemberStatus {
                    id,
                    name: table.member_name(id).cloned(),
                    http: info.http,
                    peer: state.directory.address(id).unwrap_or(info.peer),
                    voter: voters.contains(&id),
                    wanted: recorded.map(|member| member.role),
                    replaces: recorded.and_then(|member| member.replaces),
                    cluster_version: info.cluster_version,
                    region: info.region,
                    version: info.version,
                    lag: followed.map(|followed| followed.lag),
                    lag_time: followed.map(|followed| followed.lag_time),
                    state: followed
                        .map(members::Followed::state)
                        .or((id == self.id()).then_some(own_state)),
                    silence: followed.and_then(|followed| followed.silence),
                    stable_in: healthy_for
                        .map(|time| self.inner.timing.promotion.saturating_sub(time)),
                    is_flapping: stability.is_flapping(id, Instant::now()),
                }
            });
            let global_prefix = table.global_prefix().unwrap_or_default();
            let members = members.collect();
            let hold_off_ms = table.hold_off_ms();
            (
                members,
                global_prefix.to_owned(),
                table.cluster_version(),
                hold_off_ms,
            )
        });
        let pending = self.read_local(|table| {
            let pending = table.pending_names();
            pending.map(|(name, role)| (name.clone(), role)).collect()
        });
        let voter_sets = membership.membership().get_joint_config().iter();
        ClusterStatus {
            id: self.id(),
            role,
            // openraft reports a dead leader until another is elected.
            leader: self.leader(),
            term,
            members,
            pending,
            voter_sets: voter_sets
                .map(|set| set.iter().copied().collect())
                .collect(),
            applied_index: self.applied_index(),
            ancestors: self.read_local(|table| {
                table
                    .lineage()
                    .ancestors
                    .iter()
                    .map(|ancestor| ancestor.id)
                    .collect()
            }),
            global_prefix,
            cluster_version,
            joint: membership.membership().get_joint_config().len() > 1,
            election_timeout: self.inner.timing.election_timeout,
            hold_off: Duration::from_millis(hold_off_ms),
            date_ms: self.read_local(LockTable::wall_ms),
            disk_stalled: disk_stalled || state.leadership.condition().is_disk_impaired,
        }
    }
}
