//! Decides the opening, a keep-alive or the closing of a session.

use std::pin::pin;

use evermind_lock::command::{Action, SessionCommand, SessionId, SessionStep};
use evermind_lock::licence::FoundKey;
use evermind_lock::outcome::{Decision, Outcome, Refusal};
use evermind_protocol::{Session, SessionIdRequest};

use super::reply::Reply;
use crate::backend::{Backend, Condition};
use crate::contract::ids::parse_session;
use crate::contract::problem::Problem;
use crate::contract::{decode, outcome, session};
use crate::request::auth::{Authentication, prefix_of};
use crate::request::respond::{self, refused};
use crate::request::state::AppState;

/// Keeps alive or closes the session that `body`, a [`SessionIdRequest`], names.
pub(crate) async fn decide_by_body<B: Backend>(
    state: &AppState<B>,
    caller: &Authentication,
    body: &[u8],
    step: SessionStep,
) -> Result<Reply<Option<Session>>, Problem> {
    let SessionIdRequest {
        session,
        supervised,
        outcome,
        outcome_message,
        soft_fail,
    } = decode::body_with_secrets(body)?;
    let soften = |problem: Problem| problem.soften(soft_fail);
    let outcome = outcome::read(outcome.as_ref(), outcome_message.as_deref()).map_err(soften)?;
    let step = match step {
        SessionStep::Close if supervised => SessionStep::CloseSupervised(outcome),
        _ if outcome.is_some() => {
            let problem = Problem::invalid("`outcome` requires a close with `supervised`");
            return Err(soften(problem));
        }
        SessionStep::KeepAlive if supervised => SessionStep::KeepSupervised,
        step => step,
    };
    let decided = match (caller.key(), parse_session(&session)) {
        (Err(problem), _) => Err(problem),
        (Ok(caller), Some(id)) => decide(state, caller, id, step).await,
        (Ok(_), None) => Err(Refusal::SessionNotFound { attempts: 0 }.into()),
    };
    decided.map_err(soften)
}

/// Applies `step` to the session `id`. Returns the session, or `None` if `step` closed it.
pub(crate) async fn decide<B: Backend>(
    state: &AppState<B>,
    caller: &FoundKey,
    id: SessionId,
    step: SessionStep,
) -> Result<Reply<Option<Session>>, Problem> {
    let is_keep_alive = step.is_keep_alive();
    let command = Action::Session(Box::new(SessionCommand {
        caller: caller.id,
        id,
        step,
    }));
    let deciding = pin!(state.backend.decide_for(caller.licence, command));
    let Decision { log_index, outcome } =
        respond::decision(state.limits.answer_margin, deciding).await?;
    let (id, expires_in_ms) = match outcome {
        Outcome::SessionOpen { expires_in_ms } => (id, expires_in_ms),
        Outcome::SessionOpenedBefore { id, expires_in_ms } => (id, expires_in_ms),
        Outcome::Done => return Ok(Reply::new(log_index, None)),
        other => return Err(refused(state, log_index, other)),
    };
    let report = state.find_local(|table| table.session_report(id));
    let session = Session {
        prefer_other_node: is_keep_alive && state.backend.is(Condition::SheddingKeepAlives),
        ..session::reply(id, expires_in_ms, report.as_ref(), prefix_of(caller))
    };
    Ok(Reply::new(log_index, Some(session)))
}
