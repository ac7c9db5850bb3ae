//! Session administration: list sessions and close them by force, without their secret ids.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::{Action, CloseSession};
use evermind_lock::key_terms::Permission;
use evermind_lock::names::TenantId;
use evermind_lock::outcome::Outcome;
use evermind_lock::search::Search;
use evermind_lock::table::LockTable;
use evermind_lock::view::SessionsPage;
use evermind_protocol::ForceClosed;
use http::Response;

use super::audit::{Record, Sender};
use crate::backend::Backend;
use crate::contract::encode::{json, json_bytes, ok};
use crate::contract::ids::{key_id, session_name};
use crate::contract::problem::Problem;
use crate::contract::query::{ForceCloseQuery, SessionsQuery};
use crate::contract::session;
use crate::request::auth::check_terms;
use crate::request::extract::{Operator, Principal, Query, Reader, SessionNamePath, TenantPath};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::respond;
use crate::request::state::AppState;

/// The empty prefix, which matches every lock key. A session can hold any lock of its tenant, so
/// an API key needs access to all lock keys to list or close the sessions of other clients.
const ALL_LOCKS: &str = "";

/// List the open sessions
///
/// Returns the sessions of this tenant, oldest first, without their secret ids. Requires an API
/// key with the `read` permission and without a prefix. `search` applies to the `limit` sessions of
/// each page, so a page can be short or empty before the last.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/sessions", operation_id = "listSessions", tag = "sessions",
    params(param::SessionSearch, param::Page, param::Consistency),
    responses((status = 200, description = "A page of sessions",
        body = ref("#/components/schemas/SessionsPage"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn list<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<SessionsQuery>,
) -> Result<Response<Body>, Problem> {
    let caller = &auth.caller;
    if query.tenant.is_some() {
        let detail = "`identity` requires the admin token and the path /admin/sessions";
        return Err(Problem::invalid(detail));
    }
    check_terms(caller, Permission::Read, ALL_LOCKS)?;
    let permit = state.list_responses.take(caller.licence)?;
    let tenant = Some(&caller.tenant);
    let read = |table: &LockTable| {
        let checked = table.check_key(caller.id);
        checked.map(|()| table.list_sessions(tenant, query.after.as_ref(), query.limit))
    };
    let page = respond::read_table(&state, query.consistency, read).await??;
    let encode = || json_bytes(&session::page(&matching(page, &query.search), false));
    let bytes = state.time_budget.run(Some(caller.licence), encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// List the open sessions of every tenant
///
/// Works like `/v1/sessions`, but requires the admin token. Each session includes its tenant.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/sessions", operation_id = "listSessionsAsOperator",
    params(param::TenantFilter, param::SessionSearch, param::Page, param::Consistency),
    responses((status = 200, description = "A page of sessions",
        body = ref("#/components/schemas/SessionsPage"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn list_all<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<SessionsQuery>,
) -> Result<Response<Body>, Problem> {
    let permit = state.list_responses.take(None)?;
    let tenant = query.tenant.as_ref();
    let after = query.after.as_ref();
    let read = |table: &LockTable| table.list_sessions(tenant, after, query.limit);
    let page = respond::read_table(&state, query.consistency, read).await?;
    let encode = || json_bytes(&session::page(&matching(page, &query.search), true));
    let bytes = state.time_budget.run(None, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

fn matching(mut page: SessionsPage, search: &Search) -> SessionsPage {
    page.sessions.retain(|session| {
        let ids = [session_name(session.number), key_id(session.api_key)].map(Cow::from);
        search.matches(ids.into_iter().chain(session.description.searched_texts()))
    });
    page
}

/// Close a session by its name
///
/// Closes any session of the caller's tenant by force. Its waiting acquires and its next keep-alive
/// return 404 `session_not_found`. Its locks stay held until it would have expired, unless `immediate`
/// is set. The change is recorded in the audit log. Requires an API key that has the `force` permission
/// and is not restricted to a prefix.
#[cfg_attr(test, utoipa::path(
    delete, path = "/v1/sessions/{name}", operation_id = "forceCloseSession", tag = "sessions",
    params(param::SessionName, param::Immediate),
    responses((status = 200, description = "The session is closed",
        body = ref("#/components/schemas/ForceCloseResponse"))),
    extensions(("x-errors" = json!("InvalidRequest SessionNotFound ClusterConflict NotReady
        OutcomeUnknown"))),
))]
pub(crate) async fn close_own<B: Backend>(
    Reader(auth): Reader,
    name: Result<SessionNamePath, Problem>,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    Query(query): Query<ForceCloseQuery>,
) -> Result<Response<Body>, Problem> {
    // A 404 would tell a client that sends a session's id that the session is closed.
    let Ok(SessionNamePath(number)) = name else {
        return Err(Problem::invalid(
            "the path must end in a session's name, such as ses_7; to close a session by its id, use POST /v1/sessions/close",
        ));
    };
    let tenant = auth.caller.tenant.clone();
    let who = Principal::Key(Box::new(auth));
    force_close(&state, &who, sender, tenant, number, query).await
}

/// Close a session by force
///
/// The session's waiting acquires and its next keep-alive return 404 `session_not_found`. Until then
/// its client may still use its locks, so they stay held until the session would have expired, unless
/// `immediate` is set.
#[cfg_attr(test, utoipa::path(
    delete, path = "/admin/sessions/{identity}/{name}", operation_id = "closeSessionAsOperator",
    params(param::Tenant, param::SessionName, param::Immediate),
    responses((status = 200, description = "The session is closed",
        body = ref("#/components/schemas/ForceCloseResponse"))),
    extensions(("x-errors" = json!("InvalidRequest SessionNotFound ClusterConflict NotReady
        OutcomeUnknown"))),
))]
pub(crate) async fn close<B: Backend>(
    Operator(name): Operator,
    TenantPath(tenant): TenantPath,
    SessionNamePath(number): SessionNamePath,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    Query(query): Query<ForceCloseQuery>,
) -> Result<Response<Body>, Problem> {
    force_close(
        &state,
        &Principal::Operator(name),
        sender,
        tenant,
        number,
        query,
    )
    .await
}

/// Closes a session by force, and records that in the audit log. `number` is the number in the
/// session's public name, for example 7 for `ses_7`.
async fn force_close<B: Backend>(
    state: &Arc<AppState<B>>,
    who: &Principal,
    sender: Sender,
    tenant: TenantId,
    number: u64,
    query: ForceCloseQuery,
) -> Result<Response<Body>, Problem> {
    who.may_force(state, ALL_LOCKS)?;
    let action = Action::CloseSession(CloseSession {
        caller: who.key(),
        tenant,
        number,
        is_immediate: query.immediate,
    });
    let reply = |outcome| match outcome {
        Outcome::ForceClosed { closed_ms } => Ok(json(&ForceClosed {
            closed_for_ms: closed_ms,
        })),
        other => Err(other),
    };
    let record = Record::new(sender, who.actor(), &action);
    let action = action.by(who.name(), state.cluster_version());
    record.decide(state, action, reply).await
}
