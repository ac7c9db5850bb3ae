//! Waits for reads and Raft proposals, and converts their results to responses.
//!
//! The node has its own timeouts. The timeouts here are a fallback.

use std::future::Future;
use std::time::Duration;

use axum::body::Body;
use evermind_lock::outcome::{Decision, Outcome, Refusal};
use evermind_lock::table::LockTable;
use evermind_protocol::Code;
use evermind_raft::api::{Consistency, MemberState, NodeError};
use http::{HeaderValue, Response, StatusCode};

use super::state::AppState;
use super::timeout::poll_or_timeout;
use crate::backend::{Backend, Condition};
use crate::contract::encode::LOG_INDEX;
use crate::contract::problem::Problem;

/// Waits for a read. A read changes nothing, so a timeout is reported as 503, not 504.
pub(crate) async fn read<T>(
    bound: Duration,
    read: impl Future<Output = Result<T, NodeError>>,
) -> Result<T, Problem> {
    match poll_or_timeout(bound, read).await {
        Some(Err(NodeError::Unknown)) | None => Err(Problem::new(
            Code::NoLeader,
            "the read timed out waiting for the cluster",
        )),
        Some(read) => Ok(read?),
    }
}

/// Runs `query` on the lock table. Fails with 503 if there is no leader or the read times out.
pub(crate) async fn read_table<B: Backend, T>(
    state: &AppState<B>,
    consistency: Consistency,
    query: impl FnOnce(&LockTable) -> T + Send,
) -> Result<T, Problem> {
    let reading = state.backend.read(consistency, query);
    read(state.limits.answer_margin, reading).await
}

/// Fails with 503 unless this node is ready.
pub(crate) fn check_ready<B: Backend>(state: &AppState<B>) -> Result<(), Problem> {
    if state.backend.is(Condition::Ready) {
        return Ok(());
    }
    let cluster = state.backend.status().cluster;
    let own = cluster
        .members
        .iter()
        .find(|member| member.id == cluster.id);
    let why = match own.and_then(|own| own.state) {
        Some(MemberState::DiskStalled) => &format!("the disk of node {} is stalled", cluster.id),
        Some(MemberState::WritesStalled) => "it has a leader, but its writes do not commit",
        Some(MemberState::Lagging) => "the leader's entries do not reach it in time",
        _ => "it has no leader, or is still catching up with the log after its start",
    };
    Err(Problem::new(
        Code::NotReady,
        format!("this node is not ready: {why}"),
    ))
}

/// Waits for the result of a Raft proposal. After a timeout the outcome is unknown.
pub(crate) async fn decision<T>(
    bound: Duration,
    write: impl Future<Output = Result<T, NodeError>>,
) -> Result<T, Problem> {
    let decision = poll_or_timeout(bound, write).await;
    decision
        .unwrap_or(Err(NodeError::Unknown))
        .map_err(Problem::from)
}

/// Waits for the result of a Raft proposal, and builds the response. The `reply` callback turns the
/// expected outcome into a response, and returns any other outcome as `Err`.
pub(crate) async fn write<B: Backend>(
    state: &AppState<B>,
    write: impl Future<Output = Result<Decision, NodeError>>,
    reply: impl FnOnce(Outcome) -> Result<Response<Body>, Outcome>,
) -> Result<Response<Body>, Problem> {
    let Decision { log_index, outcome } = decision(state.limits.answer_margin, write).await?;
    match reply(outcome) {
        Ok(response) => Ok(decided(log_index, response)),
        Err(other) => Err(refused(state, log_index, other)),
    }
}

/// Builds the 204 response to a change that returns no data.
pub(crate) fn done(outcome: Outcome) -> Result<Response<Body>, Outcome> {
    match outcome {
        Outcome::Done => Ok(no_content()),
        other => Err(other),
    }
}

pub(crate) fn no_content() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// Converts a refusal or an unexpected outcome into an error response.
pub(crate) fn refused<B: Backend>(
    state: &AppState<B>,
    log_index: u64,
    outcome: Outcome,
) -> Problem {
    if let Outcome::Refused(refusal) = outcome {
        let renewed_ms = match refusal {
            Refusal::QuotaExceeded { next_period_ms, .. } => next_period_ms,
            _ => None,
        };
        let problem = Problem::from(refusal).decided_at(log_index);
        let Some(renewed_ms) = renewed_ms else {
            return problem;
        };
        let wait_ms = renewed_ms.saturating_sub(state.wall_ms());
        return problem.retry_after(Duration::from_millis(wait_ms));
    }
    // The node never returns these outcomes, so report the outcome as unknown. Only the variant is
    // logged, because a grant contains the holder's uuid.
    let outcome = format!("{outcome:?}");
    tracing::error!(
        outcome = outcome.split(['(', ' ']).next(),
        log_index,
        "unexpected outcome for this type of request"
    );
    Problem::new(Code::OutcomeUnknown, NodeError::Unknown.to_string())
}

/// Adds a header with the index of the Raft log entry that produced the response.
pub(crate) fn decided(log_index: u64, mut response: Response<Body>) -> Response<Body> {
    response
        .headers_mut()
        .insert(LOG_INDEX, HeaderValue::from(log_index));
    response
}
