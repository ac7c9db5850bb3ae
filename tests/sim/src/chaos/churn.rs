//! Changes the members of the cluster, one at a time, as an operator does.

use std::time::Duration;

use evermind_lock::command::{Action, ChangeMember};
use evermind_lock::member::Role;
use evermind_raft::api::{ClusterStatus, WantedRole};
use evermind_raft::node::Node;

use super::Kind;
use crate::net::HostId;
use crate::node::name;
use crate::trace;
use crate::world::World;

const RETRY_INTERVAL_US: u64 = 1_000_000;

/// A part of the message with which a removed node exits.
pub(super) const REMOVED: &str = "was removed from the cluster";

struct Change {
    kind: Kind,
    id: HostId,
    /// The id of the node when the change began.
    node: u64,
    requested_us: u64,
    /// A demoted node has lost its vote.
    is_demoted: bool,
    /// True once joint consensus has been observed.
    was_joint: bool,
}

/// The membership change in progress, if any.
#[derive(Default)]
pub(super) struct Churn(Option<Change>);

impl Churn {
    pub(super) fn is_under_way(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn is_removal(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|change| change.kind == Kind::Remove)
    }

    /// Starts a change. Returns `false` if another is in progress, or a node is missing.
    pub(super) fn begin(&mut self, world: &mut World, id: HostId, kind: Kind) -> bool {
        if self.is_under_way() || !is_whole(world) {
            return false;
        }
        let node = world.places[&id].node;
        trace!(
            world.trace,
            "churn: {kind:?} of node {node} on machine {id}"
        );
        if kind == Kind::NewDisk {
            if !world.places[&id].host.is_running() {
                return false;
            }
            world.kill(id);
            world.replace_disk(id);
            world.start(id);
        }
        self.0 = Some(Change {
            kind,
            id,
            node,
            requested_us: 0,
            is_demoted: false,
            was_joint: false,
        });
        true
    }

    /// Returns the leader when it is first seen in joint consensus for this change.
    pub(super) fn newly_joint(&mut self, world: &World) -> Option<HostId> {
        let change = self.0.as_mut().filter(|change| !change.was_joint)?;
        change.was_joint = leader(world)?.status().joint;
        world.leader().filter(|_| change.was_joint)
    }

    /// Advances the change. Returns its kind once all nodes are voters again. `is_healthy` is true
    /// if no fault is active.
    pub(super) fn tick(&mut self, world: &World, is_healthy: bool) -> Option<Kind> {
        let change = self.0.as_mut()?;
        let now_us = world.now_us();
        if now_us < change.requested_us + RETRY_INTERVAL_US {
            return None;
        }
        change.requested_us = now_us;
        let leader = leader(world)?;
        let status = leader.status();
        let member = status.members.iter().find(|m| m.id == change.node);
        let (role, is_done) = if change.kind == Kind::Demote {
            change.is_demoted |= !member?.voter;
            let role = if change.is_demoted {
                Role::Voter
            } else {
                Role::Learner
            };
            (role, change.is_demoted)
        } else {
            let is_new = member.is_none() && world.places[&change.id].node != change.node;
            (Role::Leaving, is_new)
        };
        let is_done = is_done && is_settled(world, &status);
        if is_done {
            return self.0.take().map(|change| change.kind);
        }
        let is_requested = member.is_none_or(|member| member.wanted == Some(role));
        if change.kind != Kind::NewDisk && !is_requested {
            // A fault could delay a removal by name until the machine has joined again.
            let action = if role == Role::Leaving && is_healthy {
                let name = name(change.id);
                Action::AdmitName { name, role }
            } else {
                Action::ChangeMember(ChangeMember {
                    node: change.node,
                    role,
                    replaces: None,
                })
            };
            world.spawn_at_leader(async move {
                let _ = tokio::time::timeout(Duration::from_secs(5), leader.decide(action)).await;
            });
        }
        None
    }

    /// Handles a process exit. Returns `true` if the node was removed from the cluster; its machine
    /// then rejoins by name, on the same disk.
    pub(super) fn ended(&self, world: &mut World, id: HostId, why: &str) -> bool {
        let is_removed = why.contains(REMOVED);
        let is_expected = self.0.as_ref().is_some_and(|change| change.id == id);
        if !is_removed || !is_expected {
            return false;
        }
        world.kill(id);
        true
    }
}

fn leader(world: &World) -> Option<Node> {
    world.node(world.leader()?)
}

/// Returns `true` if the cluster has the members of its layout, each in its requested role.
fn is_settled(world: &World, status: &ClusterStatus) -> bool {
    let count = |voter: bool, wanted: WantedRole| {
        let members = status.members.iter();
        let members = members.filter(|m| m.voter == voter && m.wanted == Some(wanted));
        members.count() as u64
    };
    !status.joint
        && status.members.len() == world.places.len()
        && count(true, WantedRole::Voter) == world.layout.voters
        && count(false, WantedRole::Learner) == u64::from(world.layout.has_spare)
}

/// Returns `true` if every node reports that all machines have their roles. Until then, losing a
/// disk can cost the previous configuration its majority.
pub fn is_whole(world: &World) -> bool {
    world.places.values().all(|place| {
        let seen = place.process.seen();
        seen.node
            .as_ref()
            .is_some_and(|node| is_settled(world, &node.status()))
    })
}
