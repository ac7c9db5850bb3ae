//! `/console/session` and `/console/ticket`: logs a browser in to the console, and out.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::{Action, LicenceId};
use evermind_lock::outcome::Outcome;
use evermind_protocol::{Code, ConsoleTicket};
use evermind_raft::api::NodeError;
use http::header::{AUTHORIZATION, ORIGIN, SET_COOKIE};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::admission::Purpose;
use crate::backend::{Backend, Condition};
use crate::console::{Browser, FROM_CONSOLE, TICKET_LIFETIME_MS};
use crate::contract::accounts::permission_words;
use crate::contract::decode::{self, Source};
use crate::contract::encode::json;
use crate::contract::problem::Problem;
use crate::contract::secrets::hash;
use crate::request::auth::{
    authenticate_key, authenticate_operator, bearer, is_token, permissions_of,
};
use crate::request::connection::ClientConnection;
use crate::request::state::AppState;
use crate::request::{body, respond};

const NEITHER: &str = "this is neither an API key nor an admin token of this cluster";

/// The time for which a browser waits until its logout is replicated.
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two attempts to replicate a logout in the background.
const LOGOUT_RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Visitor {
    /// The name of the admin token, if the user logged in with one.
    #[serde(skip_serializing_if = "Option::is_none")]
    operator: Option<Arc<str>>,
    /// The tenant (lock namespace) of the API key, if the user logged in with one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "identity")]
    tenant: Option<String>,
    /// The prefix of the API key, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    /// The permissions of the API key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    permissions: Vec<&'static str>,
}

async fn visitor<B: Backend>(
    state: &AppState<B>,
    headers: &HeaderMap,
    connection: &ClientConnection,
) -> Result<Visitor, Problem> {
    let secret = bearer(headers, "key or token")?;
    let tokens = state.policy.admin_tokens();
    let tokens = tokens.as_ref();
    if tokens.is_some_and(|tokens| tokens.name_of(secret).is_some()) {
        let name = authenticate_operator(state, headers, connection)?;
        return Ok(Visitor {
            operator: Some(name),
            ..Visitor::default()
        });
    }
    // A JSON Web Token may not fit in a cookie, and nothing would refresh it.
    if is_token(state, secret, &hash(secret)) {
        state.address_rate.check(connection.address)?;
        let detail = "the console takes an API key or an admin token, not a JSON Web Token";
        return Err(Problem::new(Code::Unauthorized, detail));
    }
    // The console learns its tenant from this response, so it cannot name one yet.
    let authentication = authenticate_key(state, secret, connection, Purpose::Read).await;
    if let Err(problem) = &authentication
        && problem.code() == Code::Unauthorized
    {
        // The secret may be a guess at an admin token, so apply the per-address rate limit.
        state.address_rate.check(connection.address)?;
        // The error for a generated key is more exact: mistyped, expired, or a licence key.
        if !secret.starts_with(b"evk_") && !secret.starts_with(b"evl_") {
            let detail = match tokens {
                Some(_) => NEITHER,
                None => "this is not an API key, and this node was started without an admin token",
            };
            return Err(Problem::new(Code::Unauthorized, detail));
        }
    }
    let key = authentication?.into_result()?.caller;
    let terms = key.terms.as_ref();
    let prefix = terms.and_then(|terms| terms.prefix.as_ref());
    let permissions = permissions_of(state, &key);
    Ok(Visitor {
        operator: None,
        tenant: Some(key.tenant.to_string()),
        prefix: prefix.map(|prefix| prefix.as_str().to_owned()),
        permissions: permission_words(permissions).collect(),
    })
}

/// Returns the logged-in user.
pub(crate) async fn show<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    headers: HeaderMap,
) -> Result<Response<Body>, Problem> {
    Ok(json(&visitor(&state, &headers, &connection).await?))
}

/// Returns a ticket with which a browser logs in as the caller.
pub(crate) async fn ticket<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    browser: Option<Extension<Browser>>,
    headers: HeaderMap,
) -> Result<Response<Body>, Problem> {
    // If a login could create a ticket, it could exchange the ticket for a new login, and so
    // outlast its own expiry and logout.
    if browser.is_some() {
        let detail = "a console login cannot create a ticket: send an API key or an admin token";
        return Err(Problem::new(Code::Forbidden, detail));
    }
    let visitor = visitor(&state, &headers, &connection).await?;
    let who = (&headers[AUTHORIZATION], visitor.tenant.as_deref());
    Ok(json(&ConsoleTicket {
        ticket: state.browsers.ticket(who)?,
        expires_in_ms: TICKET_LIFETIME_MS,
    }))
}

/// Returns the unchecked `Authorization` header for the secret or the ticket in a login's body.
async fn credential<B: Backend>(state: &AppState<B>, body: &[u8]) -> Result<HeaderValue, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Login {
        secret: Option<String>,
        ticket: Option<String>,
    }
    let login: Login = decode::object(body, Source::SecretBody)?;
    if let Some(ticket) = login.ticket {
        let (used, authorization) = state.browsers.redeem(&ticket)?;
        if !replicate_logout(state, used).await {
            replicate_logout_later(state, used);
        }
        return Ok(authorization);
    }
    let secret = login.secret.ok_or_else(|| {
        Problem::invalid("secret is required: a string, an API key or an admin token")
    })?;
    let authorization = HeaderValue::from_str(&format!("Bearer {}", secret.trim()));
    let mut authorization = authorization.map_err(|_| Problem::new(Code::Unauthorized, NEITHER))?;
    authorization.set_sensitive(true);
    Ok(authorization)
}

/// Logs a browser in, with an API key, an admin token or a ticket.
pub(crate) async fn log_in<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let mut headers = request.headers().clone();
    if !headers.contains_key(&FROM_CONSOLE) {
        // Prevents login CSRF.
        let detail = "the header X-Evermind-Console is required";
        return Err(Problem::invalid(detail));
    }
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let authorization = credential(&state, &bytes).await?;
    headers.insert(AUTHORIZATION, authorization.clone());
    let visitor = visitor(&state, &headers, &connection).await?;
    let origin = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok());
    // The origin reveals a proxy that terminates TLS.
    let is_secure =
        connection.is_tls || origin.is_some_and(|origin| origin.starts_with("https://"));
    let who = (&authorization, visitor.tenant.as_deref());
    // The new cookie replaces an earlier one.
    end_login(&state, &headers).await;
    let cookie = state.browsers.log_in(who, is_secure)?;
    Ok(with_cookie(json(&visitor), &cookie))
}

/// Logs a browser out, also without a majority: a cookie that stayed would let the next user of the
/// browser in. Responds with 202 if the other nodes do not know of the logout yet.
pub(crate) async fn log_out<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    headers: HeaderMap,
) -> Response<Body> {
    let mut response = respond::no_content();
    if !end_login(&state, &headers).await {
        *response.status_mut() = StatusCode::ACCEPTED;
    }
    with_cookie(response, &state.browsers.delete_cookie(&headers))
}

/// Makes the nodes refuse the request's cookie, if it has a valid one. Returns `false` if only this
/// node refuses it so far.
async fn end_login<B: Backend>(state: &AppState<B>, headers: &HeaderMap) -> bool {
    let Some(browser) = state.browsers.login_of(headers) else {
        return true;
    };
    let is_replicated = replicate_logout(state, browser).await;
    if !is_replicated && state.browsers.log_out_locally(browser) {
        replicate_logout_later(state, browser);
    }
    is_replicated
}

/// Returns `true` if the logout is committed. Does not wait for a leader, because an operator logs
/// in to find out why there is none.
async fn replicate_logout<B: Backend>(state: &AppState<B>, browser: Browser) -> bool {
    let proposing = timeout(LOGOUT_TIMEOUT, propose_logout(&state.backend, browser));
    state.backend.is(Condition::Ready) && matches!(proposing.await, Ok(Ok(true)))
}

/// Repeats a logout in the background, until it is decided or the node stops.
fn replicate_logout_later<B: Backend>(state: &AppState<B>, browser: Browser) {
    let Ok(permit) = Arc::clone(&state.pending_logouts).try_acquire_owned() else {
        tracing::warn!("too many logouts wait for a leader; this one applies only to this node");
        return;
    };
    let backend = state.backend.clone();
    tokio::spawn(async move {
        while let Err(error) = propose_logout(&backend, browser).await
            && error != NodeError::Stopping
        {
            sleep(LOGOUT_RETRY_PAUSE).await;
        }
        drop(permit);
    });
}

/// Returns `false` if the lock table refuses the logout.
async fn propose_logout(backend: &impl Backend, browser: Browser) -> Result<bool, NodeError> {
    // Each group counts as a licence, so that a flood of logouts delays only that group.
    let licence = LicenceId(u64::from_le_bytes(browser.group.0));
    let action = Action::LogOut(browser.group, browser.login);
    let decision = backend.decide_for(licence, action).await?;
    Ok(decision.outcome == Outcome::Done)
}

fn with_cookie(mut response: Response<Body>, cookie: &str) -> Response<Body> {
    if let Ok(cookie) = HeaderValue::from_str(cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}
