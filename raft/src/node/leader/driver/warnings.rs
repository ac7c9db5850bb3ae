//! Explains the engine's decisions in the log.

use std::time::Duration;

use evermind_storage::log::VoteWrite;

use super::Observer;
use crate::node::leader::engine::{Action, Decision, Following, Observation, Role, StepDownReason};
use crate::node::shared::{self, Condition};

/// The time that a leader gets to connect to a node that has just started.
const UNREACHED_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Warnings {
    /// The time for which this node could reach the leader, but has received no appends from it.
    unreached_for: Duration,
    /// The term of the last vote whose write was checked.
    vote_term: u64,
}

impl Warnings {
    pub(super) fn log(
        &mut self,
        observer: &Observer,
        now: &Observation,
        before: &Decision,
        decision: &Decision,
        elapsed: Duration,
    ) {
        if decision.leader != before.leader {
            tracing::info!(leader = ?decision.leader, "leader changed");
        }
        log_stalls(before.condition, decision.condition);
        log_action(decision.action);
        if let VoteWrite::Synced { term, duration } = now.vote_write
            && std::mem::replace(&mut self.vote_term, term) != term
            && duration > observer.timing.heartbeat_interval()
        {
            tracing::warn!(
                term,
                ?duration,
                "the disk was slow to store a vote, which delays the election; hint: check the disk of this node"
            );
        }
        if let Role::Follower(following) = &now.role {
            let is_lost = decision.condition.lost_leader.is_some();
            self.log_follower(observer, following, is_lost, elapsed);
        } else {
            self.unreached_for = Duration::ZERO;
        }
    }

    /// Warns if this follower rejects requests although its leader runs.
    fn log_follower(
        &mut self,
        observer: &Observer,
        following: &Following,
        is_lost: bool,
        elapsed: Duration,
    ) {
        const UNREACHED: &str = "unreached";
        const BEHIND: &str = "behind";
        let throttle = &observer.directory.log_throttle;
        let leader = following.leader;
        // Only a heartbeat that follows the loss shows that the leader has not crashed.
        let is_running = following.silence < elapsed && elapsed >= observer.timing.tick_interval();
        if is_lost && is_running && throttle.allow(leader, "accepts no connections") {
            tracing::warn!(
                leader,
                "the leader's heartbeats arrive, but this node cannot connect to it, and so rejects requests; \
                 hint: check the firewall in front of the leader's peer port"
            );
        }
        let timeout = observer.timing.contact_timeout();
        self.unreached_for = if following.last_heard < timeout && following.silence >= timeout {
            self.unreached_for + elapsed
        } else {
            Duration::ZERO
        };
        if self.unreached_for >= UNREACHED_TIMEOUT {
            if throttle.allow(leader, UNREACHED) {
                tracing::warn!(
                    leader,
                    "the leader cannot reach this node, so this node rejects requests; hint: check that the \
                     leader can connect to the address that node {} advertises (--advertise-peer, --peer-listen)",
                    observer.replica.id
                );
            }
        } else if throttle.resolve(leader, UNREACHED) {
            tracing::info!(leader, "the leader can reach this node again");
        }
        if following.lag >= shared::LAG_MAX {
            if throttle.allow(leader, BEHIND) {
                tracing::warn!(
                    leader,
                    applied = observer.replica.applied_index(),
                    "this node is lagging, and rejects requests until it has applied the committed entries"
                );
            }
        } else if following.lag.is_zero() && throttle.resolve(leader, BEHIND) {
            tracing::info!(leader, "this node has caught up and serves requests again");
        }
    }
}

fn log_stalls(before: Condition, now: Condition) {
    match (before.is_disk_stalled, now.is_disk_stalled) {
        (false, true) => tracing::error!(
            "the disk is stalled: a write to the data directory has not completed for 3 s, so this node \
             rejects requests and cannot be the leader; hint: check the volume, and whether its file system is full or frozen"
        ),
        (true, false) => tracing::info!("the disk is no longer stalled"),
        _ => {}
    }
    match (before.is_disk_impaired, now.is_disk_impaired) {
        (false, true) => tracing::error!(
            "this node serves, but cannot help a peer to catch up or to connect, so it does not count \
             as stable; hint: check whether the volume is full, or hangs on reads"
        ),
        (true, false) => tracing::info!("this node can help its peers again"),
        _ => {}
    }
    match (before.are_writes_stalled, now.are_writes_stalled) {
        (false, true) => tracing::error!(
            "writes do not commit within {:?} although there is a leader, so this node is not ready; \
             hint: run `evermind doctor`, and check the bandwidth and the MTU of the links between the nodes",
            crate::api::LAG_MAX
        ),
        (true, false) => tracing::info!("this node's writes are no longer stalled"),
        _ => {}
    }
}

fn log_action(action: Option<Action>) {
    match action {
        Some(Action::TakeOver) => {
            tracing::info!("a majority cannot connect to the leader, so this node takes over");
        }
        Some(Action::StepDown(StepDownReason::NoQuorum)) => tracing::warn!(
            "no majority answers the heartbeats, so this leader steps down; \
             hint: check the other nodes, and the network between them"
        ),
        Some(Action::StepDown(StepDownReason::NoProgress)) => tracing::error!(
            "heartbeats are answered but writes do not commit in time, so this leader steps down; \
             hint: check the bandwidth and the MTU of this node's link, and the disks of the other nodes"
        ),
        // A stalled disk has its own message.
        Some(Action::Campaign | Action::StepDown(StepDownReason::DiskStalled)) | None => {}
    }
}
