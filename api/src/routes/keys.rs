//! `GET`, `POST` and `DELETE /api-key`: a team lists, creates and deletes its own API keys with its
//! licence key. `/admin/licences/{id}/keys` and `/admin/keys/find`: the operator creates one, or
//! identifies one, with the admin token.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::{Action, KeyHash, LicenceId};
use evermind_lock::outcome::{Outcome, Refusal};
use evermind_lock::table::LockTable;
use evermind_protocol::{
    ApiKeyRequest, Code, DeleteApiKeyRequest, FindApiKeyRequest, FoundApiKey, IssueApiKeyRequest,
    NewApiKey,
};
use evermind_raft::api::Consistency::Linearizable;
use http::{HeaderMap, Request, Response};

use super::audit::{Record, Sender};
use super::{licences, long_locks};
use crate::backend::Backend;
use crate::contract::accounts::{check_secret, issued_terms, key_terms, licence_info};
use crate::contract::decode;
use crate::contract::encode::json;
use crate::contract::ids::{key_id, licence_id, parse_key_id};
use crate::contract::problem::Problem;
use crate::contract::secrets::{Secret, SecretKind, hash};
use crate::request::auth::Actor;
use crate::request::connection::ClientConnection;
use crate::request::extract::{LicencePath, Operator};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;
use crate::request::{auth, body, respond, tenant};

/// Create an API key
///
/// Requires the licence key in the body. Optional fields restrict the key's permissions, key prefix
/// and lifetime. Each request creates a new key, which is shown only in this response.
#[cfg_attr(test, utoipa::path(
    post, path = "/api-key", operation_id = "createApiKey", tag = "keys",
    request_body(content = ref("#/components/schemas/ApiKeyRequest")),
    responses((status = 200, description = "The new API key",
        body = ref("#/components/schemas/ApiKeyResponse"))),
    extensions(("x-errors" = json!("LicenceUnknown LicenceInactive RateLimited NoLeader Stopping
        LimitReached Internal OutcomeUnknown"))),
))]
pub(crate) async fn create<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    sender: Sender,
    headers: HeaderMap,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: ApiKeyRequest = decode::body_with_secrets(&bytes)?;
    let created = async {
        let terms = key_terms(&request, state.wall_ms())?;
        let (id, licence) =
            find_licence(&state, &connection, &headers, &request.licence_key).await?;
        let secret = Secret::new(SecretKind::ApiKey)?;
        let hash = secret.hash();
        let terms = (!terms.is_unlimited()).then_some(terms);
        let action = Action::CreateApiKey {
            licence,
            hash,
            terms,
        };
        let record = Record::new(sender, Actor::Licence(id), &action);
        record.decide(&state, action, show_secret(secret)).await
    };
    created
        .await
        .map_err(|problem: Problem| problem.soften(request.soft_fail))
}

/// Create an API key of a licence
///
/// Needs no licence key, so it also works for a built-in licence. Each request creates a new key,
/// which is shown only in this response.
#[cfg_attr(test, utoipa::path(
    post, path = "/admin/licences/{id}/keys", operation_id = "createLicenceApiKey",
    params(param::LicenceId),
    request_body(content = ref("#/components/schemas/IssueApiKeyRequest")),
    responses((status = 200, description = "The new API key",
        body = ref("#/components/schemas/ApiKeyResponse"))),
    extensions(("x-errors" = json!("LicenceNotFound LicenceInactive LimitReached ClusterConflict
        Internal OutcomeUnknown"))),
))]
pub(crate) async fn issue<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    LicencePath(licence): LicencePath,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: IssueApiKeyRequest = decode::body(&bytes)?;
    let created = async {
        let terms = issued_terms(&request, state.wall_ms())?;
        let secret = Secret::new(SecretKind::ApiKey)?;
        let action = Action::IssueApiKey {
            licence,
            hash: secret.hash(),
            terms,
        };
        let record = Record::new(sender, Actor::AdminToken(operator.0), &action);
        let record = record.with("licence", &licence_id(licence));
        record.decide(&state, action, show_secret(secret)).await
    };
    created
        .await
        .map_err(|problem: Problem| problem.soften(request.soft_fail))
}

/// Identify an API key
///
/// Returns the ids that the deletion of a leaked key needs. The secret is in the body, because a
/// proxy would log a URL. An expired key is found too. The request changes nothing.
#[cfg_attr(test, utoipa::path(
    post, path = "/admin/keys/find", operation_id = "findApiKey",
    request_body(content = ref("#/components/schemas/FindApiKeyRequest")),
    responses((status = 200, description = "The ids of the API key and its licence",
        body = ref("#/components/schemas/FoundApiKey"))),
    extensions(("x-errors" = json!("ApiKeyNotFound"))),
))]
pub(crate) async fn find<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let FindApiKeyRequest { api_key } = decode::body_with_secrets(&bytes)?;
    check_secret("apiKey", &api_key)?;
    let hash = hash(api_key.as_bytes());
    let found = respond::read_table(&state, Linearizable, move |table| table.api_key(&hash));
    let found = found.await?.ok_or_else(|| {
        let kind = SecretKind::ApiKey;
        let unknown = || format!("no licence has this API key{}", kind.advice(&api_key));
        let detail = kind.fault(&api_key).unwrap_or_else(unknown);
        Problem::new(Code::ApiKeyNotFound, detail)
    })?;
    Ok(json(&FoundApiKey {
        id: key_id(found.id),
        licence: licence_id(found.licence),
    }))
}

fn show_secret(secret: Secret) -> impl FnOnce(Outcome) -> Result<Response<Body>, Outcome> {
    move |outcome| match outcome {
        Outcome::ApiKeyCreated(id) => Ok(json(&NewApiKey {
            api_key: secret.text().to_owned(),
            id: key_id(id),
        })),
        other => Err(other),
    }
}

/// Show a licence and its API keys
///
/// Requires the licence key as the bearer token. The secrets of the API keys are not returned.
#[cfg_attr(test, utoipa::path(
    get, path = "/api-key", operation_id = "listApiKeys", tag = "keys",
    security(("licenceKey" = [])),
    responses((status = 200, description = "The licence",
        body = ref("#/components/schemas/Licence"))),
    extensions(("x-errors" = json!("LicenceUnknown LicenceInactive RateLimited NoLeader Stopping
        Unauthorized"))),
))]
pub(crate) async fn list<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    headers: HeaderMap,
) -> Result<Response<Body>, Problem> {
    let key = auth::bearer(&headers, "licence key")?;
    let (id, _) = find_licence(
        &state,
        &connection,
        &headers,
        std::str::from_utf8(key).unwrap_or_default(),
    )
    .await?;
    let (view, keys) = licences::find(&state, id).await?;
    Ok(json(&licence_info(&view, Some(&keys))))
}

/// Delete an API key
///
/// A licence can delete only its own API keys, by their secrets or their ids. Waiting acquires that
/// use the key fail. Its locks stay held until their leases expire, and any other API key of the
/// tenant can release them.
#[cfg_attr(test, utoipa::path(
    delete, path = "/api-key", operation_id = "deleteApiKey", tag = "keys",
    request_body(content = ref("#/components/schemas/DeleteApiKeyRequest")),
    responses((status = 204, description = "The API key is deleted"),
        (status = 200, description = "The API key is deleted, and its long locks stay held",
        body = ref("#/components/schemas/DeletedApiKey"))),
    extensions(("x-errors" = json!("LicenceUnknown LicenceInactive RateLimited NoLeader Stopping
        ApiKeyNotFound OutcomeUnknown"))),
))]
pub(crate) async fn delete<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    sender: Sender,
    headers: HeaderMap,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: DeleteApiKeyRequest = decode::body_with_secrets(&bytes)?;
    let deleted = async {
        check_secret("apiKey", &request.api_key)?;
        check_secret("licenceKey", &request.licence_key)?;
        if let Some(fault) = SecretKind::ApiKey.fault(&request.api_key) {
            return Err(Problem::new(Code::ApiKeyNotFound, fault));
        }
        let (id, licence) =
            find_licence(&state, &connection, &headers, &request.licence_key).await?;
        let (action, key, found) = if let Some(key) = parse_key_id(&request.api_key) {
            (
                Action::DeleteApiKeyById { licence: id, key },
                Some(key),
                None,
            )
        } else {
            let hash = hash(request.api_key.as_bytes());
            // After the deletion, the key's id can no longer be looked up.
            let found = auth::find_key(&state, &state.unknown_api_keys, hash, LockTable::api_key);
            let found = respond::read(state.limits.answer_margin, found).await?;
            let key = found.map(|found| found.id);
            (Action::DeleteApiKey { licence, hash }, key, key)
        };
        let record = Record::new(sender, Actor::Licence(id), &action);
        // The record already has an id that is part of the action.
        let record = record.with_any("api_key", found.map(key_id));
        let deleted = record.decide(&state, action, respond::done).await?;
        Ok(match key {
            Some(key) => long_locks::report(&state, id, Some(key), deleted).await,
            None => deleted,
        })
    };
    deleted
        .await
        .map_err(|problem| problem.soften(request.soft_fail))
}

/// Looks up the active licence for the licence key `key`, and returns its id and the key's hash. An
/// unknown key is refused here, before anything is proposed to Raft. The request counts towards the
/// licence's rate limit, or towards the client address's rate limit if the key is unknown.
async fn find_licence<B: Backend>(
    state: &AppState<B>,
    connection: &ClientConnection,
    headers: &HeaderMap,
    key: &str,
) -> Result<(LicenceId, KeyHash), Problem> {
    let hash = hash(key.as_bytes());
    match state.find_local(|table| table.licence_key(&hash)) {
        Some(found) => state.audited_rate.check_keys(found.id)?,
        None => state.address_rate.check(connection.address)?,
    }
    if let Some(fault) = SecretKind::LicenceKey.fault(key) {
        return Err(Problem::new(Code::LicenceUnknown, fault));
    }
    let lookup = auth::find_key(
        state,
        &state.unknown_licence_keys,
        hash,
        LockTable::licence_key,
    );
    match respond::read(state.limits.answer_margin, lookup).await? {
        Some(found) if found.status.is_active() => {
            let licence = state.find_local(|table| table.licence(found.id, 0));
            let licence = licence.ok_or(Refusal::LicenceNotFound)?;
            tenant::check(headers, &licence.tenant, "licence key")?;
            Ok((found.id, hash))
        }
        Some(_) => Err(Refusal::LicenceInactive.into()),
        None => Err(Problem::new(
            Code::LicenceUnknown,
            format!(
                "the licence key is unknown{}",
                SecretKind::LicenceKey.advice(key)
            ),
        )),
    }
}
