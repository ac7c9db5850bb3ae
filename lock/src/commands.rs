//! The handlers of actions. `t` is the [`Transition`] of the current entry.
//!
//! Handlers return refusals as `Err`, so that `?` works. The dispatcher converts them to outcomes.

use crate::command::{Action, Initialize};
use crate::ids::{NodeId, OpId};
use crate::limits::LEASE_MS_MAX;
use crate::outcome::{MemberRefusal, Outcome, Refusal};
use crate::transition::Transition;

mod abandon;
mod accounts;
mod acquire;
mod admit;
mod conditional;
mod detach_node;
mod extend;
mod force;
mod freeze;
pub(crate) mod idempotency;
mod reattach;
mod release;
mod session;
mod stage;

use acquire::Progress;

/// Executes an action. `operation` is the deduplication id, if the command has one.
pub(crate) fn run(t: &mut Transition<'_>, operation: Option<OpId>, mut action: Action) -> Outcome {
    // Nearly all entries are one of these. The rest is out of line to keep this function small.
    let outcome = match (&mut action, operation) {
        (Action::Acquire(acquire), Some(id)) => acquire::run(t, id, acquire, Progress::default()),
        (Action::Resume(resume), Some(id)) => {
            let progress = Progress::of(resume);
            acquire::run(t, id, &mut resume.acquire, progress)
        }
        (Action::Extend(extend), Some(_)) => extend::run(t, extend),
        (Action::Release(release), Some(_)) => release::run(t, release),
        (Action::Conditional(action), Some(id)) => conditional::run(t, id, action),
        _ => run_other(t, action),
    };
    outcome.unwrap_or_else(Outcome::Refused)
}

#[inline(never)]
fn run_other(t: &mut Transition<'_>, action: Action) -> Result<Outcome, Refusal> {
    let state = &mut *t.state;
    match action {
        // Without an id these could take effect twice, and no client waits for their outcome.
        Action::Acquire(_)
        | Action::Resume(_)
        | Action::Extend(_)
        | Action::Release(_)
        | Action::Conditional(_) => {
            return Ok(Outcome::Stale);
        }
        Action::Session(command) => return session::run(t, *command),
        Action::KeepSessions(all) => return Ok(session::keep_all(t, all)),
        Action::ForceRelease(force) => return force::release(t, force, None),
        Action::ForceReleaseBy(force, by) => return force::release(t, force, Some(by)),
        Action::SetLimit(set) => return force::set_limit(t, set),
        Action::AddFreeze(add) => return freeze::add(t, add),
        Action::ChangeFreeze(change) => return freeze::change(t, change),
        Action::RemoveFreeze(remove) => return freeze::remove(t, remove),
        Action::AdmitWaiter(admission) => return admit::run(t, admission),
        Action::CreateLicence(create) => {
            let created = state.accounts.create(create, state.wall_ms);
            return created.map(Outcome::LicenceCreated);
        }
        Action::CreateApiKey {
            licence,
            hash,
            terms,
        } => {
            let created = state
                .accounts
                .create_key(&licence, hash, terms, state.wall_ms);
            return created.map(Outcome::ApiKeyCreated);
        }
        Action::IssueApiKey {
            licence,
            hash,
            terms,
        } => {
            let created = state
                .accounts
                .issue_key(licence, hash, Some(terms), state.wall_ms);
            return created.map(Outcome::ApiKeyCreated);
        }
        Action::CreateTrustRule(create) => {
            return accounts::create_trust_rule(t, *create).map(Outcome::ApiKeyCreated);
        }
        Action::BeginAudit(entry) => {
            return Ok(Outcome::Audited(state.audit_log.add(entry, state.wall_ms)));
        }
        Action::JoinMember(join) => return state.cluster.join(join).map(Outcome::MemberAdded),
        Action::CloseSession(close) => return session::force_close(t, close, None),
        Action::CloseSessionBy(close, by) => return session::force_close(t, close, Some(by)),
        Action::EvictWaiter(evict) => force::evict(t, evict)?,
        Action::AddApiKey { hash, tenant } => accounts::add_api_key(t, hash, &tenant)?,
        Action::UpdateLicence(update) => accounts::update_licence(t, update)?,
        Action::RewindDate(wall_ms) => accounts::rewind_date(t, wall_ms)?,
        Action::RevokeLicence(id) => accounts::revoke_licence(t, id)?,
        Action::DeleteApiKey { licence, hash } => accounts::delete_api_key(t, &licence, hash)?,
        Action::DeleteApiKeyById { licence, key } => accounts::delete_by_id(t, licence, key)?,
        Action::EndAudit { event, outcome } => state.audit_log.end(event, outcome),
        Action::LogOut(group, login) => {
            let licences = state.accounts.licences().len();
            state.logouts.add(group, login, licences)?;
        }
        Action::EndHoldOff => state.hold_off.end(state.now_ms),
        Action::RecordMember(report) => state.cluster.record(report)?,
        Action::ChangeMember(change) => state.cluster.change(change)?,
        Action::RemoveMember(node) => remove_member(t, node)?,
        Action::RaiseClusterVersion(cluster_version) => {
            state.cluster.raise_cluster_version(cluster_version)?;
        }
        Action::AdmitName { name, role } => state.cluster.admit(name, role)?,
        Action::NameMember { node, name } => state.cluster.name(node, name)?,
        Action::Initialize(initial) => initialize(t, initial),
        Action::Abandon(attachment) => abandon::run(t, &attachment),
        Action::Reattach(attachment) => reattach::run(t, &attachment),
        Action::DetachNode { node, incarnation } => detach_node::run(t, node, incarnation),
        // Every entry removes expired leases and waits. `Expire` only has a larger budget.
        Action::Expire => {}
    }
    Ok(Outcome::Done)
}

/// Sets the initial state of a new cluster. Has no effect once the cluster is bootstrapped.
fn initialize(t: &mut Transition<'_>, initial: Initialize) {
    let state = &mut *t.state;
    if state.cluster.settings().global_prefix.is_some() {
        return;
    }
    state.locks.skip_tokens(initial.first_token);
    let first_token = state.locks.next_token();
    state.cluster.initialize(
        initial.global_prefix,
        initial.members,
        first_token,
        initial.cluster_version,
    );
    if initial.hold_off_ms > 0 {
        let hold_off_ms = initial.hold_off_ms.min(LEASE_MS_MAX);
        state.hold_off = state.hold_off.clone().restored(state.now_ms, hold_off_ms);
    }
}

/// Removes a member that is leaving the cluster, and ignores that node's later commands.
///
/// The removal is refused while client requests on that node wait for locks. To clear those
/// requests, the leader first marks them as disconnected, so that their queue entries expire.
fn remove_member(t: &mut Transition<'_>, node: NodeId) -> Result<(), Refusal> {
    if t.state.has_requests_of(node) {
        return Err(Refusal::Member(MemberRefusal::HasWaits));
    }
    t.state.cluster.remove(node)?;
    t.state.node_records.remove(node);
    Ok(())
}
