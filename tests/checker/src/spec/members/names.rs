//! The start of a new cluster, and the names of its nodes.

use evermind_lock::command::{Initialize, JoinMember, NodeId};
use evermind_lock::member::{Member, Role};
use evermind_lock::names::NodeName;
use evermind_lock::outcome::{Limit, MemberRefusal, Outcome, Refusal};

use crate::spec::limits::MEMBERS_MAX;
use crate::spec::{Model, no};

const DAY_MS: u64 = 86_400_000;
const TOKEN_MAX: u64 = (1 << 53) - 1;

fn refuse(why: MemberRefusal) -> Outcome {
    no(Refusal::Member(why))
}

impl Model {
    /// Only the first bootstrap of either kind counts.
    pub(in crate::spec) fn initialize(&mut self, initial: Initialize) -> Outcome {
        if self.global_prefix.is_some() {
            return Outcome::Done;
        }
        self.found(
            initial.global_prefix,
            &initial.members.keys().copied().collect(),
        );
        self.level = self.level.max(2);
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
    pub(in crate::spec) fn drop_taken_names(&mut self) {
        let taken: Vec<_> = self.named().map(|(_, name)| name.clone()).collect();
        self.roster.pending.retain(|name, _| !taken.contains(name));
    }

    pub(in crate::spec) fn admit_name(&mut self, name: NodeName, role: Role) -> Outcome {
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
    pub(in crate::spec) fn join_member(&mut self, join: JoinMember) -> Outcome {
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
            token: None,
        };
        self.next_node = node + 1;
        self.members.insert(node, member);
        self.roster.names.insert(node, name);
        self.drop_taken_names();
        Outcome::MemberAdded(node)
    }

    /// A member is named once.
    pub(in crate::spec) fn name_member(&mut self, node: NodeId, name: NodeName) -> Outcome {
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
