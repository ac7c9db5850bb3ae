//! Opens, renews and closes client sessions.

use super::idempotency::look_up;
use crate::ids::{KeyId, SessionId};
use crate::key_terms::Permission;
use crate::names::Owner;
use crate::outcome::{Missing, Outcome, Refusal};
use crate::request::OperationKind;
use crate::session::{CloseSession, Session, SessionCommand, SessionStep};
use crate::state::accounts::Caller;
use crate::state::dedup::record::{Answer, Lookup};
use crate::transition::Transition;

const NOT_FOUND: Refusal = Refusal::SessionNotFound { attempts: 0 };

pub(super) fn keep_all(t: &mut Transition<'_>, all: Vec<(KeyId, SessionId)>) -> Outcome {
    let keep = |(caller, id)| {
        let step = SessionStep::KeepAlive;
        match run(t, SessionCommand { caller, id, step })? {
            Outcome::SessionOpen { expires_in_ms } => Ok(expires_in_ms),
            other => unreachable!("unexpected outcome of a keep-alive: {other:?}"),
        }
    };
    Outcome::SessionsKept(all.into_iter().map(keep).collect())
}

pub(super) fn run(t: &mut Transition<'_>, command: SessionCommand) -> Result<Outcome, Refusal> {
    let id = command.id;
    let now_ms = t.now_ms();
    let wall_ms = t.state.wall_ms;
    let accounts = &mut t.state.accounts;
    let caller = accounts.caller(command.caller, Permission::Acquire, None, wall_ms)?;
    match command.step {
        SessionStep::Open {
            ttl_ms,
            description,
            idempotency,
        } => match look_up(t, &caller, OperationKind::OpenSession, None, idempotency)? {
            Lookup::New(slot) => {
                let tenant = caller.tenant.clone();
                let session = Session::new(tenant, command.caller, ttl_ms, description, now_ms);
                let outcome = open(t, &caller, id, session)?;
                if let Some(slot) = slot {
                    t.state
                        .requests
                        .keep(slot, Answer::SessionOpened(id), now_ms);
                }
                Ok(outcome)
            }
            // A retry never opens a session, even after the original one has ended: the client would
            // mistake the new session for the one that held its locks.
            Lookup::Answered(Answer::SessionOpened(id)) => {
                let original = t.state.sessions.usable(id, &caller.tenant, now_ms)?;
                let expires_in_ms = original.ends_ms - now_ms;
                Ok(Outcome::SessionOpenedBefore { id, expires_in_ms })
            }
            // Other operations have other fingerprints.
            Lookup::Answered(_) | Lookup::Open(..) => Ok(Outcome::Stale),
        },
        SessionStep::KeepAlive | SessionStep::KeepSupervised => {
            let session = t.state.sessions.usable(id, &caller.tenant, now_ms);
            crate::mutant!(KeepAliveOfEndedSession: if session.is_err() { return Ok(opened(t, 1_000)) });
            let ttl_ms = session?.ttl_ms;
            crate::mutant!(KeepAliveNotApplied, one in 2: return Ok(opened(t, ttl_ms)));
            let ends_ms = now_ms.saturating_add(ttl_ms);
            t.state.sessions.change(id, |session| {
                session.ends_ms = ends_ms;
                session.additions.is_supervised |= command.step == SessionStep::KeepSupervised;
            });
            Ok(opened(t, ends_ms - now_ms))
        }
        SessionStep::Close | SessionStep::CloseSupervised(_) => {
            // After a forced close, the session's owner notices and closes the session too, as part
            // of its clean-up. Other processes may still be using the session's locks, so that
            // close must not free them.
            let session = t.state.sessions.live(id, &caller.tenant, now_ms);
            let session = session
                .filter(|session| session.forced_ms.is_none())
                .ok_or(NOT_FOUND)?;
            // The supervisor closes the session when its job has ended, or else the session expires.
            if session.additions.is_supervised
                && command.step == SessionStep::Close
                && !crate::mutant!(SupervisionIgnored)
            {
                let expires_in_ms = session.ends_ms - now_ms;
                return Ok(Outcome::SessionOpen { expires_in_ms });
            }
            let closed_ms = Some(close_ms(t));
            t.state.sessions.change(id, |session| {
                session.closed_ms = closed_ms;
                if let SessionStep::CloseSupervised(outcome) = command.step {
                    session.additions.outcome = outcome;
                }
            });
            Ok(Outcome::Done)
        }
    }
}

/// Closes a session, identified by its public number. The caller must be an operator or an API key
/// with the `force` permission.
///
/// The session's client learns of this only at its next keep-alive. So unless the close is immediate,
/// the session runs out with its grants.
pub(super) fn force_close(
    t: &mut Transition<'_>,
    command: CloseSession,
    by: Option<Owner>,
) -> Result<Outcome, Refusal> {
    let mut tenant = command.tenant;
    if let Some(key) = command.caller {
        let accounts = &mut t.state.accounts;
        let wall_ms = t.state.wall_ms;
        let caller = accounts.caller(key, Permission::Force, None, wall_ms)?;
        if caller.prefix.is_some() {
            // The session may hold any lock of the tenant.
            return Err(Refusal::Forbidden(Missing::Prefix));
        }
        tenant = caller.tenant;
    }
    let sessions = &t.state.sessions;
    let id = sessions.with_number(tenant.clone(), command.number);
    let id = id.ok_or(NOT_FOUND)?;
    let session = sessions.live(id, &tenant, t.now_ms()).ok_or(NOT_FOUND)?;
    let is_immediate = command.is_immediate || crate::mutant!(ForcedCloseOpensEarly);
    let left_ms = session.ends_ms - t.now_ms();
    let at_ms = close_ms(t);
    t.state.sessions.change(id, |session| {
        session.runs_out = true;
        session.forced_ms.get_or_insert(at_ms);
        session.additions.forced_by = session.additions.forced_by.take().or(by);
        session.closed_ms = is_immediate.then_some(at_ms);
    });
    let closed_ms = if command.is_immediate { 0 } else { left_ms };
    Ok(Outcome::ForceClosed { closed_ms })
}

/// Returns the cluster time of a close in this log entry. What it ends counts as ended at once, although
/// the removal may take several entries.
fn close_ms(t: &Transition<'_>) -> u64 {
    // A session's last ms precedes its end, so it cannot end at cluster time 0.
    t.now_ms().max(1)
}

fn open(
    t: &mut Transition<'_>,
    caller: &Caller,
    id: SessionId,
    session: Session,
) -> Result<Outcome, Refusal> {
    let sessions = &t.state.sessions;
    let now_ms = t.now_ms();
    // A duplicate of the command finds its session open.
    if let Some(existing) = sessions.live(id, &session.tenant, now_ms) {
        let expires_in_ms = existing.ends_ms - now_ms;
        return Ok(opened(t, expires_in_ms));
    }
    if sessions.records().get(&id).is_some() {
        return Err(NOT_FOUND);
    }
    if let Some(limit) = sessions.limit(&session, caller.prefix.is_some()) {
        return Err(Refusal::LimitReached(limit));
    }
    let number = t.state.locks.issue_ticket();
    let expires_in_ms = session.ends_ms - now_ms;
    t.state.sessions.insert(id, Session { number, ..session });
    Ok(opened(t, expires_in_ms))
}

/// Returns the outcome for an open session. Also adds the session's remaining time to the recent
/// lease lengths, which determine how long grants are paused after a restore from a backup.
fn opened(t: &mut Transition<'_>, expires_in_ms: u64) -> Outcome {
    t.state.hold_off.note_lease(t.state.now_ms, expires_in_ms);
    Outcome::SessionOpen { expires_in_ms }
}
