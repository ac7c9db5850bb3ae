//! The members of the cluster, and their names.

use evermind_lock::command::{ChangeMember, Initialize, JoinMember, MemberReport, NodeId};
use evermind_lock::member::{Member, Role};
use evermind_lock::names::NodeName;
use evermind_lock::outcome::{Limit, MemberRefusal, Outcome, Refusal};

use super::limits::MEMBERS_MAX;
use super::{Model, no};

const DAY_MS: u64 = 86_400_000;
const TOKEN_MAX: u64 = (1 << 53) - 1;

fn refuse(why: MemberRefusal) -> Outcome {
    no(Refusal::Member(why))
}

impl Model {
    /// Returns `true` if the id was assigned before, and is not a member's.
    pub(super) fn is_spent(&self, node: NodeId) -> bool {
        node < self.next_node && !self.members.contains_key(&node)
    }

    fn free_id(&self) -> NodeId {
        let above = self.members.keys().next_back().map_or(1, |last| last + 1);
        above.max(self.next_node)
    }

    /// A node may change the details that it reports, but not its disk.
    pub(super) fn record_member(&mut self, report: MemberReport) -> Outcome {
        let node = report.node;
        if !self.members.contains_key(&node) {
            if self.is_spent(node) {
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

    /// A node can only be removed once its requests have ended or are detached.
    pub(super) fn remove_member(&mut self, node: NodeId) -> Outcome {
        let refuse = |why| no(Refusal::Member(why));
        if self.attached_of(node).next().is_some() {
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

    pub(super) fn raise_cluster_version(&mut self, cluster_version: u8) -> Outcome {
        for (node, member) in &self.members {
            if member.info.cluster_version < cluster_version {
                return no(Refusal::Member(MemberRefusal::TooOld {
                    node: *node,
                    cluster_version: member.info.cluster_version,
                }));
            }
        }
        self.cluster_version = cluster_version.max(self.cluster_version);
        Outcome::Done
    }

    /// Only the first bootstrap counts.
    pub(super) fn initialize(&mut self, initial: Initialize) -> Outcome {
        if self.global_prefix.is_some() {
            return Outcome::Done;
        }
        self.global_prefix = Some(initial.global_prefix);
        for node in initial.members.keys().take(MEMBERS_MAX) {
            let unmet = Member {
                node: *node,
                ..Member::default()
            };
            self.members.entry(*node).or_insert(unmet);
        }
        self.next_node = self.free_id();
        self.cluster_version = self.cluster_version.max(initial.cluster_version);
        self.tokens = self.tokens.max(initial.first_token.clamp(1, TOKEN_MAX) - 1);
        self.roster.first_token = self.tokens + 1;
        for (node, given) in initial.members {
            let Some(member) = self.members.get_mut(&node) else {
                continue;
            };
            if member.disk.is_none() {
                member.info.peer = given.peer;
            }
            if let Some(name) = given.name
                && self.roster.names.values().all(|other| *other != name)
            {
                self.roster.names.entry(node).or_insert(name);
            }
        }
        if initial.hold_off_ms > 0 {
            // The hold-off stands for leases of an earlier cluster, so it counts as a lease.
            let hold_off_ms = initial.hold_off_ms.min(DAY_MS);
            self.hold_off_until_ms = self.now_ms + hold_off_ms;
            let today = self.now_ms / DAY_MS;
            let recent = self.leases_by_day.range(today.saturating_sub(1)..);
            let longest_ms = recent.map(|(_, ms)| *ms).fold(hold_off_ms, u64::max);
            self.leases_by_day = [(today, longest_ms)].into();
        }
        Outcome::Done
    }

    /// Returns the members that are not leaving and have a name, with that name, by id.
    fn named(&self) -> impl Iterator<Item = (&Member, &NodeName)> {
        let staying = self.members.values().filter(|m| m.role != Role::Leaving);
        staying.filter_map(|member| Some((member, self.roster.names.get(&member.node)?)))
    }

    /// A name is pending only while no member that stays has it.
    pub(super) fn drop_taken_names(&mut self) {
        let taken: Vec<_> = self.named().map(|(_, name)| name.clone()).collect();
        self.roster.pending.retain(|name, _| !taken.contains(name));
    }

    pub(super) fn admit_name(&mut self, name: NodeName, role: Role) -> Outcome {
        if self.global_prefix.is_none() {
            return refuse(MemberRefusal::Unknown(0));
        }
        let bearers = self.named().filter(|(_, own)| **own == name);
        let bearers: Vec<_> = bearers.map(|(member, _)| member.node).collect();
        if role == Role::Leaving {
            let mut after = self.members.clone();
            for node in &bearers {
                after.entry(*node).or_default().role = Role::Leaving;
            }
            if !bearers.is_empty() && after.values().all(|member| member.role != Role::Voter) {
                return refuse(MemberRefusal::LastVoter);
            }
            self.members = after;
            self.roster.pending.remove(&name);
        } else if bearers.is_empty() {
            let pending = &mut self.roster.pending;
            if !pending.contains_key(&name) && self.members.len() + pending.len() >= MEMBERS_MAX {
                return no(Refusal::LimitReached(Limit::Members));
            }
            pending.insert(name, role);
        }
        Outcome::Done
    }

    /// Returns the first member that has the name at another address.
    fn namesake(&self, name: &NodeName, peer: &str) -> Option<NodeId> {
        let mut named = self.named();
        let found = named.find(|(member, own)| *own == name && member.info.peer != peer);
        found.map(|(member, _)| member.node)
    }

    /// A disk that is a member already keeps its id. A replacement gets its predecessor's role.
    pub(super) fn join_member(&mut self, join: JoinMember) -> Outcome {
        let JoinMember { name, disk, info } = join;
        if let Some(known) = self.members.values().find(|m| m.disk == Some(disk)) {
            if self
                .roster
                .names
                .get(&known.node)
                .is_some_and(|own| *own != name)
            {
                return refuse(MemberRefusal::DiskInUse(known.node));
            }
            return Outcome::MemberAdded(known.node);
        }
        let inherited = self.named().filter(|(_, own)| **own == name).last();
        let pending = self.roster.pending.get(&name).copied();
        let Some(role) = pending.or(inherited.map(|(member, _)| member.role)) else {
            return refuse(MemberRefusal::NotAdmitted);
        };
        if let Some(node) = self.namesake(&name, &info.peer) {
            return refuse(MemberRefusal::NameInUse(node));
        }
        let is_here = |member: &Member| member.info.peer == info.peer;
        if let Some((other, _)) = self.named().find(|(m, own)| is_here(m) && **own != name) {
            return refuse(MemberRefusal::AddressInUse(other.node));
        }
        if self.members.len() >= MEMBERS_MAX {
            return no(Refusal::LimitReached(Limit::Members));
        }
        let here = self.members.values().filter(|member| is_here(member));
        let node = self.free_id();
        let member = Member {
            node,
            disk: Some(disk),
            replaces: here.map(|member| member.node).max(),
            info,
            role,
        };
        self.next_node = node + 1;
        self.members.insert(node, member);
        self.roster.names.insert(node, name);
        self.drop_taken_names();
        Outcome::MemberAdded(node)
    }

    /// A member is named once.
    pub(super) fn name_member(&mut self, node: NodeId, name: NodeName) -> Outcome {
        let Some(member) = self.members.get(&node) else {
            return refuse(MemberRefusal::Unknown(node));
        };
        if !self.roster.names.contains_key(&node) {
            if let Some(other) = self.namesake(&name, &member.info.peer) {
                return refuse(MemberRefusal::NameInUse(other));
            }
            self.roster.names.insert(node, name);
            self.drop_taken_names();
        }
        Outcome::Done
    }
}
