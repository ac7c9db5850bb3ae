//! The leader's task for membership changes and for transfers to a node with a higher priority.

mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{Action, Command, NodeId};
use evermind_storage::types::TypeConfig;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, EmptyNode, RaftMetrics};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use self::plan::{Step, View};
use crate::api::{MEMBER_LAG_MAX, MemberState, SILENCE_MAX};
use crate::node::config::NodeConfig;
use crate::node::consensus::Raft;
use crate::node::leader::transfer::transfer;
use crate::node::shared::{LeaderHint, Leadership, PeerDirectory, Replica, TransferBackoff};
use crate::node::timing::Timing;
use crate::node::writes::proposer::propose;
use crate::peer::{LinkState, PeerClient};

/// The pause between two rounds of a membership change, so that a step that must wait does not
/// spin.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Interval at which the leader checks for a preferred leader, a dead voter or a version upgrade.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Time that the leader waits for a membership command to be applied before it retries.
const APPLY_TIMEOUT: Duration = MEMBER_LAG_MAX;

/// Interval between warnings about a membership change that makes no progress.
const STALLED_AFTER: Duration = Duration::from_mins(10);

/// Raft also rejects the writes of a leader whose lease has expired, or that is handing over.
const CANNOT_WRITE: &str =
    "a majority has not confirmed this leader recently, or the leadership is changing";

type Change = ChangeMembers<NodeId, EmptyNode>;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) timing: Timing,
    pub(crate) preference: u8,
    pub(crate) replace_dead_after: Option<Duration>,
    pub(crate) auto_upgrade_after: Option<Duration>,
}

impl Settings {
    pub(crate) fn of(config: &NodeConfig, timing: Timing) -> Self {
        Self {
            timing,
            preference: config.leader_preference,
            replace_dead_after: config.replace_dead_after,
            auto_upgrade_after: config.auto_upgrade_after,
        }
    }
}

pub(crate) async fn run(
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    directory: Arc<PeerDirectory>,
    raft: Raft,
    peers: PeerClient,
    settings: Settings,
) {
    let started = Instant::now();
    let mut pending_upgrade = PendingUpgrade::default();
    let mut leader_changes = leadership.leader.subscribe();
    let mut backoff = TransferBackoff::default();
    loop {
        let leader = *leader_changes.borrow_and_update();
        if let Some(node) = leader.leader(replica.id) {
            let is_preferred = directory.preferences.borrow().of(node) > settings.preference;
            backoff.observe(node, node != replica.id && is_preferred, Instant::now());
        }
        let lead = async {
            if let LeaderHint::Local { term } = leader {
                let leader = Leader {
                    replica: &replica,
                    leadership: &leadership,
                    directory: &directory,
                    raft: &raft,
                    peers: &peers,
                    started,
                    settings,
                    wait: backoff.wait(),
                    term,
                    since: Instant::now(),
                };
                leader.run(&mut pending_upgrade).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = lead => {}
            result = leader_changes.changed() => if result.is_err() {
                return;
            }
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FollowerStatus {
    pub(crate) lag: u64,
    /// The age of the oldest entry that the follower lacks.
    pub(crate) lag_time: Duration,
    /// True if the follower has stored an entry of this term. Earlier entries have no known age.
    has_term: bool,
    /// True if the follower has stepped down for lack of progress, and this term is too young for
    /// its lag to show whether the cause remains.
    is_suspect: bool,
    /// The state that the follower has last reported about itself.
    reported: Option<MemberState>,
    /// Time since the follower last responded to this leader; `None` if it has not responded in
    /// this term.
    pub(crate) silence: Option<Duration>,
}

impl FollowerStatus {
    /// Combines the leader's view of a follower with the follower's own.
    pub(crate) fn state(&self) -> MemberState {
        let is_lagging = !self.has_term || self.is_suspect || self.lag_time >= MEMBER_LAG_MAX;
        evermind_lock::mutant!(HeartbeatsMeanHealth: if self.silence.is_some_and(|silence| silence < SILENCE_MAX) { return MemberState::Healthy; });
        match self.reported {
            _ if self.silence.is_none_or(|silence| silence >= SILENCE_MAX) => {
                MemberState::Unreachable
            }
            Some(MemberState::DiskStalled) => MemberState::DiskStalled,
            _ if is_lagging => MemberState::Lagging,
            reported => reported.unwrap_or(MemberState::Healthy),
        }
    }
}

/// Returns the status of every replication target; empty unless this node is the leader.
pub(crate) fn followers(
    metrics: &RaftMetrics<TypeConfig>,
    leadership: &Leadership,
) -> BTreeMap<NodeId, FollowerStatus> {
    let last = metrics.last_log_index.unwrap_or(0);
    let acknowledged = |node: &NodeId| metrics.heartbeat.as_ref()?.get(node)?.as_ref();
    let health = &leadership.health;
    let age_after = |index| health.entry_ages.lock().lag(index, Instant::now());
    // The first entry that a follower cannot receive may come some seconds after the election.
    let is_young_term = age_after(0) < 2 * MEMBER_LAG_MAX;
    let nodes = metrics.replication.iter().flatten();
    let followers = nodes.filter(|(node, _)| **node != metrics.id);
    let followers = followers.map(|(node, matched)| {
        let has_term = matched.is_some_and(|id| **id.committed_leader_id() == metrics.current_term);
        let matched = matched.map_or(0, |id| id.index);
        let follower = FollowerStatus {
            lag: last.saturating_sub(matched),
            lag_time: age_after(matched),
            has_term,
            is_suspect: is_young_term && health.declines_leadership(*node),
            reported: health.reported(*node),
            silence: acknowledged(node).map(|at| at.elapsed()),
        };
        (*node, follower)
    });
    followers.collect()
}

struct Leader<'a> {
    replica: &'a Replica,
    leadership: &'a Leadership,
    directory: &'a PeerDirectory,
    raft: &'a Raft,
    peers: &'a PeerClient,
    /// The start of this node.
    started: Instant,
    settings: Settings,
    /// Minimum time after an election before leadership moves to a node with a higher priority.
    wait: Duration,
    term: u64,
    since: Instant,
}

impl Leader<'_> {
    async fn run(&self, pending_upgrade: &mut PendingUpgrade) {
        let mut members = self.replica.members.subscribe();
        let mut preferences = self.directory.preferences.subscribe();
        let mut stalled_since = None;
        let mut hand_over_at = self.since + self.wait;
        loop {
            members.mark_unchanged();
            preferences.mark_unchanged();
            let view = self.look();
            self.raise_cluster_version(&view, pending_upgrade).await;
            if view.is_settled() {
                stalled_since = None;
                let watches_voters = self.settings.replace_dead_after.is_some() && view.has_spare();
                let watches_cluster_version = self.settings.auto_upgrade_after.is_some()
                    && view.next_cluster_version().is_some();
                if !watches_voters
                    && !watches_cluster_version
                    && self.preferred(&view.voters).is_none()
                {
                    // An idle cluster sleeps.
                    tokio::select! {
                        changed = members.changed() => if changed.is_err() {
                            return;
                        },
                        _ = preferences.changed() => {}
                    }
                    continue;
                }
                let ready: BTreeSet<_> = view.voters.intersection(&view.ready).copied().collect();
                if let Some(to) = self
                    .preferred(&ready)
                    .filter(|_| Instant::now() >= hand_over_at)
                {
                    tracing::info!(
                        to,
                        "transferring leadership to a node with a higher leader priority"
                    );
                    if let Err(why) =
                        transfer(self.raft, self.leadership, self.directory, Some(to)).await
                    {
                        tracing::warn!(%why, "leadership transfer to the preferred node failed; retrying later");
                    }
                    hand_over_at = Instant::now() + self.wait;
                }
                sleep(WATCH_INTERVAL).await;
                continue;
            }
            if let Some(step) = view.next() {
                tracing::info!(?step, "changing the membership");
                if let Err(why) = self.take(step).await {
                    tracing::warn!(%why, "the membership change failed; retrying");
                }
                stalled_since = None;
            } else if stalled_since.get_or_insert_with(Instant::now).elapsed() >= STALLED_AFTER {
                stalled_since = None;
                let behind: Vec<_> = view.nodes.difference(&view.ready).collect();
                tracing::warn!(
                    ?behind,
                    "a membership change is waiting for nodes that are down or lagging; hint: start or remove them"
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn raise_cluster_version(&self, view: &View, pending_upgrade: &mut PendingUpgrade) {
        if let Some(time) = self.settings.auto_upgrade_after
            && let Some(cluster_version) = pending_upgrade.passed(view, time, Instant::now())
            && self.directory.older_than(cluster_version).is_none()
        {
            tracing::info!(
                cluster_version,
                "all members support a newer cluster version; raising the cluster version"
            );
            if let Err(why) = self
                .propose(Action::RaiseClusterVersion(cluster_version))
                .await
            {
                tracing::warn!(%why, "failed to raise the cluster version; retrying");
            }
        }
    }

    /// Returns the node in `nodes` with the highest leader priority, if it exceeds this node's.
    fn preferred(&self, nodes: &BTreeSet<NodeId>) -> Option<NodeId> {
        let others = nodes
            .iter()
            .copied()
            .filter(|node| *node != self.replica.id);
        let preferences = self.directory.preferences.borrow();
        preferences.above(self.settings.preference, others)
    }

    /// Returns the silence of a node that has not responded to this leader. It includes earlier terms:
    /// otherwise frequent elections would keep a lost member from being replaced.
    fn time_without_contact(&self, node: NodeId) -> Duration {
        let timing = self.settings.timing;
        let leading = self.since.elapsed();
        // This node may have been the one that was cut off, so the other first gets time to reconnect.
        if leading < timing.contact_timeout() {
            return leading;
        }
        // All members ping each other at the keep-alive interval.
        let last_contact = self.peers.last_contact(node).unwrap_or(self.started);
        leading.max(
            last_contact
                .elapsed()
                .saturating_sub(timing.peers().keepalive),
        )
    }

    fn look(&self) -> View {
        let me = self.replica.id;
        let (followers, membership) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let membership = Arc::clone(&metrics.membership_config);
            (followers(&metrics, self.leadership), membership)
        };
        let timing = self.settings.timing;
        let progress = Progress::of(&followers, |node| self.time_without_contact(node));
        let mut ready = progress.live();
        // A node that has just crashed is live until `SILENCE_MAX`, but its connection has ended.
        ready.retain(|node| self.peers.link_state(*node) == LinkState::Connected);
        ready.retain(|node| {
            let stability = self.leadership.health.stability.lock();
            stability.healthy_for(self.term, *node) >= Some(timing.promotion)
        });
        let membership = membership.membership();
        let (members, busy, cluster_version) = self.replica.read(|table| {
            let members: BTreeMap<_, _> = table.members().map(|m| (m.node, m.clone())).collect();
            let busy = members.keys().filter(|node| table.has_requests_of(**node));
            let busy = busy.copied().collect();
            (members, busy, table.cluster_version())
        });
        let with_me = |mut nodes: BTreeSet<NodeId>| {
            nodes.insert(me);
            nodes
        };
        let dead = self
            .settings
            .replace_dead_after
            .map(|time| progress.silent_for(time));
        let mut dead = dead.unwrap_or_default();
        // A member that still answers pings is only slow.
        dead.retain(|node| self.peers.link_state(*node) != LinkState::Connected);
        View {
            me,
            members,
            cluster_version,
            is_joint: membership.get_joint_config().len() > 1,
            voters: membership.voter_ids().collect(),
            nodes: membership.nodes().map(|(node, _)| *node).collect(),
            live: with_me(progress.live()),
            ready: with_me(ready),
            lost: progress.silent_for(timing.replacement_delay),
            dead,
            busy,
        }
    }

    async fn take(&self, step: Step) -> Result<(), String> {
        match step {
            // Any change of the voters makes openraft leave the joint configuration; this one is
            // otherwise a no-op.
            Step::FinishJoint => self.change(Change::AddVoterIds(BTreeSet::new())).await,
            Step::AddLearners(nodes) => {
                let nodes = nodes.into_iter().map(|node| (node, EmptyNode::default()));
                self.change(Change::AddNodes(nodes.collect())).await
            }
            Step::SetVoters(nodes) => {
                self.await_stored_by(&nodes).await?;
                self.change(Change::ReplaceAllVoters(nodes)).await
            }
            Step::RemoveNodes(nodes) => self.change(Change::RemoveNodes(nodes)).await,
            Step::TransferLeadership(to) => {
                transfer(self.raft, self.leadership, self.directory, Some(to)).await
            }
            Step::Change(change) => self.propose(Action::ChangeMember(change)).await,
            Step::Refuse(node) => {
                tracing::warn!(
                    node,
                    "address_in_use: removing a new node, because an existing member with the same address is running again"
                );
                self.propose(Action::ChangeMember(plan::leave(node))).await
            }
            Step::Forget(node) => self.propose(Action::RemoveMember(node)).await,
        }
    }

    /// Waits until a majority of `voters` has stored the leader's whole log. This keeps a
    /// membership change from getting stuck on a voter that looks live but whose disk has just
    /// stalled.
    async fn await_stored_by(&self, voters: &BTreeSet<NodeId>) -> Result<(), String> {
        let last = self.raft.metrics().borrow_watched().last_log_index;
        let is_stored = |now: &RaftMetrics<TypeConfig>| {
            let stored = now.replication.iter().flatten().filter(|(node, matched)| {
                voters.contains(node) && matched.map(|id| id.index) >= last
            });
            2 * stored.count() > voters.len()
        };
        let wait = self.raft.wait(Some(APPLY_TIMEOUT));
        let stored = wait
            .metrics(is_stored, "the new voters store the log")
            .await;
        stored
            .map(drop)
            .map_err(|_| "timed out replicating to a majority of the new voters".to_owned())
    }

    /// Changes openraft's membership. A node that is removed from the voters stays in the cluster
    /// as a learner.
    async fn change(&self, change: Change) -> Result<(), String> {
        let changed = self.raft.change_membership(change, true).await;
        changed.map(drop).map_err(|error| match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => CANNOT_WRITE.to_owned(),
            error => error.to_string(),
        })
    }

    async fn propose(&self, action: Action) -> Result<(), String> {
        let (applied, result) = oneshot::channel();
        let command = Command {
            operation: None,
            action,
        };
        let on_result = move |is_rejected| {
            let _ = applied.send(is_rejected);
        };
        let clock = &self.replica.clock;
        if !propose(clock, self.raft, self.term, command, on_result).await {
            return Err(CANNOT_WRITE.to_owned());
        }
        match timeout(APPLY_TIMEOUT, result).await {
            Ok(Ok(false)) => Ok(()),
            _ => Err("the command was not applied in time".to_owned()),
        }
    }
}

/// The followers that keep up with the leader, and the time since each follower last responded.
#[derive(Debug, Default)]
struct Progress {
    live: BTreeSet<NodeId>,
    silences: BTreeMap<NodeId, Duration>,
}

impl Progress {
    /// Determines which followers are healthy.
    /// `time_without_contact` gives the silence of a node that has not responded in this term.
    fn of(
        followers: &BTreeMap<NodeId, FollowerStatus>,
        time_without_contact: impl Fn(NodeId) -> Duration,
    ) -> Self {
        let mut progress = Self::default();
        for (node, follower) in followers {
            let silence = follower
                .silence
                .unwrap_or_else(|| time_without_contact(*node));
            progress.silences.insert(*node, silence);
            // A voter that has stepped down may be a bad leader, but counts for a majority while it
            // stores the log.
            let as_follower = FollowerStatus {
                is_suspect: false,
                ..*follower
            };
            if as_follower.state() == MemberState::Healthy {
                progress.live.insert(*node);
            }
        }
        progress
    }

    fn live(&self) -> BTreeSet<NodeId> {
        self.live.clone()
    }

    fn silent_for(&self, time: Duration) -> BTreeSet<NodeId> {
        let silences = self.silences.iter();
        let lost = silences.filter(|(_, silence)| **silence >= time);
        lost.map(|(node, _)| *node).collect()
    }
}

/// A pending upgrade: the new cluster version, and the time since which all members support it.
#[derive(Debug, Default)]
struct PendingUpgrade(Option<(u8, Instant)>);

impl PendingUpgrade {
    /// Returns the new cluster version once all members are up and have supported it for `time`.
    /// The period restarts if a member stays unreachable, because the new binary may have broken
    /// that member, and a rollback is possible only before the version is raised.
    fn passed(&mut self, view: &View, time: Duration, now: Instant) -> Option<u8> {
        let before = self.0.take();
        let cluster_version = view
            .next_cluster_version()
            .filter(|_| view.lost.is_empty())?;
        let (_, since) = *self.0.insert(
            before
                .filter(|(known, _)| *known == cluster_version)
                .unwrap_or((cluster_version, now)),
        );
        let are_all_up = view.members.keys().all(|node| view.live.contains(node));
        (are_all_up && now - since >= time).then_some(cluster_version)
    }
}

#[cfg(test)]
mod tests {
    use evermind_lock::member::Member;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_follower_is_healthy_until_it_lags_or_is_silent_for_too_long() {
        let is_healthy = |lag_time, silence| {
            let follower = FollowerStatus {
                lag_time,
                has_term: true,
                silence: Some(silence),
                ..FollowerStatus::default()
            };
            follower.state() == MemberState::Healthy
        };
        assert!(!is_healthy(MEMBER_LAG_MAX, Duration::ZERO));
        assert!(!is_healthy(Duration::ZERO, SILENCE_MAX));
        // With round trips of 450 ms, the last acknowledged heartbeat can be twice as old.
        assert!(is_healthy(900 * MS, 900 * MS));
    }

    #[test]
    fn a_voter_that_has_just_stepped_down_counts_for_a_majority() {
        let follower = FollowerStatus {
            has_term: true,
            is_suspect: true,
            silence: Some(MS),
            ..FollowerStatus::default()
        };
        let progress = Progress::of(&[(2, follower)].into(), |_| MS);
        assert_eq!(progress.live(), [2].into());
        assert_eq!(follower.state(), MemberState::Lagging);
    }

    #[test]
    fn a_new_leader_does_not_count_on_a_node_that_has_not_responded() {
        let follower = FollowerStatus {
            has_term: true,
            silence: None,
            ..FollowerStatus::default()
        };
        let progress = Progress::of(&[(2, follower)].into(), |_| MS);
        assert!(progress.live().is_empty());
    }

    #[test]
    fn a_downgrade_or_a_lost_member_restarts_the_time() {
        let begin = Instant::now();
        let mut pending_upgrade = PendingUpgrade::default();
        let mut at = |seconds, cluster_version, state| {
            let mut member = Member::default();
            member.info.cluster_version = cluster_version;
            let view = View {
                cluster_version: 1,
                members: [(2, member)].into(),
                live: (state == "up").then_some(2).into_iter().collect(),
                lost: (state == "lost").then_some(2).into_iter().collect(),
                ..View::default()
            };
            pending_upgrade.passed(
                &view,
                Duration::from_secs(10),
                begin + Duration::from_secs(seconds),
            )
        };
        assert_eq!(at(0, 2, "up"), None);
        assert_eq!(at(9, 1, "up"), None);
        assert_eq!(at(10, 2, "up"), None);
        assert_eq!(at(19, 2, "lost"), None);
        assert_eq!(at(20, 2, "up"), None);
        assert_eq!(at(30, 2, "silent"), None);
        assert_eq!(at(31, 2, "up"), Some(2));
    }
}
