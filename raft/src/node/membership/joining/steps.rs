//! The steps of a join that need the network or the log.

use evermind_lock::command::{Action, AuditEntry, NodeId};
use evermind_lock::limits::AUDIT_TEXT_BYTES_MAX;
use evermind_lock::names::AuditText;
use evermind_lock::outcome::Outcome;
use evermind_storage::data_dir::ClusterId;

use crate::api::NodeError;
use crate::node::shared::Replica;
use crate::node::writes::writer::Writer;
use crate::peer::{Contact, EnrolReply, PeerEndpoint, survey};

/// Checks that the joining node, and no other node, responds at the address that it advertises.
pub(super) async fn dial_back(endpoint: &PeerEndpoint, from: &Contact) -> Result<(), String> {
    evermind_lock::mutant!(NoDialBack: return Ok(()));
    let address = &from.info.peer;
    let found = survey(endpoint, address).await.map_err(|error| {
        format!(
            "the cluster cannot reach this node at {address}, which it advertises ({error}); hint: check \
             --advertise-peer, DNS and the firewall"
        )
    })?;
    // The start id tells apart two copies of one empty directory.
    let process = |contact: &Contact| (contact.history.disk, contact.history.start);
    if found.iter().all(|at| process(&at.contact) == process(from)) {
        return Ok(());
    }
    Err(format!(
        "another node responds at {address}, which this node advertises; hint: stop one of the two, or give this \
         node its own name and --advertise-peer"
    ))
}

/// Runs `add`, which returns the new id or the reason for a refusal, between the two halves of an
/// audit event.
pub(super) async fn audited(
    replica: &Replica,
    writer: &Writer,
    (cluster, from): (ClusterId, &Contact),
    details: &str,
    add: impl Future<Output = Result<Result<NodeId, String>, NodeError>>,
) -> EnrolReply {
    let entry = AuditEntry {
        by: audit_text("admitted-name"),
        address: audit_text(&from.info.peer),
        request: audit_text(""),
        action: audit_text("join"),
        details: audit_text(details),
    };
    let event = match decide(writer, Action::BeginAudit(entry)).await {
        Ok(Outcome::Audited(event)) => event,
        Ok(other) => {
            return EnrolReply::NotNow(format!("the audit log cannot be written: {other:?}"));
        }
        Err(error) => return not_now(&error),
    };
    let (reply, text) = match add.await {
        Ok(Ok(node)) => {
            let peers = replica.read(|table| {
                let others = table.members().filter(|member| member.node != node);
                others.map(|m| (m.node, m.info.peer.clone())).collect()
            });
            let joined = EnrolReply::Joined {
                cluster,
                node,
                peers,
            };
            (joined, format!("done node {node}"))
        }
        Ok(Err(why)) => (EnrolReply::Refused(why.clone()), why),
        // A data directory always gets the same id, so the node can retry. The audit event gets no
        // outcome, because the node may have joined.
        Err(error) => return not_now(&error),
    };
    let outcome = audit_text(&text);
    let ended = decide(writer, Action::EndAudit { event, outcome }).await;
    if ended.is_err() {
        tracing::warn!(
            event = event.0,
            "failed to record the outcome of a join in the audit log"
        );
    }
    reply
}

fn not_now(error: &NodeError) -> EnrolReply {
    EnrolReply::NotNow(match error {
        NodeError::NoLeader { .. } => format!(
            "{error}; hint: a join needs a majority of the voters; if a majority has lost its data, use \
             `evermind cluster recover`"
        ),
        _ => error.to_string(),
    })
}

pub(super) async fn decide(writer: &Writer, action: Action) -> Result<Outcome, NodeError> {
    Ok(writer.decide(action).await?.outcome)
}

fn audit_text(text: &str) -> AuditText {
    let printable = text.chars().filter(|c| !c.is_control());
    let mut text: String = printable.collect();
    text.truncate(text.floor_char_boundary(AUDIT_TEXT_BYTES_MAX));
    AuditText::new(&text).expect("the text is printable and within the audit text limit")
}
