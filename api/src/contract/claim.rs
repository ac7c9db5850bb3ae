//! Validates the keys, mode, lease and options of an acquire.

use evermind_lock::claim::{Adoption, Claim, GrantSource, LockMode};
use evermind_lock::command::{Description, LockKeys, SessionId};
use evermind_lock::limits::{LEASE_MS_MAX, NO_EXPIRY};
use evermind_lock::names::Owner;
use evermind_protocol::{AcquireRequest, Mode, Text};
use serde_json::value::RawValue;

use super::accounts::optional_name;
use super::ids::parse_session;
use super::lock_keys::{key_or_keys, key_set};
use super::problem::Problem;
use super::{lease, metadata};

const LEASE_MS_DEFAULT: u64 = 10_000;

type Request<'a> = AcquireRequest<Text<'a>, &'a RawValue>;

pub(super) fn read(request: &Request<'_>) -> Result<Claim, Problem> {
    let keys = keys(request)?;
    let (lease_ms, session) = lease_or_session(request)?;
    let mode = mode(request)?;
    check_combination(request, mode, lease_ms)?;
    let read_metadata = |sent: &RawValue| metadata::read("metadata", sent.get());
    let mut claim = if request.any_of.is_some() {
        Claim::any_of(keys, lease_ms)
    } else {
        Claim::exclusive(keys, lease_ms)
    };
    claim.options.mode = mode;
    claim.options.session = session;
    claim.options.max_hold_ms = request.max_hold_ms;
    claim.options.lock_delay_ms = request.lock_delay_ms.unwrap_or(0);
    if request.adopt {
        let fencing_token = request.fencing_token;
        claim
            .options
            .set_source(GrantSource::Adoption(Adoption { fencing_token }));
    }
    claim.description = Description {
        owner: optional_name("owner", request.owner.as_deref(), Owner::new)?,
        metadata: request.metadata.map(read_metadata).transpose()?,
    };
    Ok(claim)
}

fn keys(request: &Request<'_>) -> Result<LockKeys, Problem> {
    let Some(members) = &request.any_of else {
        return key_or_keys(request.key.as_deref(), request.keys.as_deref());
    };
    if request.key.is_some() || request.keys.is_some() {
        return Err(Problem::invalid(
            "`anyOf` cannot be combined with `key` or `keys`: send one of them",
        ));
    }
    key_set("anyOf", members).map(LockKeys::MultiKey)
}

/// Returns the lease in ms, which is the default with a session, and the session.
fn lease_or_session(request: &Request<'_>) -> Result<(u64, Option<SessionId>), Problem> {
    let lease_ms = lease::read(request.lease_ms, request.no_expiry)?;
    match (lease_ms, &request.session) {
        (Some(lease_ms), None) => Ok((lease_ms, None)),
        (None, None) => {
            let max_hold_ms = request.max_hold_ms.unwrap_or(u64::MAX);
            Ok((LEASE_MS_DEFAULT.min(max_hold_ms), None))
        }
        (None, Some(session)) => parse_session(session)
            .map(|id| (LEASE_MS_DEFAULT, Some(id)))
            .ok_or_else(|| Problem::invalid("session must be a session id (evs_…)")),
        (Some(_), Some(_)) => Err(Problem::invalid(
            "`lease` and `session` cannot be combined, nor can `noExpiry` and `session`: a lock with a session is held until the session expires",
        )),
    }
}

/// Returns the lock mode that `mode`, `limit` and `permits` describe.
fn mode(request: &Request<'_>) -> Result<LockMode, Problem> {
    let permits = request.permits.unwrap_or(1);
    match (&request.mode, request.limit) {
        (Some(Mode::Other(_)), _) => Err(Problem::invalid("mode must be exclusive or shared")),
        (Some(Mode::Shared), _) => Ok(LockMode::Shared),
        (_, None) => Ok(LockMode::Exclusive),
        (_, Some(limit)) => Ok(LockMode::Permits { permits, limit }),
    }
}

/// Rejects conflicting options, such as `permits` without `limit`.
fn check_combination(request: &Request<'_>, mode: LockMode, lease_ms: u64) -> Result<(), Problem> {
    let is_exclusive = mode == LockMode::Exclusive;
    let has_delay = request.lock_delay_ms.is_some_and(|ms| ms > 0);
    let has_session = request.session.is_some();
    let why = if request.any_of.is_some() && (!is_exclusive || request.permits.is_some()) {
        "`anyOf` supports only exclusive locks: omit `mode`, `limit` and `permits`"
    } else if request.keys.is_some() && (!is_exclusive || has_delay) {
        "`keys` supports only exclusive locks without a lock delay: omit `mode`, `limit` and `lockDelay`"
    } else if mode == LockMode::Shared && request.limit.is_some() {
        "`mode: shared` cannot be combined with `limit`, which makes the key a semaphore"
    } else if request.permits.is_some() && request.limit.is_none() {
        "`permits` requires `limit`, the semaphore's total number of permits"
    } else if request.permits > request.limit {
        "`permits` must be at most `limit`"
    } else if request.adopt && request.uuid.is_none() {
        "`adopt` requires `uuid`, the uuid that holds the lock"
    } else if request.fencing_token.is_some() && !request.adopt {
        "`fencingToken` requires `adopt`: a new grant always gets a new token"
    } else if has_delay && !is_exclusive {
        "lockDelay applies only to exclusive locks"
    } else if lease_ms > LEASE_MS_MAX && !is_exclusive {
        "`noExpiry` and a `lease` above 24 h support only exclusive locks: omit `mode` and `limit`"
    } else if lease_ms == NO_EXPIRY && request.max_hold_ms.is_some() {
        "`noExpiry` and `maxHold` cannot be combined: send `lease` instead"
    } else if !has_session && request.max_hold_ms.is_some_and(|ms| ms < lease_ms) {
        return Err(Problem::invalid(format!(
            "maxHold must be at least the lease, which is {lease_ms} ms"
        )));
    } else {
        return Ok(());
    };
    Err(Problem::invalid(why))
}
