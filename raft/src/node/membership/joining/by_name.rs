//! The join of an empty node under a name that the cluster has admitted.

use evermind_lock::command::{Action, JoinMember, NodeId};
use evermind_lock::member::Role;
use evermind_lock::names::NodeName;
use evermind_lock::outcome::Outcome;
use evermind_lock::table::LockTable;
use evermind_storage::data_dir::ClusterId;

use super::steps::{audited, decide, dial_back};
use crate::node::shared::Replica;
use crate::node::writes::writer::Writer;
use crate::peer::{Contact, EnrolReply, PeerEndpoint};

/// Adds a node to `cluster` if its name is admitted, and writes an audit event. `voters` are the
/// voters in the Raft log.
pub(crate) async fn join(
    replica: &Replica,
    writer: &Writer,
    endpoint: &PeerEndpoint,
    from: &Contact,
    (cluster, name): (ClusterId, NodeName),
    voters: &[NodeId],
) -> EnrolReply {
    if endpoint.identity.cluster != Some(cluster) {
        return EnrolReply::NotNow("the contacted node belongs to another cluster".to_owned());
    }
    if let Some(why) = replica.read(|table| objection(table, from, &name, voters)) {
        return EnrolReply::NotNow(why);
    }
    if let Err(why) = dial_back(endpoint, from).await {
        return EnrolReply::NotNow(why);
    }
    let details = format!("name={name}");
    let join = JoinMember {
        name,
        disk: from.history.disk,
        info: from.info.clone(),
    };
    let add = async {
        Ok(match decide(writer, Action::JoinMember(join)).await? {
            Outcome::MemberAdded(node) => Ok(node),
            outcome => Err(format!("{outcome:?}")),
        })
    };
    audited(replica, writer, (cluster, from), &details, add).await
}

/// Returns the reason why the node cannot join now, if any. Applying the join decides about the
/// name and the address. They are checked here too, because a waiting node retries for ever, and
/// its attempts must not fill the Raft log and the audit log.
fn objection(
    table: &LockTable,
    from: &Contact,
    name: &NodeName,
    voters: &[NodeId],
) -> Option<String> {
    if !table.is_admitted(name) && !evermind_lock::mutant!(JoinWithoutAdmission) {
        return Some(format!("the cluster has not admitted the name {name}"));
    }
    if from.info.cluster_version < table.cluster_version() {
        return Some("this node's binary is too old for the cluster version".to_owned());
    }
    if !from.is_certified_as(name.as_str()) {
        return Some(format!(
            "this node's certificate does not cover its name, {name}; hint: issue a certificate for that name"
        ));
    }
    table.members().find_map(|member| {
        let node = member.node;
        let peer = &member.info.peer;
        let recorded = table.member_name(node);
        let is_namesake = recorded == Some(name);
        // A retry comes from a node that has no log, and so was never promoted.
        if member.disk == Some(from.history.disk) && (voters.contains(&node) || !is_namesake) {
            return Some(format!(
                "this node's data directory is a copy of the directory of node {node}, from before that node had \
                 data; hint: delete the contents of the directory, and start this node again"
            ));
        }
        if member.role == Role::Leaving || is_namesake == (*peer == from.info.peer) {
            return None;
        }
        let remedy = |recorded| {
            if is_namesake {
                "give this node its own name and address".to_owned()
            } else {
                format!("start this node with `--name {recorded}`")
            }
        };
        recorded.map(|recorded| {
            let remedy = remedy(recorded.to_string());
            format!(
                "node {node} has the name {recorded} and the address {peer}, and only a node with both can replace \
                 it; hint: {remedy}, or first run `evermind cluster remove {recorded}`"
            )
        })
    })
}
