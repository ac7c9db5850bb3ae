//! Opens, renews and closes client sessions.

use crate::ids::{KeyId, SessionId};
use crate::key_terms::Permission;
use crate::outcome::{Outcome, Refusal};
use crate::request::{Idempotency, OperationKind};
use crate::session::{Session, SessionCommand, SessionStep};
use crate::state::dedup::record::{Answer, Lookup};
use crate::transition::Transition;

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
    let (id, now_ms, wall_ms) = (command.id, t.now_ms(), t.state.wall_ms);
    let accounts = &mut t.state.accounts;
    let identity = accounts
        .caller(command.caller, Permission::Acquire, None, wall_ms)?
        .identity;
    match command.step {
        SessionStep::Open {
            ttl_ms,
            description,
            idempotency,
        } => {
            let session = Session::new(identity, ttl_ms, description, now_ms);
            match idempotency {
                None => open(t, id, session),
                Some(idempotency) => open_once(t, id, session, idempotency),
            }
        }
        SessionStep::KeepAlive => {
            let session = t.state.sessions.usable(id, &identity, now_ms)?.clone();
            let ends_ms = now_ms.saturating_add(session.ttl_ms);
            Ok(store(t, id, Session { ends_ms, ..session }))
        }
        SessionStep::Close => {
            let session = t.state.sessions.live(id, &identity, now_ms).cloned();
            let session = session.ok_or(Refusal::SessionNotFound { attempts: 0 })?;
            // Its locks are free from now on, although removing them may take several entries. No
            // session can have ended at ms 0.
            let closed_ms = Some(now_ms.max(1));
            t.state.sessions.put(
                id,
                Session {
                    closed_ms,
                    ..session
                },
            );
            Ok(Outcome::Done)
        }
    }
}

/// Opens a session at most once. A retry is refused if the original session has ended, because the
/// client would mistake a new session for the session that held its locks.
fn open_once(
    t: &mut Transition<'_>,
    id: SessionId,
    session: Session,
    idempotency: Idempotency,
) -> Result<Outcome, Refusal> {
    let now_ms = t.now_ms();
    let (kind, level) = (OperationKind::OpenSession, t.state.cluster.settings().level);
    let requests = &mut t.state.requests;
    match requests.look_up(&session.identity, kind, idempotency, level, now_ms)? {
        Lookup::New(slot) => {
            let outcome = open(t, id, session)?;
            if let Some(slot) = slot {
                (t.state.requests).keep(slot, Answer::SessionOpened(id), now_ms);
            }
            Ok(outcome)
        }
        Lookup::Answered(Answer::SessionOpened(id)) => {
            let original = t.state.sessions.usable(id, &session.identity, now_ms)?;
            let expires_in_ms = original.ends_ms - now_ms;
            Ok(Outcome::SessionOpenedBefore { id, expires_in_ms })
        }
        // Other operations have other fingerprints.
        Lookup::Answered(_) | Lookup::Open(..) => Ok(Outcome::Stale),
    }
}

fn open(t: &mut Transition<'_>, id: SessionId, session: Session) -> Result<Outcome, Refusal> {
    let sessions = &t.state.sessions;
    // A duplicate of the command finds its session open.
    if let Some(existing) = sessions.live(id, &session.identity, t.now_ms()).cloned() {
        return Ok(store(t, id, existing));
    }
    if sessions.records().get(&id).is_some() {
        return Err(Refusal::SessionNotFound { attempts: 0 });
    }
    if let Some(limit) = sessions.limit(&session.identity) {
        return Err(Refusal::LimitReached(limit));
    }
    Ok(store(t, id, session))
}

fn store(t: &mut Transition<'_>, id: SessionId, session: Session) -> Outcome {
    let now_ms = t.now_ms();
    let expires_in_ms = session.ends_ms - now_ms;
    t.state.hold_off.note_lease(now_ms, expires_in_ms);
    t.state.sessions.put(id, session);
    Outcome::SessionOpen { expires_in_ms }
}
