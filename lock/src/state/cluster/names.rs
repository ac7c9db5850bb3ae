//! The rules for node names: initial members, admission, and joining by name.

use std::collections::BTreeMap;

use super::Cluster;
use crate::ids::NodeId;
use crate::limits::MEMBERS_MAX;
use crate::member::{InitialMember, JoinMember, Member, Role};
use crate::names::NodeName;
use crate::outcome::{Limit, MemberRefusal, Refusal};

impl Cluster {
    /// Stores the settings and the initial members of a cluster that is not bootstrapped yet.
    pub(crate) fn initialize(
        &mut self,
        global_prefix: String,
        members: BTreeMap<NodeId, InitialMember>,
        first_token: u64,
        cluster_version: u8,
    ) {
        self.settings.global_prefix = Some(global_prefix);
        for &node in members.keys().take(MEMBERS_MAX) {
            if !self.members.contains_key(&node) {
                self.insert(Member {
                    node,
                    ..Member::default()
                });
            }
        }
        self.settings.next_node = self.following_id();
        self.settings.cluster_version = self.settings.cluster_version.max(cluster_version);
        self.roster_mut().first_token = first_token;
        for (node, InitialMember { name, peer }) in members {
            let Some(mut member) = self.members.get(&node).cloned() else {
                continue;
            };
            let names = &mut self.roster_mut().names;
            if let Some(name) = name.filter(|name| !names.values().any(|other| other == name)) {
                names.entry(node).or_insert(name);
            }
            if member.disk.is_none() {
                member.info.peer = peer;
            }
            self.insert(member);
        }
    }

    /// Admits a name with a role, or withdraws the admission if the role is [`Role::Leaving`].
    pub(crate) fn admit(&mut self, name: NodeName, role: Role) -> Result<(), Refusal> {
        if self.settings.global_prefix.is_none() {
            return Err(Refusal::Member(MemberRefusal::Unknown(0)));
        }
        if role == Role::Leaving {
            return self.withdraw(&name);
        }
        if self.roster.bearers(&self.members, &name).next().is_some() {
            return Ok(());
        }
        let pending = &self.roster.pending;
        if !pending.contains_key(&name) && self.members.len() + pending.len() >= MEMBERS_MAX {
            return Err(Refusal::LimitReached(Limit::Members));
        }
        self.roster_mut().pending.insert(name, role);
        Ok(())
    }

    fn withdraw(&mut self, name: &NodeName) -> Result<(), Refusal> {
        let leaving: Vec<_> = self.roster.bearers(&self.members, name).cloned().collect();
        let stays = |voter: &Member| leaving.iter().all(|member| member.node != voter.node);
        let mut voters = self.members.values().filter(|m| m.role == Role::Voter);
        if !leaving.is_empty() && !voters.any(stays) {
            return Err(Refusal::Member(MemberRefusal::LastVoter));
        }
        for member in leaving {
            self.insert(Member {
                role: Role::Leaving,
                ..member
            });
        }
        if self.roster.pending.contains_key(name) {
            self.roster_mut().pending.remove(name);
        }
        Ok(())
    }

    /// Adds a member under an admitted name, and returns its node id. If a member already has the
    /// same data directory id, returns that member's node id instead.
    pub(crate) fn join(&mut self, join: JoinMember) -> Result<NodeId, Refusal> {
        let JoinMember { name, disk, info } = join;
        let mut members = self.members.values();
        if let Some(known) = members.find(|member| member.disk == Some(disk)) {
            return match self.roster.names.get(&known.node) {
                Some(own) if *own != name => {
                    Err(Refusal::Member(MemberRefusal::DiskInUse(known.node)))
                }
                _ => Ok(known.node),
            };
        }
        let role = self.roster.admitted_role(&self.members, &name);
        crate::mutant!(JoinWithoutAdmission: let role = role.or(Some(Role::Voter)));
        let role = role.ok_or(Refusal::Member(MemberRefusal::NotAdmitted))?;
        self.check_name_is_free(&name, &info.peer)?;
        let has_other_name = |member: &&Member| {
            let own = self.roster.names.get(&member.node);
            member.role != Role::Leaving && own.is_some_and(|own| *own != name)
        };
        let mut at_address = self.members.values().filter(|m| m.info.peer == info.peer);
        if let Some(other) = at_address.find(has_other_name) {
            return Err(Refusal::Member(MemberRefusal::AddressInUse(other.node)));
        }
        if self.members.len() >= MEMBERS_MAX {
            return Err(Refusal::LimitReached(Limit::Members));
        }
        let node = self.following_id();
        self.settings.next_node = node.saturating_add(1);
        self.roster_mut().names.insert(node, name);
        self.insert(Member {
            node,
            disk: Some(disk),
            replaces: self.predecessor(&info.peer),
            info,
            role,
        });
        Ok(node)
    }

    /// Records the name of a member. A member that has a name keeps it.
    pub(crate) fn name(&mut self, node: NodeId, name: NodeName) -> Result<(), Refusal> {
        let member = self.get(node)?.clone();
        if !self.roster.names.contains_key(&node) {
            self.check_name_is_free(&name, &member.info.peer)?;
            self.roster_mut().names.insert(node, name);
            self.insert(member);
        }
        Ok(())
    }

    /// Refuses a name that a member has at another address. At the same address, one of the two
    /// nodes replaces the other.
    fn check_name_is_free(&self, name: &NodeName, peer: &str) -> Result<(), Refusal> {
        let mut bearers = self.roster.bearers(&self.members, name);
        match bearers.find(|member| member.info.peer != peer) {
            Some(other) => Err(Refusal::Member(MemberRefusal::NameInUse(other.node))),
            None => Ok(()),
        }
    }
}
