//! `/v1/sessions`: sessions hold their locks for as long as the client sends keep-alives.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::{SessionId, SessionStep};
use evermind_protocol::{Session, SessionRequest};
use http::{HeaderMap, Request, Response};

use super::audit::Sender;
use super::session_admin::force_close;
use crate::backend::Backend;
use crate::contract::idempotency::{RetryHeaders, idempotency};
use crate::contract::problem::Problem;
use crate::contract::{decode, session};
use crate::operations;
use crate::operations::reply::Reply;
use crate::request::extract::{Keeper, Principal, Reader, SessionPath, SoftKeeper, TargetSession};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;
use crate::request::{body, respond};

/// Open a session
///
/// A lock that is acquired with a `session` has no lease of its own: it is held until the session
/// closes or expires. One keep-alive renews all locks of the session. Opening a session does not
/// count against the quota.
#[cfg_attr(test, utoipa::path(
    post, path = "/v1/sessions", operation_id = "openSession", tag = "sessions",
    params(param::Deduplication),
    request_body(content = ref("#/components/schemas/SessionRequest")),
    responses((status = 200, description = "The session is open",
        body = ref("#/components/schemas/SessionResponse"))),
    extensions(("x-errors" = json!("IdempotencyMismatch SessionNotFound ClusterConflict NotReady
        OutcomeUnknown"))),
))]
pub(crate) async fn open<B: Backend>(
    keeper: SoftKeeper,
    State(state): State<Arc<AppState<B>>>,
    headers: HeaderMap,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let wanted: SessionRequest<_> = decode::body(&bytes)?;
    let opened = async {
        let keeper = keeper.admitted()?;
        let (ttl_ms, description) = (wanted.ttl_ms, session::validate(&wanted)?);
        let mut id = SessionId([0; 16]);
        getrandom::fill(&mut id.0)?;
        let idempotency = idempotency(
            RetryHeaders::of(&headers)?,
            || session::fingerprint(keeper.0.caller.id, ttl_ms, &description),
            || state.cluster_ms(),
        )?;
        let step = SessionStep::Open {
            ttl_ms,
            description,
            idempotency,
        };
        decide(&state, &keeper, id, step).await
    };
    let opened = opened.await;
    opened.map_err(|problem| problem.soften(wanted.soft_fail))
}

/// Keep a session alive
///
/// Resets the remaining lifetime of the session to its `ttl`. Send a keep-alive every `ttl` / 3.
/// The response reports the locks of the session that were force-released.
#[cfg_attr(test, utoipa::path(
    post, path = "/v1/sessions/keepalive", operation_id = "keepSession", tag = "sessions",
    request_body(content = ref("#/components/schemas/SessionIdRequest")),
    responses((status = 200, description = "The session is open",
        body = ref("#/components/schemas/SessionResponse"))),
    extensions(("x-errors" = json!("SessionNotFound ClusterConflict NotReady OutcomeUnknown"))),
))]
pub(crate) async fn keep_alive<B: Backend>(
    keeper: SoftKeeper,
    State(state): State<Arc<AppState<B>>>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    by_body(&state, keeper, request, SessionStep::KeepAlive).await
}

/// Close a session
///
/// Releases all locks of the session. Its waiting acquires return 404 `session_not_found`.
#[cfg_attr(test, utoipa::path(
    post, path = "/v1/sessions/close", operation_id = "closeSession", tag = "sessions",
    request_body(content = ref("#/components/schemas/SessionIdRequest")),
    responses((status = 204, description = "The session is closed")),
    extensions(("x-errors" = json!("SessionNotFound ClusterConflict NotReady OutcomeUnknown"))),
))]
pub(crate) async fn close<B: Backend>(
    keeper: SoftKeeper,
    State(state): State<Arc<AppState<B>>>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    by_body(&state, keeper, request, SessionStep::Close).await
}

async fn by_body<B: Backend>(
    state: &AppState<B>,
    keeper: SoftKeeper,
    request: Request<Body>,
    step: SessionStep,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let reply = operations::session::decide_by_body(state, &keeper.0, &bytes, step).await?;
    Ok(response(&reply))
}

/// Keep a session alive (discouraged)
///
/// Use `POST /v1/sessions/keepalive` instead: the id is a secret, and proxies log paths.
#[cfg_attr(test, utoipa::path(
    post, path = "/v1/sessions/{id}/keepalive", operation_id = "keepSessionByPath",
    tag = "sessions", params(param::SessionId),
    responses((status = 200, description = "The session is open",
        body = ref("#/components/schemas/SessionResponse"))),
    extensions(("x-errors" = json!("SessionNotFound ClusterConflict NotReady OutcomeUnknown"))),
))]
pub(crate) async fn keep_alive_by_path<B: Backend>(
    keeper: Keeper,
    State(state): State<Arc<AppState<B>>>,
    SessionPath(id): SessionPath,
) -> Result<Response<Body>, Problem> {
    decide(&state, &keeper, id, SessionStep::KeepAlive).await
}

/// Close a session by its name or its id
///
/// If the path contains a session's public name (`ses_7`), the request closes that session by force
/// and force-releases its locks. This works for any session of the caller's identity, and is
/// recorded in the audit log. It requires an API key that has the `force` permission and is not
/// restricted to a prefix.
///
/// To close a session by its id, prefer `POST /v1/sessions/close`: the id is a secret, and proxies
/// log paths.
#[cfg_attr(test, utoipa::path(
    delete, path = "/v1/sessions/{id}", operation_id = "closeSessionByPath", tag = "sessions",
    params(param::SessionIdOrName),
    responses((status = 204, description = "The session is closed")),
    extensions(("x-errors" = json!("SessionNotFound ClusterConflict NotReady OutcomeUnknown"))),
))]
pub(crate) async fn close_by_path<B: Backend>(
    target: TargetSession,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
) -> Result<Response<Body>, Problem> {
    match target {
        TargetSession::Id(keeper, id) => decide(&state, &keeper, id, SessionStep::Close).await,
        TargetSession::Name(Reader(admitted), number) => {
            let identity = admitted.caller.identity.clone();
            let who = Principal::Key(Box::new(admitted));
            force_close(&state, &who, sender, identity, number).await
        }
    }
}

async fn decide<B: Backend>(
    state: &AppState<B>,
    Keeper(admitted): &Keeper,
    id: SessionId,
    step: SessionStep,
) -> Result<Response<Body>, Problem> {
    let reply = operations::session::decide(state, &admitted.caller, id, step).await?;
    Ok(response(&reply))
}

fn response(reply: &Reply<Option<Session>>) -> Response<Body> {
    match reply.body {
        Some(_) => reply.respond(Body::from),
        None => respond::decided(reply.log_index, respond::no_content()),
    }
}
