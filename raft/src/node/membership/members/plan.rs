//! Decides the next change of the members.
//!
//! The table says what each member is to be, and openraft's membership who gets the log and who votes. The
//! leader changes the second until it agrees with the first, one step at a time. Each step follows from the
//! present state alone, so a new leader continues where the last one stopped.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::command::{ChangeMember, NodeId};
use evermind_lock::member::{Member, Role};

/// What the leader knows.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub(super) me: NodeId,
    pub(super) members: BTreeMap<NodeId, Member>,
    /// The level of the cluster.
    pub(super) level: u8,
    /// A change of the voters has begun and is not finished (Raft paper, section 6).
    pub(super) is_joint: bool,
    pub(super) voters: BTreeSet<NodeId>,
    /// The nodes that get the log, voters included.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The nodes that answer.
    pub(super) live: BTreeSet<NodeId>,
    /// The nodes that have kept up for long enough to vote.
    pub(super) ready: BTreeSet<NodeId>,
    /// The nodes that have been silent for so long that another may take their place.
    pub(super) lost: BTreeSet<NodeId>,
    /// The nodes that have been silent for so long that a learner may vote in their place.
    pub(super) dead: BTreeSet<NodeId>,
    /// The nodes whose clients still wait.
    pub(super) busy: BTreeSet<NodeId>,
}

/// The next change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Finish the change that another leader began.
    FinishJoint,
    /// Send these nodes the log.
    AddLearners(BTreeSet<NodeId>),
    /// Let exactly these nodes vote.
    SetVoters(BTreeSet<NodeId>),
    /// Transfer the leadership, because this node is to leave.
    HandOver(NodeId),
    /// Send these nodes nothing more.
    RemoveNodes(BTreeSet<NodeId>),
    /// Record that a member leaves, because another takes its place.
    Change(ChangeMember),
    /// Record that a new member leaves, because its address is in use.
    Refuse(NodeId),
    /// Forget a member that has left.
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
    /// Returns the next step. `None` if there is nothing to do, or nothing can be done yet.
    pub(super) fn next(&self) -> Option<Step> {
        if self.is_joint {
            return Some(Step::FinishJoint);
        }
        // 1. New members get the log first.
        let joining = self.wanted(|member| member.role != Role::Leaving);
        let missing: BTreeSet<_> = joining.difference(&self.nodes).copied().collect();
        if !missing.is_empty() {
            return Some(Step::AddLearners(missing));
        }
        // 2. A lost member whose address another node has taken leaves.
        if let Some(old) = self.replaced() {
            return Some(Step::Change(leave(old)));
        }
        if let Some(old) = self.deserted() {
            return Some(Step::Change(ChangeMember {
                role: Role::Voter,
                ..leave(old)
            }));
        }
        if let Some(new) = self.wanted(|new| self.is_address_in_use(new)).first() {
            return Some(Step::Refuse(*new));
        }
        if let Some((dead, spare)) = self.vacancy() {
            return Some(Step::Change(ChangeMember {
                node: spare,
                role: Role::Voter,
                replaces: Some(dead),
            }));
        }
        // 3. The voters change in one step: a replacement never makes them one more or one less.
        let mut voters = self.next_voters();
        if voters != self.voters && !voters.is_empty() {
            if !voters.contains(&self.me) {
                let mut fit = voters.intersection(&self.voters);
                if let Some(next) = fit.find(|node| self.live.contains(node)) {
                    return Some(Step::HandOver(*next));
                }
                // Only a voter can lead. So the new ones vote beside this node first.
                voters.insert(self.me);
                if voters == self.voters {
                    return None;
                }
            }
            let is_safe = self.has_majority(&voters) && self.has_majority(&self.voters);
            return is_safe.then_some(Step::SetVoters(voters));
        }
        // 4. What no longer votes gets no more log, and is then forgotten.
        let is_gone = |node: &&NodeId| {
            let member = self.members.get(*node);
            !self.voters.contains(*node) && member.is_none_or(|member| member.role == Role::Leaving)
        };
        let gone: BTreeSet<_> = self.nodes.iter().filter(is_gone).copied().collect();
        if !gone.is_empty() {
            return Some(Step::RemoveNodes(gone));
        }
        let left = self.wanted(|member| member.role == Role::Leaving);
        let mut left = left.difference(&self.nodes);
        left.find(|node| !self.busy.contains(node))
            .copied()
            .map(Step::Forget)
    }

    /// Returns whether the members are as they are to be.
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
            && self.vacancy().is_none()
            && self.members.values().all(is_settled)
            && self
                .nodes
                .iter()
                .all(|node| self.members.contains_key(node))
    }

    fn wanted(&self, is_wanted: impl Fn(&Member) -> bool) -> BTreeSet<NodeId> {
        let members = self.members.values();
        members
            .filter(|member| is_wanted(member))
            .map(|member| member.node)
            .collect()
    }

    fn next_voters(&self) -> BTreeSet<NodeId> {
        // Beside a lost predecessor it would be a fourth voter, and the next loss would cost the majority.
        let joins = self.wanted(|member| {
            member.role == Role::Voter
                && self.ready.contains(&member.node)
                && self.predecessors(member).next().is_none()
        });
        let stays = |node: &NodeId| match self.members.get(node).map(|member| member.role) {
            Some(Role::Voter) => true,
            Some(Role::Learner) | None => false,
            // It votes until the member that takes its place can.
            Some(Role::Leaving) => {
                let successors = self.successors(*node);
                !successors.is_empty() && successors.is_disjoint(&joins)
            }
        };
        let staying = self.voters.iter().filter(|node| stays(node));
        staying.chain(&joins).copied().collect()
    }

    /// Whether a member is to vote, and does not yet.
    fn is_joining(&self, member: &Member) -> bool {
        member.role == Role::Voter && !self.voters.contains(&member.node)
    }

    /// The members that are to vote in the place of `node`. Several if one died before it could.
    fn successors(&self, node: NodeId) -> BTreeSet<NodeId> {
        self.wanted(|member| member.replaces == Some(node) && self.is_joining(member))
    }

    /// The members whose address `member` took when it joined, and that do not leave yet. Several if a disk was lost
    /// again before its node had caught up.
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

    /// A lost member whose successor has caught up.
    fn replaced(&self) -> Option<NodeId> {
        let ready = self.ready.iter().filter_map(|node| self.members.get(node));
        let mut old = ready.flat_map(|member| self.predecessors(member));
        old.find(|old| self.lost.contains(old))
    }

    /// A voter whose last successor leaves before it has voted. It stays, unless it is lost.
    fn deserted(&self) -> Option<NodeId> {
        let leaving = self.wanted(|member| member.role == Role::Leaving);
        let failed = leaving.difference(&self.voters);
        let mut old = failed.filter_map(|node| self.members[node].replaces);
        old.find(|old| {
            leaving.contains(old)
                && self.voters.contains(old)
                && !self.lost.contains(old)
                && self.successors(*old).is_empty()
        })
    }

    /// Whether a new member cannot get the log, because the one that it was to replace answers at their address.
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

    /// The highest level that every member knows, if the cluster is below it.
    pub(super) fn next_level(&self) -> Option<u8> {
        let known = self.members.values().map(|member| member.info.level).min();
        known.filter(|known| *known > self.level)
    }

    /// A dead voter, and a learner that can vote in its place. One at a time, and none that a new node at the old
    /// address replaces.
    fn vacancy(&self) -> Option<(NodeId, NodeId)> {
        let voters = self.wanted(|member| member.role == Role::Voter);
        let is_vacant = |node: &&NodeId| {
            let successors = self.successors(**node);
            successors.is_subset(&self.dead) && (voters.contains(node) || !successors.is_empty())
        };
        let dead = self.voters.intersection(&self.dead).find(is_vacant)?;
        let spare = self.spares().intersection(&self.ready).next().copied()?;
        // A node that died before it could vote must not hold this up for ever.
        let is_idle = voters
            .difference(&self.voters)
            .all(|node| self.dead.contains(node));
        (is_idle && self.has_majority(&self.voters)).then_some((*dead, spare))
    }

    /// Whether a learner could take the place of a voter.
    pub(super) fn has_spare(&self) -> bool {
        !self.spares().is_empty()
    }

    fn spares(&self) -> BTreeSet<NodeId> {
        self.wanted(|member| member.role == Role::Learner)
    }

    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        2 * voters.intersection(&self.live).count() > voters.len()
    }
}

#[cfg(test)]
mod tests;
