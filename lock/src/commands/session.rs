//! Opens, keeps and ends the sessions of clients.

use crate::ids::{KeyId, SessionId};
use crate::key_terms::Permission;
use crate::names::IdentityId;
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
            other => unreachable!("a keep-alive has the outcome {other:?}"),
        }
    };
    Outcome::SessionsKept(all.into_iter().map(keep).collect())
}

pub(super) fn run(t: &mut Transition<'_>, command: SessionCommand) -> Result<Outcome, Refusal> {
    let wall_ms = t.state.wall_ms;
    let accounts = &mut t.state.accounts;
    let caller = accounts.caller(command.caller, Permission::Acquire, None, wall_ms)?;
    step(t, caller.identity, command.id, command.step)
}

/// A repeated request never opens a session, also after the first has ended: its client would take the new session for
/// the one that had its locks.
fn open_once(
    t: &mut Transition<'_>,
    identity: IdentityId,
    id: SessionId,
    open: SessionStep,
    idempotency: Idempotency,
) -> Result<Outcome, Refusal> {
    let now_ms = t.now_ms();
    let (kind, level) = (OperationKind::OpenSession, t.state.cluster.settings().level);
    let requests = &mut t.state.requests;
    match requests.look_up(&identity, kind, idempotency, level, now_ms)? {
        Lookup::New(slot) => {
            let outcome = step(t, identity, id, open)?;
            if let Some(slot) = slot {
                t.state
                    .requests
                    .keep(slot, Answer::SessionOpened(id), now_ms);
            }
            Ok(outcome)
        }
        Lookup::Answered(Answer::SessionOpened(id)) => {
            let session = t
                .state
                .sessions
                .live(id, &identity, now_ms)
                .filter(|session| !session.runs_out);
            let session = session.ok_or(Refusal::SessionNotFound { attempts: 0 })?;
            Ok(Outcome::SessionOpenedBefore {
                id,
                expires_in_ms: session.ends_ms - now_ms,
            })
        }
        // Other operations have other fingerprints.
        Lookup::Answered(_) | Lookup::Open(..) => Ok(Outcome::Stale),
    }
}

fn step(
    t: &mut Transition<'_>,
    identity: IdentityId,
    id: SessionId,
    step: SessionStep,
) -> Result<Outcome, Refusal> {
    let now_ms = t.now_ms();
    let sessions = &mut t.state.sessions;
    let known = sessions.live(id, &identity, now_ms).cloned();
    let session = match (step, known) {
        (
            SessionStep::OpenOnce {
                ttl_ms,
                description,
                idempotency,
            },
            _,
        ) => {
            let open = SessionStep::Open {
                ttl_ms,
                description,
            };
            return open_once(t, identity, id, open, idempotency);
        }
        // The request came again.
        (SessionStep::Open { .. }, Some(known)) => known,
        (
            SessionStep::Open {
                ttl_ms,
                description,
            },
            None,
        ) => {
            if sessions.records().get(&id).is_some() {
                return Err(Refusal::SessionNotFound { attempts: 0 });
            }
            if let Some(limit) = sessions.limit(&identity) {
                return Err(Refusal::LimitReached(limit));
            }
            Session::new(identity, ttl_ms, description, now_ms)
        }
        (_, None) => return Err(Refusal::SessionNotFound { attempts: 0 }),
        (SessionStep::KeepAlive, Some(known)) if known.runs_out => {
            return Err(Refusal::SessionNotFound { attempts: 0 });
        }
        (SessionStep::KeepAlive, Some(known)) => Session {
            ends_ms: now_ms.saturating_add(known.ttl_ms),
            ..known
        },
        (SessionStep::Close, Some(known)) => {
            // From now on all its locks are free for everybody who asks. Removing them takes several entries.
            // In ms 0 nothing is over yet.
            let closed_ms = Some(now_ms.max(1));
            sessions.put(id, Session { closed_ms, ..known });
            return Ok(Outcome::Done);
        }
    };
    let expires_in_ms = session.ends_ms - now_ms;
    t.state.hold_off.note_lease(now_ms, expires_in_ms);
    let sessions = &mut t.state.sessions;
    sessions.put(id, session);
    Ok(Outcome::SessionOpen { expires_in_ms })
}
