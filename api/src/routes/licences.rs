//! `/admin/licences`: the operator creates, lists, updates and revokes licences.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::{Action, LicenceId};
use evermind_lock::licence::{LicenceStatus, LicenceView};
use evermind_lock::outcome::{Outcome, Refusal};
use evermind_lock::search::Search;
use evermind_lock::table::LockTable;
use evermind_lock::trust_rule::TrustRule;
use evermind_protocol::{
    Code, CreateLicenceRequest, LicencesPage, NewLicenceKey, UpdateLicenceRequest,
};
use evermind_raft::api::Consistency::{Linearizable, Stale};
use http::{Request, Response, StatusCode};

use super::audit::{Record, Sender, change, quoted};
use super::long_locks;
use crate::backend::Backend;
use crate::contract::accounts::{
    LicenceKeys, licence_info, licence_update, new_licence, usage_info,
};
use crate::contract::dates;
use crate::contract::decode;
use crate::contract::encode::json;
use crate::contract::ids::licence_id;
use crate::contract::problem::Problem;
use crate::contract::query::{LicencesQuery, SCAN_STEP};
use crate::contract::secrets::{Secret, SecretKind};
use crate::request::auth::Actor;
use crate::request::extract::{ApiKeyPath, LicencePath, Operator, Query};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;
use crate::request::{body, respond};

/// A page of licences with their API keys ends with the licence that reaches this number of keys.
const PAGE_KEYS: usize = 4_000;

/// Create a licence
///
/// Each request creates a new licence. The licence key is shown only in this response.
#[cfg_attr(test, utoipa::path(
    post, path = "/admin/licences", operation_id = "createLicence",
    request_body(content = ref("#/components/schemas/CreateLicenceRequest")),
    responses((status = 201, description = "The new licence",
        body = ref("#/components/schemas/CreateLicenceResponse"))),
    extensions(("x-errors" = json!("LimitReached Internal OutcomeUnknown"))),
))]
pub(crate) async fn create<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: CreateLicenceRequest = decode::body(&bytes)?;
    let created = create_licence(&state, (operator, sender), &request).await;
    created.map_err(|problem| problem.soften(request.soft_fail))
}

async fn create_licence<B: Backend>(
    state: &Arc<AppState<B>>,
    (operator, sender): (Operator, Sender),
    request: &CreateLicenceRequest,
) -> Result<Response<Body>, Problem> {
    let secret = Secret::new(SecretKind::LicenceKey)?;
    let licence = new_licence(request, secret.hash(), state.wall_ms())?;
    let tenant = licence.tenant.to_string();
    let action = Action::CreateLicence(licence);
    let reply = move |outcome| match outcome {
        Outcome::LicenceCreated(id) => {
            let mut response = json(&NewLicenceKey {
                id: licence_id(id),
                identity: tenant,
                licence_key: secret.text().to_owned(),
            });
            *response.status_mut() = StatusCode::CREATED;
            Ok(response)
        }
        other => Err(other),
    };
    let record = Record::new(sender, Actor::AdminToken(operator.0), &action);
    record.decide(state, action, reply).await
}

/// List the licences
///
/// Returns the licences in creation order, including revoked licences.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/licences", operation_id = "listLicences",
    params(param::LicenceSearch, param::LicenceKeys, param::Page, param::Consistency),
    responses((status = 200, description = "A page of licences",
        body = ref("#/components/schemas/LicencesPage"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn list<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<LicencesQuery>,
) -> Result<Response<Body>, Problem> {
    let (mut after, mut consistency, limit) = (query.after, query.consistency, query.limit);
    let mut licences = Vec::new();
    // One more than requested shows whether there is another page.
    while licences.len() <= limit {
        let read = |table: &LockTable| table.licences(after, SCAN_STEP, state.wall_ms());
        let step = respond::read_table(&state, consistency, read).await?;
        let Some(last) = step.last() else {
            break;
        };
        (after, consistency) = (Some(last.id), Stale);
        let found = step.into_iter().filter(|view| matches(view, &query.search));
        state.time_budget.run(None, || licences.extend(found)).await;
    }
    let failing = state.tokens.failing_rules();
    let (mut page, mut key_count) = (Vec::new(), 0);
    let mut rest = licences.iter();
    while page.len() < limit
        && key_count < PAGE_KEYS
        && let Some(view) = rest.next()
    {
        page.push(if query.has_keys {
            key_count += view.api_keys;
            let convert = || {
                let found = state.find_local(|table| with_keys(&state, table, view.id, &failing));
                found.map(|(view, keys)| licence_info(&view, Some(&keys)))
            };
            let info = state.time_budget.run(None, convert).await;
            info.ok_or(Refusal::LicenceNotFound)?
        } else {
            licence_info(view, None)
        });
    }
    Ok(json(&LicencesPage {
        cursor: rest.next().and(page.last()).map(|last| last.id.clone()),
        licences: page,
    }))
}

fn matches(view: &LicenceView, search: &Search) -> bool {
    let is_used_up = view.limit.is_some_and(|limit| view.usage.used >= limit);
    let status = match view.status {
        LicenceStatus::Active if is_used_up => "active, quota used up",
        LicenceStatus::Active => "active",
        LicenceStatus::Expired => "expired",
        LicenceStatus::Revoked => "revoked",
    };
    let id = licence_id(view.id);
    search.matches([&id, view.name.as_str(), view.tenant.as_str(), status])
}

/// Read a licence and its API keys
///
/// Returns the ids of the API keys, never their secrets.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/licences/{id}", operation_id = "getLicence", params(param::LicenceId),
    responses((status = 200, description = "The licence",
        body = ref("#/components/schemas/Licence"))),
    extensions(("x-errors" = json!("LicenceNotFound"))),
))]
pub(crate) async fn show<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    LicencePath(id): LicencePath,
) -> Result<Response<Body>, Problem> {
    let (view, keys) = find(&state, id).await?;
    Ok(json(&licence_info(&view, Some(&keys))))
}

/// Read the usage of a licence
///
/// The count is exact: no acquire attempt is lost or counted twice.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/licences/{id}/usage", operation_id = "getLicenceUsage",
    params(param::LicenceId),
    responses((status = 200, description = "The usage", body = ref("#/components/schemas/Usage"))),
    extensions(("x-errors" = json!("LicenceNotFound"))),
))]
pub(crate) async fn usage<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    LicencePath(id): LicencePath,
) -> Result<Response<Body>, Problem> {
    let (view, _) = find(&state, id).await?;
    Ok(json(&usage_info(&view)))
}

pub(super) async fn find<B: Backend>(
    state: &AppState<B>,
    id: LicenceId,
) -> Result<(LicenceView, LicenceKeys), Problem> {
    let failing = state.tokens.failing_rules();
    let read = |table: &LockTable| with_keys(state, table, id, &failing);
    let found = respond::read_table(state, Linearizable, read).await?;
    Ok(found.ok_or(Refusal::LicenceNotFound)?)
}

fn with_keys<B: Backend>(
    state: &AppState<B>,
    table: &LockTable,
    id: LicenceId,
    failing: &[Arc<TrustRule>],
) -> Option<(LicenceView, LicenceKeys)> {
    let keys = LicenceKeys {
        keys: table.api_keys_of(id),
        rules: Arc::clone(table.trust_rules()),
        failing: failing.to_vec(),
    };
    Some((table.licence(id, state.wall_ms())?, keys))
}

/// Update a licence
///
/// Changes only the fields in the body. The keys, the tenant and the usage are unchanged. A new
/// limit applies to the current period. A later expiry date reactivates an expired licence, but not
/// the acquires that failed when it expired. A revoked licence cannot be updated.
#[cfg_attr(test, utoipa::path(
    patch, path = "/admin/licences/{id}", operation_id = "updateLicence", params(param::LicenceId),
    request_body(content = ref("#/components/schemas/UpdateLicenceRequest")),
    responses((status = 204, description = "The licence is updated")),
    extensions(("x-errors" = json!("LicenceNotFound LicenceInactive LimitReached
        OutcomeUnknown"))),
))]
pub(crate) async fn update<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    LicencePath(licence): LicencePath,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: UpdateLicenceRequest = decode::body(&bytes)?;
    let update = licence_update(&request, licence, state.wall_ms());
    let action =
        Action::UpdateLicence(update.map_err(|problem| problem.soften(request.soft_fail))?);
    let before = find(&state, licence)
        .await
        .ok()
        .map(|(view, _)| before(&view));
    let record = Record::new(sender, Actor::AdminToken(operator.0), &action);
    let record = record.with_any("before", before);
    let updated = record.decide(&state, action, respond::done).await;
    updated.map_err(|problem| {
        // The default message is meant for clients, not for the operator.
        let problem = if problem.code() == Code::LicenceInactive {
            problem.explain("the licence was revoked, which is permanent: create another")
        } else {
            problem
        };
        problem.soften(request.soft_fail)
    })
}

/// Formats the updatable fields of a licence for the audit log.
fn before(view: &LicenceView) -> String {
    let limit = view
        .limit
        .map_or("none".to_owned(), |limit| limit.to_string());
    let expires = view.expires_ms.and_then(dates::format);
    let expires = expires.as_deref().unwrap_or("none");
    format!(
        "quota={limit},expires={expires},name={}",
        quoted(&view.name)
    )
}

/// Revoke a licence
///
/// Revocation is permanent. Every node rejects the licence's API keys immediately, and their
/// waiting acquires fail. The usage history is kept. The freezes of its tenant stay in effect.
#[cfg_attr(test, utoipa::path(
    delete, path = "/admin/licences/{id}", operation_id = "revokeLicence", params(param::LicenceId),
    responses((status = 204, description = "The licence is revoked"),
        (status = 200, description = "The licence is revoked, and its long locks stay held",
        body = ref("#/components/schemas/DeletedApiKey"))),
    extensions(("x-errors" = json!("LicenceNotFound OutcomeUnknown"))),
))]
pub(crate) async fn revoke<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    LicencePath(id): LicencePath,
) -> Result<Response<Body>, Problem> {
    let revoked = change(&state, (operator, sender), Action::RevokeLicence(id)).await?;
    Ok(long_locks::report(&state, id, None, revoked).await)
}

/// Delete an API key of a licence
///
/// Deletes the key by its id, so the operator does not need the secret. Every node rejects the key
/// immediately, and its waiting acquires fail. A deleted key of a built-in licence stays deleted
/// even if it is still in a node's configuration.
#[cfg_attr(test, utoipa::path(
    delete, path = "/admin/licences/{id}/keys/{key}", operation_id = "deleteLicenceApiKey",
    params(param::LicenceId, param::ApiKeyId),
    responses((status = 204, description = "The API key is deleted"),
        (status = 200, description = "The API key is deleted, and its long locks stay held",
        body = ref("#/components/schemas/DeletedApiKey"))),
    extensions(("x-errors" = json!("LicenceNotFound ApiKeyNotFound OutcomeUnknown"))),
))]
pub(crate) async fn delete_key<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    LicencePath(licence): LicencePath,
    ApiKeyPath(key): ApiKeyPath,
) -> Result<Response<Body>, Problem> {
    let action = Action::DeleteApiKeyById { licence, key };
    let deleted = change(&state, (operator, sender), action).await?;
    Ok(long_locks::report(&state, licence, Some(key), deleted).await)
}
