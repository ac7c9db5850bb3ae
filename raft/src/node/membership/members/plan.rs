//! Plans the next membership change.
//!
//! The lock table has each member's target role, and openraft's membership has the actual voters
//! and learners. The leader reconciles them one step at a time. Each step depends only on the
//! current state, so a new leader continues where the previous one stopped.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::command::{ChangeMember, NodeId};
use evermind_lock::member::{Member, Role};

#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub(super) me: NodeId,
    pub(super) members: BTreeMap<NodeId, Member>,
    pub(super) cluster_version: u8,
    /// True during joint consensus (Raft paper, section 6).
    pub(super) is_joint: bool,
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) live: BTreeSet<NodeId>,
    /// Connected nodes that have kept up with the log for long enough to be promoted.
    pub(super) ready: BTreeSet<NodeId>,
    /// Nodes unresponsive for long enough to be replaced by a new node at the same address.
    pub(super) lost: BTreeSet<NodeId>,
    /// Nodes unresponsive for long enough to be replaced automatically by a learner.
    pub(super) dead: BTreeSet<NodeId>,
    /// Nodes that cannot be removed from the member list yet, as their clients wait for locks.
    pub(super) busy: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Complete a joint consensus that a previous leader began.
    FinishJoint,
    AddLearners(BTreeSet<NodeId>),
    SetVoters(BTreeSet<NodeId>),
    /// Transfer leadership, because this node is leaving.
    TransferLeadership(NodeId),
    RemoveNodes(BTreeSet<NodeId>),
    /// Change a member's target role, to start or cancel a replacement.
    Change(ChangeMember),
    /// Remove a new member, because its address is in use.
    Refuse(NodeId),
    Forget(NodeId),
}

pub(super) fn leave(node: NodeId) -> ChangeMember {
    ChangeMember {
        node,
        role: Role::Leaving,
        replaces: None,
    }
}

impl View {
    /// Returns the next membership change; `None` if none is needed or none is possible yet.
    pub(super) fn next(&self) -> Option<Step> {
        if self.is_joint {
            return Some(Step::FinishJoint);
        }
        // 1. New members get the log first.
        let joining = self.members_where(|member| member.role != Role::Leaving);
        let missing: BTreeSet<_> = joining.difference(&self.nodes).copied().collect();
        if !missing.is_empty() {
            return Some(Step::AddLearners(missing));
        }
        // 2. Remove a lost member whose address a new node has taken.
        if let Some(old) = self.replaced() {
            return Some(Step::Change(leave(old)));
        }
        if let Some(old) = self.voter_to_keep() {
            return Some(Step::Change(ChangeMember {
                role: Role::Voter,
                ..leave(old)
            }));
        }
        if let Some(new) = self
            .members_where(|new| self.is_address_in_use(new))
            .first()
        {
            return Some(Step::Refuse(*new));
        }
        if let Some((dead, spare)) = self.dead_voter_and_spare() {
            return Some(Step::Change(ChangeMember {
                node: spare,
                role: Role::Voter,
                replaces: Some(dead),
            }));
        }
        // 3. Change the voters in one step, so that a replacement never changes their number.
        let mut voters = self.next_voters();
        if voters != self.voters && !voters.is_empty() {
            if !voters.contains(&self.me) {
                let mut fit = voters.intersection(&self.voters);
                if let Some(next) = fit.find(|node| self.live.contains(node)) {
                    return Some(Step::TransferLeadership(*next));
                }
                // Only a voter can become leader, so this node stays a voter until the new ones are
                // added.
                voters.insert(self.me);
                if voters == self.voters {
                    return None;
                }
            }
            let is_safe = self.has_majority(&voters) && self.has_majority(&self.voters);
            return is_safe.then_some(Step::SetVoters(voters));
        }
        // 4. Stop replicating to former voters, then forget them.
        let is_gone = |node: &&NodeId| {
            let member = self.members.get(*node);
            !self.voters.contains(*node) && member.is_none_or(|member| member.role == Role::Leaving)
        };
        let gone: BTreeSet<_> = self.nodes.iter().filter(is_gone).copied().collect();
        if !gone.is_empty() {
            return Some(Step::RemoveNodes(gone));
        }
        let left = self.members_where(|member| member.role == Role::Leaving);
        let mut left = left.difference(&self.nodes);
        left.find(|node| !self.busy.contains(node))
            .copied()
            .map(Step::Forget)
    }

    pub(super) fn is_settled(&self) -> bool {
        let is_settled = |member: &Member| {
            let is_voter = self.voters.contains(&member.node);
            self.predecessors(member).next().is_none()
                && match member.role {
                    Role::Voter => is_voter,
                    Role::Learner => !is_voter && self.nodes.contains(&member.node),
                    Role::Leaving => false,
                }
        };
        !self.is_joint
            && self.dead_voter_and_spare().is_none()
            && self.members.values().all(is_settled)
            && self
                .nodes
                .iter()
                .all(|node| self.members.contains_key(node))
    }

    fn members_where(&self, is_match: impl Fn(&Member) -> bool) -> BTreeSet<NodeId> {
        let members = self.members.values();
        members
            .filter(|member| is_match(member))
            .map(|member| member.node)
            .collect()
    }

    fn next_voters(&self) -> BTreeSet<NodeId> {
        // If one of three voters is lost and its replacement were simply added, there would be four
        // voters, and the next failure would lose the quorum.
        let joins = self.members_where(|member| {
            member.role == Role::Voter
                && self.ready.contains(&member.node)
                && self.predecessors(member).next().is_none()
        });
        let stays = |node: &NodeId| match self.members.get(node).map(|member| member.role) {
            Some(Role::Voter) => true,
            Some(Role::Learner) | None => false,
            // A leaving member votes until its replacement can.
            Some(Role::Leaving) => {
                let successors = self.successors(*node);
                !successors.is_empty() && successors.is_disjoint(&joins)
            }
        };
        let staying = self.voters.iter().filter(|node| stays(node));
        staying.chain(&joins).copied().collect()
    }

    fn is_joining(&self, member: &Member) -> bool {
        member.role == Role::Voter && !self.voters.contains(&member.node)
    }

    /// Returns the joining members that are to replace `node`. There can be several if an earlier
    /// replacement attempt failed.
    fn successors(&self, node: NodeId) -> BTreeSet<NodeId> {
        self.members_where(|member| member.replaces == Some(node) && self.is_joining(member))
    }

    /// Returns the old members that `member` is to replace, excluding any already marked as
    /// leaving. Usually, `member` replaces an old member because it joined with the same peer
    /// address.
    fn predecessors(&self, member: &Member) -> impl Iterator<Item = NodeId> {
        let is_joining = self.is_joining(member);
        let others = self.members.values().filter(move |old| {
            let is_replaced = if old.info.peer == member.info.peer {
                is_joining || member.replaces.is_some()
            } else {
                // One of them has moved since, or an operator has cancelled the replacement.
                is_joining && member.replaces == Some(old.node) && !self.live.contains(&old.node)
            };
            is_replaced && old.node != member.node && old.role != Role::Leaving
        });
        others.map(|old| old.node)
    }

    /// Returns a long-unreachable member whose replacement has caught up with the log.
    fn replaced(&self) -> Option<NodeId> {
        let ready = self.ready.iter().filter_map(|node| self.members.get(node));
        let mut old = ready.flat_map(|member| self.predecessors(member));
        old.find(|old| self.lost.contains(old))
    }

    /// Returns a voter whose removal should be cancelled, because its replacement was removed
    /// before promotion. Excludes voters that have been unreachable for a long time (`lost`).
    fn voter_to_keep(&self) -> Option<NodeId> {
        let leaving = self.members_where(|member| member.role == Role::Leaving);
        let failed = leaving.difference(&self.voters);
        let mut old = failed.filter_map(|node| self.members[node].replaces);
        old.find(|old| {
            leaving.contains(old)
                && self.voters.contains(old)
                && !self.lost.contains(old)
                && self.successors(*old).is_empty()
        })
    }

    /// Returns `true` if the joining member `new` shares its peer address with an old member that
    /// is still running.
    fn is_address_in_use(&self, new: &Member) -> bool {
        let is_new = self.is_joining(new) || (new.role == Role::Learner && new.replaces.is_some());
        if !is_new || self.voters.contains(&new.node) || self.live.contains(&new.node) {
            return false;
        }
        let mut ready = self.ready.iter().filter_map(|node| self.members.get(node));
        ready.any(|old| {
            let stays = old.role != Role::Leaving && new.replaces == Some(old.node);
            old.info.peer == new.info.peer && (stays || self.voters.contains(&old.node))
        })
    }

    /// Returns the cluster version to upgrade to, if all members support a newer one.
    pub(super) fn next_cluster_version(&self) -> Option<u8> {
        let known = self
            .members
            .values()
            .map(|member| member.info.cluster_version)
            .min();
        known.filter(|known| *known > self.cluster_version)
    }

    /// Returns a dead voter and an up-to-date learner to promote in its place. `None` if there is
    /// no such pair, or another replacement is in progress.
    fn dead_voter_and_spare(&self) -> Option<(NodeId, NodeId)> {
        let voters = self.members_where(|member| member.role == Role::Voter);
        let is_vacant = |node: &&NodeId| {
            let successors = self.successors(**node);
            successors.is_subset(&self.dead) && (voters.contains(node) || !successors.is_empty())
        };
        let dead = self.voters.intersection(&self.dead).find(is_vacant)?;
        let spare = self.spares().intersection(&self.ready).next().copied()?;
        // A node that failed before promotion must not block replacements for ever.
        let is_idle = voters
            .difference(&self.voters)
            .all(|node| self.dead.contains(node));
        (is_idle && self.has_majority(&self.voters)).then_some((*dead, spare))
    }

    pub(super) fn has_spare(&self) -> bool {
        !self.spares().is_empty()
    }

    fn spares(&self) -> BTreeSet<NodeId> {
        self.members_where(|member| member.role == Role::Learner)
    }

    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        2 * voters.intersection(&self.live).count() > voters.len()
    }
}

#[cfg(test)]
mod tests;
