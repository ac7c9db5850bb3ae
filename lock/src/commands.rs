//! Applies the actions. `t` is the [`Transition`] that it works on.
//!
//! A refusal is an error inside a command, which can stop anywhere with it, and an outcome outside.

use crate::command::Action;
use crate::ids::OpId;
use crate::outcome::{Outcome, Refusal};
use crate::transition::Transition;

mod abandon;
mod accounts;
mod acquire;
mod attach;
mod detach_node;
mod extend;
mod force;
mod idempotency;
mod members;
mod reattach;
mod release;
mod request;
mod resume;
mod session;

use request::Progress;

/// Runs an action. `operation` is its id, if it must take effect at most once.
pub(crate) fn run(t: &mut Transition<'_>, operation: Option<OpId>, action: Action) -> Outcome {
    // Nearly all entries are one of these. The others are elsewhere, so that this function stays small and fast.
    let outcome = match action {
        // Without an id it could take effect twice, and nothing waits for its outcome.
        Action::Extend(_) | Action::Release(_) if operation.is_none() => Ok(Outcome::Stale),
        Action::Acquire(acquire) => match operation {
            Some(operation) => acquire::run(t, operation, acquire),
            None => Ok(Outcome::Stale),
        },
        Action::Extend(extend) => extend::run(t, extend, None),
        Action::Release(release) => release::run(t, release, None),
        other => run_other(t, operation, other),
    };
    outcome.unwrap_or_else(Outcome::Refused)
}

#[inline(never)]
fn run_other(
    t: &mut Transition<'_>,
    operation: Option<OpId>,
    action: Action,
) -> Result<Outcome, Refusal> {
    match (action, operation) {
        (Action::AcquireAs(detailed), Some(operation)) => {
            let (acquire, details) = (detailed.request, detailed.details);
            acquire::run_from(
                t,
                operation,
                acquire,
                Some(Box::new(details)),
                Progress::default(),
            )
        }
        (Action::ExtendSeveral(several), Some(_)) => {
            extend::run(t, several.request, Some(&several.keys))
        }
        (Action::ReleaseSeveral(several), Some(_)) => {
            release::run(t, several.request, Some(&several.keys))
        }
        (Action::Resume(resume), Some(operation)) => resume::run(t, operation, resume, None),
        (Action::ResumeAs(detailed), Some(operation)) => {
            let details = Some(Box::new(detailed.details));
            resume::run(t, operation, detailed.request, details)
        }
        // Without an id they could take effect twice, and nothing waits for their outcome. With one, `run` has the first
        // three.
        (Action::Acquire(_) | Action::Extend(_) | Action::Release(_), _)
        | (
            Action::AcquireAs(_)
            | Action::Resume(_)
            | Action::ResumeAs(_)
            | Action::ExtendSeveral(_)
            | Action::ReleaseSeveral(_),
            None,
        ) => Ok(Outcome::Stale),
        (Action::Session(command), _) => session::run(t, *command),
        (Action::KeepSessions(all), _) => Ok(session::keep_all(t, all)),
        (Action::ForceRelease(force), _) => force::release(t, force),
        (Action::EvictWaiter(evict), _) => force::evict(t, evict),
        (Action::SetLimit(set), _) => force::set_limit(t, set),
        (Action::AddApiKey { hash, identity }, _) => accounts::add_api_key(t, hash, &identity),
        (Action::CreateLicence(create), _) => accounts::create_licence(t, create),
        (Action::UpdateLicence(update), _) => accounts::update_licence(t, update),
        (Action::RevokeLicence(id), _) => accounts::revoke_licence(t, id),
        (Action::CreateApiKey { licence, hash }, _) => {
            accounts::create_api_key(t, &licence, hash, None)
        }
        (Action::CreateLimitedKey(create), _) => {
            accounts::create_api_key(t, &create.licence, create.hash, Some(create.terms))
        }
        (Action::DeleteApiKey { licence, hash }, _) => accounts::delete_api_key(t, &licence, hash),
        (Action::DeleteApiKeyById { licence, key }, _) => {
            accounts::delete_api_key_by_id(t, licence, key)
        }
        (Action::BeginAudit(entry), _) => {
            let at_ms = t.state.wall_ms;
            Ok(Outcome::Audited(t.state.audit_log.add(entry, at_ms)))
        }
        (Action::EndAudit { event, outcome }, _) => {
            t.state.audit_log.end(event, outcome);
            Ok(Outcome::Done)
        }
        (Action::RecordMember(report), _) => {
            let recorded = t.state.cluster.record(report);
            recorded.map(|()| Outcome::Done)
        }
        (Action::AddMember(add), _) => t.state.cluster.add(add).map(Outcome::MemberAdded),
        (Action::ReserveNode { token }, _) => {
            let reserved = t.state.cluster.reserve(token);
            reserved.map(Outcome::NodeReserved)
        }
        (Action::ChangeMember(change), _) => {
            let changed = t.state.cluster.change(change);
            changed.map(|()| Outcome::Done)
        }
        (Action::RemoveMember(node), _) => members::remove(t, node),
        (Action::RaiseLevel(level), _) => {
            let raised = t.state.cluster.raise_level(level);
            raised.map(|()| Outcome::Done)
        }
        (
            Action::Bootstrap {
                global_prefix,
                founders,
            },
            _,
        ) => {
            t.state.cluster.bootstrap(global_prefix, founders);
            Ok(Outcome::Done)
        }
        (Action::Abandon(attachment), _) => {
            abandon::run(t, &attachment);
            Ok(Outcome::Done)
        }
        (Action::Reattach(attachment), _) => {
            reattach::run(t, &attachment);
            Ok(Outcome::Done)
        }
        (Action::DetachNode { node, incarnation }, _) => {
            detach_node::run(t, node, incarnation);
            Ok(Outcome::Done)
        }
        // Every entry removes expired leases and waits. An expire has a larger budget for it.
        (Action::Expire, _) => Ok(Outcome::Done),
    }
}
