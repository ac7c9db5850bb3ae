//! The join of a node that has a token.

use std::sync::Arc;

use evermind_lock::cluster_version::CLUSTER_VERSION_2;
use evermind_lock::command::{Action, AddMember, ChangeMember, NodeId};
use evermind_lock::member::{Member, Role};
use evermind_lock::outcome::{MemberRefusal, Outcome, Refusal};
use futures_util::future::join_all;

use super::steps::{audited, decide, dial_back};
use crate::api::NodeError;
use crate::node::lifecycle::config::ADDRESS_IN_USE;
use crate::node::state::NodeState;
use crate::peer::{Contact, EnrolReply, JoinTerms, JoinToken, PeerEndpoint, Replaces, answers_at};

/// Adds a node to the cluster if its token is valid, and writes an audit event.
pub(crate) async fn join(
    state: &Arc<NodeState>,
    endpoint: &PeerEndpoint,
    from: &Contact,
    token: JoinToken,
    role: Role,
) -> EnrolReply {
    let identity = &endpoint.identity;
    let refused = |why: &str| EnrolReply::Refused(why.to_owned());
    let Some(terms) = token.verify(identity.secret.as_ref()) else {
        return refused("the token was not created with this cluster's secret");
    };
    let Some(cluster) = identity.cluster.filter(|own| *own == terms.cluster) else {
        return refused("the token is for another cluster");
    };
    if terms.expires_ms <= state.clock.wall_ms() {
        return refused("the token has expired");
    }
    let (is_bootstrapped, cluster_version) =
        (state.table).read(|table| (table.global_prefix().is_some(), table.cluster_version()));
    if !is_bootstrapped {
        // The ids of the initial members are not recorded yet.
        return EnrolReply::NotNow("the cluster is still bootstrapping".to_owned());
    }
    if from.info.cluster_version < cluster_version {
        return refused("this node's binary is too old for the cluster version");
    }
    let members: Vec<_> = state.table.read(|table| table.members().cloned().collect());
    let known = (members.iter()).find(|member| member.disk == Some(from.history.disk));
    let conflict = match known {
        Some(_) => None,
        None => conflict(endpoint, &members, &from.info.peer, role, terms.replaces).await,
    };
    if conflict.is_none()
        && known.is_none()
        && let Some(why) = wrong_certificate(state, from, &terms)
    {
        // Not a refusal: its id may be next, once another node has joined with the same token.
        return EnrolReply::NotNow(why);
    }
    // Release 0.1.0 accepts no connections while it joins.
    if conflict.is_none()
        && from.info.cluster_version >= CLUSTER_VERSION_2
        && let Err(why) = dial_back(endpoint, from).await
    {
        return EnrolReply::NotNow(why);
    }
    let add = async {
        match conflict {
            Some(why) => Ok(Err(why)),
            None => add(state, from, known, role, &terms).await,
        }
    };
    let details = details(role, terms.replaces);
    audited(state, (cluster, from), ("join-token", &details), add).await
}

/// Returns the reason to wait if the certificate has node ids, but not the id that the node would
/// get.
fn wrong_certificate(state: &NodeState, from: &Contact, terms: &JoinTerms) -> Option<String> {
    let ids = &from.certificate.as_ref()?.node_ids;
    let node = state.table.read(|table| table.id_for_token(terms.id));
    let certified = ids.first().filter(|_| !ids.contains(&node))?;
    Some(format!(
        "this node would get the id {node}, but its certificate is for node {certified}; hint: start node \
         {node} first, or restart this node with a certificate from `evermind tls sign --node {node}=HOST`"
    ))
}

/// Adds a joining node to the member list. Returns its id, or the reason for refusing it. `known`
/// is the member that has the node's data directory, if the request is a retry.
async fn add(
    state: &Arc<NodeState>,
    from: &Contact,
    known: Option<&Member>,
    role: Role,
    terms: &JoinTerms,
) -> Result<Result<NodeId, String>, NodeError> {
    let disk = from.history.disk;
    let add = AddMember {
        disk,
        info: from.info.clone(),
        role,
        token: terms.id,
        uses: terms.uses,
    };
    let node = match decide(state, Action::AddMember(add)).await? {
        Outcome::MemberAdded(node) => node,
        Outcome::Refused(Refusal::Member(MemberRefusal::TokenUsed)) => {
            return Ok(Err("the join token is used up".to_owned()));
        }
        outcome => return Ok(Err(format!("{outcome:?}"))),
    };
    // A retried request must not restore a member that an operator has removed, or apply unchecked
    // options.
    let is_as_added = known.is_none_or(|known| {
        known.token == Some(terms.id) && [known.role, role] == [Role::Voter; 2]
    });
    if let Replaces::Node(old) = terms.replaces
        && is_as_added
    {
        // The node has no id before the reply, so it cannot catch up and vote between the two
        // entries. If the old member has left meanwhile, this is refused and the node simply joins.
        let replaces = Some(old);
        decide(
            state,
            Action::ChangeMember(ChangeMember {
                node,
                role,
                replaces,
            }),
        )
        .await?;
    }
    Ok(Ok(node))
}

/// Returns the reason to refuse a join, if any: `address` is in use, or `replaces` is invalid.
async fn conflict(
    endpoint: &PeerEndpoint,
    members: &[Member],
    address: &str,
    role: Role,
    replaces: Replaces,
) -> Option<String> {
    if let Replaces::Node(old) = replaces {
        let Some(member) = members.iter().find(|member| member.node == old) else {
            return Some(format!(
                "the token replaces node {old}, which is not a member"
            ));
        };
        if role != Role::Voter || member.role == Role::Learner {
            return Some(format!(
                "the token is for replacing node {old}, so both that node and the joining node must be voters"
            ));
        }
    }
    let leaves = |old| {
        members
            .iter()
            .any(|member| member.node == old && member.role == Role::Leaving)
    };
    let mut probes = Vec::new();
    for owner in members {
        if owner.info.peer != address {
            continue;
        }
        let node = owner.node;
        let is_replaced = match replaces {
            Replaces::ByAddress => true,
            // An earlier successor may have failed at this address.
            Replaces::Node(old) => node == old || (owner.replaces == Some(old) && leaves(old)),
            Replaces::Nobody => false,
        };
        if !is_replaced {
            return Some(format!(
                "{ADDRESS_IN_USE}: node {node} already uses {address}, and the token is not for replacing that node"
            ));
        }
        probes.push(async move { answers_at(endpoint, node, address).await.then_some(node) });
    }
    let node = join_all(probes).await.into_iter().flatten().next()?;
    Some(format!(
        "{ADDRESS_IN_USE}: node {node} is running at {address}"
    ))
}

/// Returns the details of a join for the audit log.
fn details(role: Role, replaces: Replaces) -> String {
    let role = match role {
        Role::Voter => "role=voter",
        Role::Learner => "role=learner",
        Role::Leaving => "role=leaving",
    };
    match replaces {
        Replaces::Node(old) => format!("{role} replaces={old}"),
        Replaces::ByAddress | Replaces::Nobody => role.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::membership::admission::NoMembers;
    use crate::node::testing;
    use crate::peer::AddressBook;

    /// The ids of the initial members are not recorded yet, so the node would get one. It must
    /// retry.
    #[tokio::test]
    async fn nobody_joins_while_the_cluster_is_bootstrapping() {
        let (state, _queue) = testing::state();
        let identity = testing::identity();
        let terms = JoinTerms {
            cluster: identity.cluster.expect("a member"),
            id: 1,
            uses: 1,
            expires_ms: u64::MAX,
            replaces: Replaces::ByAddress,
        };
        let from = Contact {
            cluster: None,
            certificate: None,
            node: 0,
            history: identity.history,
            info: identity.info.clone(),
        };
        let token = JoinToken::new(None, terms);
        let endpoint = PeerEndpoint::new(
            identity,
            AddressBook::default(),
            Arc::<NoMembers>::default(),
        );
        let reply = join(&state, &endpoint, &from, token, Role::Voter).await;
        assert!(matches!(reply, EnrolReply::NotNow(_)), "{reply:?}");
    }
}
