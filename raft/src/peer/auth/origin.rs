//! Checks that a peer's messages do not impersonate another node.
//!
//! A forwarded command must carry the authenticated peer's node id and start count, and must not be
//! a leader-only action. Vote requests and appends must name the peer as candidate or leader.

use evermind_lock::command::{Action, Command, NodeId};
use evermind_lock::limits::KEEP_ALIVES_PER_ENTRY_MAX;
use evermind_lock::limits::NODE_STEP_MAX;
use evermind_storage::types::Vote;

use super::identity::Contact;

/// Maximum Raft term increase per message, so that a faulty peer cannot overflow the term. A real
/// cluster would need 27 years of elections, at 0.2 s each, to advance this far.
const TERM_STEP_MAX: u64 = 1 << 32;

/// Maximum increase of a peer's start count (incarnation) between two handshakes.
pub(crate) const INCARNATION_STEP_MAX: u64 = NODE_STEP_MAX;

pub(crate) fn check_command(from: &Contact, command: &Command) -> Result<(), &'static str> {
    let Some(operation) = command.operation else {
        return Err("a command without an operation id");
    };
    let own = |node: NodeId, incarnation: u64| {
        node == from.node && incarnation == from.history.incarnation
    };
    if !own(operation.id.node, operation.id.incarnation) {
        return Err("an operation with the wrong node id or start count");
    }
    if operation.answered_below > operation.id.sequence {
        return Err("an operation that is already marked as answered");
    }
    match &command.action {
        Action::Abandon(attachment) | Action::Reattach(attachment) => {
            let of = attachment.operation;
            if own(of.node, of.incarnation) {
                Ok(())
            } else {
                Err("a disconnect notice for a client of another node")
            }
        }
        Action::DetachNode { node, incarnation } => {
            if own(*node, *incarnation) {
                Ok(())
            } else {
                Err("a disconnect notice for all clients of another node")
            }
        }
        Action::NameMember { node, .. } if *node != from.node => Err("a name for another node"),
        Action::Expire
        | Action::Initialize(_)
        | Action::RecordMember(_)
        | Action::RewindDate(_)
        | Action::RemoveMember(_) => Err("a leader-only action"),
        Action::KeepSessions(all) if all.len() > KEEP_ALIVES_PER_ENTRY_MAX => {
            Err("too many keep-alives")
        }
        Action::Acquire(_)
        | Action::Resume(_)
        | Action::ForceRelease(_)
        | Action::ForceReleaseBy(..)
        | Action::EvictWaiter(_)
        | Action::SetLimit(_)
        | Action::AddFreeze(_)
        | Action::ChangeFreeze(_)
        | Action::AdmitWaiter(_)
        | Action::RemoveFreeze(_)
        | Action::CloseSession(_)
        | Action::CloseSessionBy(..)
        | Action::EndHoldOff
        | Action::LogOut(..)
        | Action::Extend(_)
        | Action::Release(_)
        | Action::Conditional(_)
        | Action::CreateLicence(_)
        | Action::UpdateLicence(_)
        | Action::BeginAudit(_)
        | Action::EndAudit { .. }
        | Action::RevokeLicence(_)
        | Action::AddApiKey { .. }
        | Action::CreateApiKey { .. }
        | Action::IssueApiKey { .. }
        | Action::CreateTrustRule(_)
        | Action::DeleteApiKey { .. }
        | Action::DeleteApiKeyById { .. }
        | Action::JoinMember(_)
        | Action::AdmitName { .. }
        | Action::NameMember { .. }
        | Action::Session(_)
        | Action::KeepSessions(_)
        | Action::ChangeMember(_)
        | Action::RaiseClusterVersion(_) => Ok(()),
    }
}

pub(crate) fn check_vote(from: NodeId, vote: &Vote) -> Result<(), &'static str> {
    if vote.leader_id.voted_for == from {
        Ok(())
    } else {
        Err("a message with another node's vote")
    }
}

/// Returns `true` if a cluster in term `known` could have advanced to `term`.
pub(crate) fn is_plausible(term: u64, known: u64) -> bool {
    term.saturating_sub(known) <= TERM_STEP_MAX
}
