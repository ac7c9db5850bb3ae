//! Checks API keys, the JSON Web Tokens that act as them, and the admin token.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use evermind_admission::{FairShare, FairShareKey, Permit, Usage};
use evermind_lock::command::{KeyHash, KeyId, LicenceId};
use evermind_lock::key_terms::{Permission, Permissions};
use evermind_lock::licence::FoundKey;
use evermind_lock::names::{Key, Owner};
use evermind_lock::outcome::{Missing, Refusal};
use evermind_lock::table::LockTable;
use evermind_protocol::Code;
use evermind_raft::api::{Consistency, NodeError};
use http::HeaderMap;
use http::header::AUTHORIZATION;

use super::connection::ClientConnection;
use super::state::AppState;
use super::tenant;
use super::timeout::poll_or_timeout;
use crate::admission::Purpose;
use crate::admission::rate_limit::AddressRate;
use crate::admission::unknown_keys::UnknownKeys;
use crate::backend::Backend;
use crate::contract::accounts::key_permissions;
use crate::contract::admin_tokens::AdminTokens;
use crate::contract::ids::{key_id, licence_id};
use crate::contract::problem::Problem;
use crate::contract::refusals::rule_changed;
use crate::contract::secrets::{SecretKind, hash, is_secret};
use crate::tokens::jwt::is_jwt;
use crate::tokens::{Token, lookup_failed};

/// An authenticated request. Counts towards its licence's concurrency limit until it is dropped.
pub(crate) struct Authenticated {
    pub(crate) caller: FoundKey,
    /// The JSON Web Token that acts as the API key, if the request has one.
    pub(crate) token: Option<Arc<Token>>,
    _permit: Permit,
}

impl Authenticated {
    /// Returns the owner label for a request that names none: the subject of its token.
    pub(crate) fn default_owner(&self) -> Option<Owner> {
        Some(self.token.as_ref()?.owner.clone())
    }
}

/// The result of checking a request's API key, before the body is read.
pub(crate) enum Authentication {
    Succeeded(Authenticated),
    /// The API key cannot be checked now, may not use locks, or its licence is inactive. The error is
    /// reported only after the body is read, because its `softFail` field can change the HTTP status.
    Deferred(Problem),
}

impl Authentication {
    /// Returns the request's API key, or the deferred error.
    pub(crate) fn key(&self) -> Result<&FoundKey, Problem> {
        match self {
            Authentication::Succeeded(auth) => Ok(&auth.caller),
            Authentication::Deferred(problem) => Err(problem.clone()),
        }
    }

    pub(crate) fn default_owner(&self) -> Option<Owner> {
        match self {
            Authentication::Succeeded(auth) => auth.default_owner(),
            Authentication::Deferred(_) => None,
        }
    }

    pub(crate) fn has_token(&self) -> bool {
        matches!(self, Authentication::Succeeded(auth) if auth.token.is_some())
    }

    pub(crate) fn into_result(self) -> Result<Authenticated, Problem> {
        match self {
            Authentication::Succeeded(auth) => Ok(auth),
            Authentication::Deferred(problem) => Err(problem),
        }
    }
}

/// The credentials that authorised a change.
#[derive(Clone)]
pub(crate) enum Actor {
    /// An operator, identified by the name of the admin token.
    AdminToken(Arc<str>),
    Licence(LicenceId),
    /// An API key, and the JSON Web Token that acts as it, if any.
    ApiKey(KeyId, Option<Arc<Token>>),
}

impl Actor {
    pub(crate) fn name(&self) -> String {
        match self {
            Self::AdminToken(name) => name.to_string(),
            Self::Licence(licence) => licence_id(*licence),
            Self::ApiKey(key, _) => key_id(*key),
        }
    }
}

/// Authenticates a request by its API key, applies the limits of the key's licence, and checks the
/// tenant that the request names.
pub(crate) async fn authenticate<B: Backend>(
    state: &AppState<B>,
    headers: &HeaderMap,
    connection: &ClientConnection,
    purpose: Purpose,
) -> Result<Authentication, Problem> {
    let key = bearer(headers, "API key")?;
    let authentication = authenticate_key(state, key, connection, purpose).await?;
    if let Authentication::Succeeded(auth) = &authentication {
        tenant::check(headers, &auth.caller.tenant, "API key")?;
    }
    Ok(authentication)
}

/// Works like [`authenticate`], for a key from any protocol. Checks no tenant.
#[inline]
pub(crate) async fn authenticate_key<B: Backend>(
    state: &AppState<B>,
    key: &[u8],
    connection: &ClientConnection,
    purpose: Purpose,
) -> Result<Authentication, Problem> {
    // 1. Find the key. Nearly every key that clients use is in the local table.
    let hash = hash(key);
    let found = if let Some(caller) = state.find_local(|table| table.api_key(&hash)) {
        Some(Ok((caller, None)))
    } else {
        // Boxed, so that the future of every request stays small.
        let lookup = Box::pin(identify(state, key, hash, connection.address));
        poll_or_timeout(state.limits.answer_margin, lookup).await
    };
    let (caller, token) = match found.unwrap_or_else(|| Err(lookup_failed(NodeError::Unknown))) {
        Ok(found) => found,
        Err(problem) if problem.refuses_key() => return Err(problem),
        Err(problem) => return Ok(Authentication::Deferred(problem)),
    };
    // After a key rotation, old clients may keep sending the expired key. It is refused before the
    // rate limit, so that they do not use up the rate of the clients with the new key.
    let now_ms = state.wall_ms();
    if caller
        .terms
        .as_ref()
        .is_some_and(|terms| terms.has_expired(now_ms))
    {
        return Err(Refusal::KeyExpired.into());
    }
    // 2. Apply the limits of the licence, before the body is read: a request that never sends its
    //    body counts too.
    let note = |problem: &Problem| state.refusal_log.note(caller.licence, problem);
    let is_for_locks = matches!(purpose, Purpose::Acquire | Purpose::Keep | Purpose::Batch);
    // A read-only key, such as a dashboard's, must not displace the holders of its licence. So it
    // has its own rate limit, and its lock requests are refused before they take a permit.
    let forbidden = check_acquire(&caller).err().filter(|_| is_for_locks);
    let rated_as = if may_acquire(&caller) || purpose == Purpose::Pipeline {
        purpose
    } else {
        Purpose::OfReader
    };
    state
        .policy
        .check_rate(caller.licence, rated_as)
        .inspect_err(note)?;
    if !caller.status.is_active() {
        return Ok(Authentication::Deferred(Refusal::LicenceInactive.into()));
    }
    if let Some(refusal) = forbidden {
        return Ok(Authentication::Deferred(refusal.into()));
    }
    let permit = try_acquire_permit(&state.requests, &caller, purpose).inspect_err(note)?;
    connection.accept_key()?;
    if may_acquire(&caller) {
        connection.count_for(caller.licence, is_for_locks);
    }
    if purpose == Purpose::Acquire {
        connection.check_room().inspect_err(note)?;
    }
    Ok(Authentication::Succeeded(Authenticated {
        caller,
        token,
        _permit: permit,
    }))
}

/// Returns the API key that `secret` is, or acts as.
async fn identify<B: Backend>(
    state: &AppState<B>,
    secret: &[u8],
    hash: KeyHash,
    from: IpAddr,
) -> Result<(FoundKey, Option<Arc<Token>>), Problem> {
    if is_token(state, secret, &hash) {
        let tokens = &state.tokens;
        let token = if let Some(token) = tokens.remembered(&state.backend, &hash) {
            token
        } else {
            // Boxed, so that a remembered token allocates only a small future.
            Box::pin(tokens.verify(&state.backend, &state.fair_queue, from, secret, hash)).await?
        };
        if !evermind_lock::mutant!(ExpiredTokenCached) {
            check_token(state, Some(&token))?;
        }
        let caller = state.find_local(|table| table.api_key_by_id(token.key));
        return Ok((caller.ok_or_else(rule_changed)?, Some(token)));
    }
    let text = std::str::from_utf8(secret).unwrap_or_default();
    if let Some(fault) = SecretKind::ApiKey.fault(text) {
        return Err(unauthorized(fault));
    }
    let found = find_key(state, &state.unknown_api_keys, hash, LockTable::api_key).await;
    let caller = found.map_err(lookup_failed)?.ok_or_else(|| {
        let advice = SecretKind::ApiKey.advice(text);
        unauthorized(format!("the API key is unknown or was deleted{advice}"))
    })?;
    Ok((caller, None))
}

/// Returns `true` if `secret` is a JSON Web Token, and not a chosen API key that looks like one.
pub(crate) fn is_token<B: Backend>(state: &AppState<B>, secret: &[u8], hash: &KeyHash) -> bool {
    let is_key = || state.find_local(|table| table.api_key(hash)).is_some();
    is_jwt(secret) && !(is_secret(secret) && is_key())
}

/// Fails if there is a token, and it has expired.
pub(crate) fn check_token<B: Backend>(
    state: &AppState<B>,
    token: Option<&Token>,
) -> Result<(), Problem> {
    token.map_or(Ok(()), |token| token.lifetime.check(state.wall_ms()))
}

/// Takes a permit for a request, or fails with 429 if its licence is at the concurrency limit.
fn try_acquire_permit(
    requests: &FairShare,
    caller: &FoundKey,
    purpose: Purpose,
) -> Result<Permit, Problem> {
    let key = if may_acquire(caller) {
        FairShareKey::Licence(caller.licence)
    } else {
        FairShareKey::Readers(caller.licence)
    };
    let permit = match purpose {
        Purpose::Acquire => requests.take_long_lived(key.clone()),
        _ => requests.take(key.clone()),
    };
    permit.map_err(|refusal| {
        let Usage { units, long_lived } = requests.usage(key);
        let message = refusal.message();
        let detail = format!("{message} ({units} requests, including {long_lived} acquires)");
        Problem::new(Problem::from(refusal).code(), detail).retry_after(Duration::from_secs(1))
    })
}

/// Looks up an API key or a licence key, so that an unknown key is rejected before anything is
/// proposed to Raft. The state machine checks the key again when it applies a command. Returns
/// `Ok(None)` if the key is unknown, as confirmed by a linearizable read at most 1 s ago.
pub(crate) async fn find_key<B: Backend, T>(
    state: &AppState<B>,
    unknown: &UnknownKeys,
    hash: KeyHash,
    find: impl Fn(&LockTable, &KeyHash) -> Option<T> + Send + Sync,
) -> Result<Option<T>, NodeError> {
    let find = |table: &LockTable| find(table, &hash);
    // 1. Nearly every key that clients use is in the local table.
    if let Some(found) = state.find_local(find) {
        return Ok(Some(found));
    }
    // 2. A client that repeats a wrong key must not cause a linearizable read each time.
    if unknown.contains(&hash) {
        return Ok(None);
    }
    // 3. The key may have just been created through another node.
    let found = state.backend.read(Consistency::Linearizable, find).await?;
    if found.is_none() {
        unknown.insert(hash);
    }
    Ok(found)
}

/// Fails if an API key has been deleted or has expired, or if its licence is no longer active.
pub(crate) fn check_key<B: Backend>(state: &AppState<B>, key: KeyId) -> Result<(), Problem> {
    let checked = state.find_local(|table| Some(table.check_key(key)));
    Ok(checked.unwrap_or(Err(Refusal::Unauthorized))?)
}

/// Fails if the admin token with this hash has been removed by a reload.
pub(crate) fn check_operator<B>(state: &AppState<B>, token: &KeyHash) -> Result<(), Problem> {
    match state.policy.admin_tokens() {
        Some(tokens) if tokens.contains(token) => Ok(()),
        _ => Err(unauthorized("the admin token was removed")),
    }
}

/// Returns the prefix of the caller's API key; empty if it has none. A response must not contain
/// any lock key outside this prefix.
pub(crate) fn prefix_of(caller: &FoundKey) -> &str {
    let prefix = caller
        .terms
        .as_ref()
        .and_then(|terms| terms.prefix.as_ref());
    prefix.map_or("", Key::as_str)
}

/// Returns `true` if the caller's API key may hold locks.
pub(crate) fn may_acquire(caller: &FoundKey) -> bool {
    check_acquire(caller).is_ok()
}

/// Fails unless the caller's API key may hold locks.
pub(crate) fn check_acquire(caller: &FoundKey) -> Result<(), Refusal> {
    let terms = caller.terms.as_ref();
    terms.map_or(Ok(()), |terms| terms.check(Permission::Acquire, None))
}

/// Checks that the caller's API key has `permission` for the lock `key`. For a read, this is the
/// only permission check, because reads do not pass through the state machine.
pub(crate) fn check_terms(
    caller: &FoundKey,
    permission: Permission,
    key: &str,
) -> Result<(), Problem> {
    Ok(match &caller.terms {
        Some(terms) => terms.check(permission, Some(key)),
        None if permission == Permission::Force => Err(Refusal::Forbidden(Missing::Force)),
        None => Ok(()),
    }?)
}

pub(crate) fn permissions_of<B: Backend>(state: &AppState<B>, caller: &FoundKey) -> Permissions {
    let licence = state.find_local(|table| table.licence(caller.licence, 0));
    key_permissions(
        caller.terms.as_ref(),
        licence.is_some_and(|licence| licence.is_built_in),
    )
}

/// Checks the admin token of a request, and returns its name.
pub(crate) fn authenticate_operator<B>(
    state: &AppState<B>,
    headers: &HeaderMap,
    connection: &ClientConnection,
) -> Result<Arc<str>, Problem> {
    let tokens = state.policy.admin_tokens();
    let name = check_admin_token(
        tokens.as_ref(),
        &state.address_rate,
        headers,
        connection.address,
    )?;
    connection.accept_key().map(|()| name)
}

/// Returns the name of a request's admin token. A wrong token counts towards the `rate` of the
/// address `from`.
pub(crate) fn check_admin_token(
    tokens: Option<&AdminTokens>,
    rate: &AddressRate,
    headers: &HeaderMap,
    from: IpAddr,
) -> Result<Arc<str>, Problem> {
    let Some(tokens) = tokens else {
        return Err(Problem::new(
            Code::NotFound,
            "the admin routes are disabled; start this node with --admin-token-file to enable them",
        ));
    };
    let token = bearer(headers, "admin token")?;
    // The token is checked before the rate limit, so that an attacker's requests cannot lock the
    // operator out. The rate limit only bounds the load: 128 random bits cannot be guessed at any
    // rate.
    if let Some(name) = tokens.name_of(token) {
        return Ok(Arc::clone(name));
    }
    rate.check(from)?;
    Err(unauthorized("invalid admin token"))
}

/// Returns the secret in the header `Authorization`.
pub(crate) fn bearer<'a>(headers: &'a HeaderMap, what: &str) -> Result<&'a [u8], Problem> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let value = values
        .next()
        .ok_or_else(|| Problem::no_authorization(what))?;
    if values.next().is_some() {
        return Err(unauthorized("duplicate header Authorization"));
    }
    // HTTP removes the space at the end of "Bearer ".
    if value
        .as_bytes()
        .trim_ascii()
        .eq_ignore_ascii_case(b"Bearer")
    {
        return Err(unauthorized(format!(
            "the {what} is missing: nothing follows Bearer in the header Authorization; check that the variable that holds it is set"
        )));
    }
    let (scheme, secret) = value.as_bytes().split_at(value.len().min("Bearer ".len()));
    if !scheme.eq_ignore_ascii_case(b"Bearer ") {
        let placeholder = what.to_lowercase();
        return Err(unauthorized(format!(
            "the scheme must be Bearer: Authorization: Bearer <{placeholder}>"
        )));
    }
    if !is_secret(secret) && !is_jwt(secret) {
        return Err(unauthorized(format!(
            "the {what} must be 1 to 256 visible ASCII characters"
        )));
    }
    Ok(secret)
}

fn unauthorized(detail: impl Into<Cow<'static, str>>) -> Problem {
    Problem::new(Code::Unauthorized, detail)
}
