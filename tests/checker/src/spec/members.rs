//! The members of the cluster.

mod names;

use std::collections::BTreeSet;

use evermind_lock::command::{AddMember, ChangeMember, MemberReport, NodeId};
use evermind_lock::member::{Member, Role};
use evermind_lock::outcome::{Limit, MemberRefusal, Outcome, Refusal};

use super::limits::MEMBERS_MAX;
use super::{Model, no};

impl Model {
    /// Returns `true` if the id was assigned before, and is neither a member's nor reserved.
    pub(super) fn is_spent(&self, node: NodeId) -> bool {
        let is_free = node >= self.next_node || self.reserved.contains_key(&node);
        !is_free && !self.members.contains_key(&node)
    }

    pub(super) fn found(&mut self, prefix: String, initial_members: &BTreeSet<NodeId>) {
        if self.global_prefix.is_none() {
            self.global_prefix = Some(prefix);
            for node in initial_members.iter().take(MEMBERS_MAX) {
                let unmet = Member {
                    node: *node,
                    ..Member::default()
                };
                self.members.entry(*node).or_insert(unmet);
            }
            self.next_node = self.free_id();
        }
    }

    fn free_id(&self) -> NodeId {
        let above = self.members.keys().next_back().map_or(1, |last| last + 1);
        above.max(self.next_node)
    }

    /// A node may change the details that it reports, but not its disk.
    pub(super) fn record_member(&mut self, report: MemberReport) -> Outcome {
        let node = report.node;
        if !self.members.contains_key(&node) {
            if self.is_spent(node) || self.reserved.contains_key(&node) {
                return Outcome::Done;
            }
            if self.members.len() >= MEMBERS_MAX {
                return no(Refusal::LimitReached(Limit::Members));
            }
        }
        let member = self.members.entry(node).or_default();
        if member.disk.is_none_or(|disk| disk == report.disk) {
            member.node = node;
            member.disk = Some(report.disk);
            member.info = report.info;
        }
        if self.next_node > 0 {
            self.next_node = self.free_id();
        }
        Outcome::Done
    }

    /// A join token reserves one id, until a node joins with it or 64 newer tokens reserve ids.
    pub(super) fn reserve_node(&mut self, token: u64) -> Outcome {
        if self.global_prefix.is_none() {
            return no(Refusal::Member(MemberRefusal::Unknown(0)));
        }
        let known = self.reserved.iter().find(|(_, of)| **of == token);
        if let Some((node, _)) = known {
            return Outcome::NodeReserved(*node);
        }
        let node = self.free_id();
        self.reserved.insert(node, token);
        while self.reserved.len() > MEMBERS_MAX {
            self.reserved.pop_first();
        }
        self.next_node = node + 1;
        Outcome::NodeReserved(node)
    }

    /// A disk that is a member already keeps its id.
    pub(super) fn add_member(&mut self, add: AddMember) -> Outcome {
        let all = self.members.values();
        if let Some(known) = all.clone().find(|m| m.disk == Some(add.disk)) {
            return Outcome::MemberAdded(known.node);
        }
        let with_token = all.clone().filter(|m| m.token == Some(add.token)).count();
        if with_token as u64 >= u64::from(add.uses) {
            return no(Refusal::Member(MemberRefusal::TokenUsed));
        }
        if self.members.len() >= MEMBERS_MAX {
            return no(Refusal::LimitReached(Limit::Members));
        }
        let here = all.filter(|m| m.info.peer == add.info.peer).map(|m| m.node);
        let kept = self.reserved.iter().find(|(_, of)| **of == add.token);
        let member = Member {
            node: kept.map_or_else(|| self.free_id(), |(node, _)| *node),
            disk: Some(add.disk),
            replaces: here.max(),
            info: add.info,
            role: add.role,
            token: Some(add.token),
        };
        let node = member.node;
        self.reserved.remove(&node);
        self.next_node = self.next_node.max(node + 1);
        self.members.insert(node, member);
        Outcome::MemberAdded(node)
    }

    pub(super) fn change_member(&mut self, change: ChangeMember) -> Outcome {
        let old = change.replaces.filter(|old| *old != change.node);
        for node in std::iter::once(change.node).chain(old) {
            if !self.members.contains_key(&node) {
                return no(Refusal::Member(MemberRefusal::Unknown(node)));
            }
        }
        let mut after = self.members.clone();
        if let Some(old) = old {
            after.entry(old).or_default().role = Role::Leaving;
            after.entry(change.node).or_default().replaces = Some(old);
        }
        after.entry(change.node).or_default().role = change.role;
        if after.values().all(|member| member.role != Role::Voter) {
            return no(Refusal::Member(MemberRefusal::LastVoter));
        }
        self.members = after;
        self.drop_taken_names();
        Outcome::Done
    }

    /// A node can only be removed once its requests have ended or, from version 2, are detached.
    pub(super) fn remove_member(&mut self, node: NodeId) -> Outcome {
        let refuse = |why| no(Refusal::Member(why));
        let has_detached = self.requests.keys().any(|id| id.node == node);
        if self.attached_of(node).next().is_some() || self.level < 2 && has_detached {
            return refuse(MemberRefusal::HasWaits);
        }
        let leaves = self.members.get(&node).map(|member| member.role);
        if leaves != Some(Role::Leaving) {
            return refuse(MemberRefusal::Unknown(node));
        }
        self.members.remove(&node);
        self.roster.names.remove(&node);
        for member in self.members.values_mut() {
            if member.replaces == Some(node) {
                member.replaces = None;
            }
        }
        self.nodes.remove(&node);
        Outcome::Done
    }

    pub(super) fn raise_level(&mut self, level: u8) -> Outcome {
        for (node, member) in &self.members {
            if member.info.level < level {
                return no(Refusal::Member(MemberRefusal::TooOld {
                    node: *node,
                    level: member.info.level,
                }));
            }
        }
        self.level = level.max(self.level);
        Outcome::Done
    }
}
