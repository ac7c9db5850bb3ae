//! The validated bodies of acquire, extend and release requests.
//!
//! A fingerprint hashes the request's action in its stored layout, which has one encoding for each
//! meaning, never changes, and includes every option.

#[cfg(test)]
mod tests;

use evermind_lock::claim::{Adoption, Claim, GrantSource, LockMode};
use evermind_lock::command::{
    Acquire, Action, Description, Extend, Idempotency, JobOutcome, KeyId, KeySet, LeaseChange,
    LockKeys, Release, SessionId, StageName, StageRequest,
};
use evermind_lock::limits::{
    LEASE_MS_MAX, LONG_LEASE_MS_MAX, NO_EXPIRY, SEVERAL_WINDOW_MS_MAX, WINDOW_MS_MAX,
};
use evermind_lock::names::{Holder, Key, NameError, Owner};
use evermind_protocol::{AcquireRequest, ExtendRequest, Mode, ReleaseRequest, Text, Wait};
use serde_json::value::RawValue;

use super::accounts::optional_name;
use super::idempotency::fingerprint;
use super::ids::parse_session;
use super::problem::Problem;
use super::{metadata, outcome, stages};

/// The caller in a fingerprint: a client may retry with another API key of its tenant.
const ANY_CALLER: KeyId = KeyId(0);

/// A validated [`AcquireRequest`].
#[derive(Debug)]
pub(crate) struct AcquireBody {
    pub(crate) claim: Claim,
    pub(crate) wait: Wait,
    pub(crate) uuid: Option<Holder>,
    pub(crate) fifo: bool,
    /// True if the request has the field `mode`. Only then does a grant have `fenceFrom`.
    pub(crate) has_mode: bool,
    pub(crate) soft_fail: bool,
}

impl AcquireBody {
    pub(crate) fn new(request: &AcquireRequest<Text<'_>, &RawValue>) -> Result<Self, Problem> {
        Ok(Self {
            claim: read_claim(request)?,
            wait: read_wait(request)?,
            uuid: request.uuid.as_deref().map(uuid).transpose()?,
            fifo: request.fifo,
            has_mode: request.mode.is_some(),
            soft_fail: request.soft_fail,
        })
    }

    pub(crate) fn action(
        &self,
        caller: KeyId,
        holder: Holder,
        window_ms: u64,
        idempotency: Option<Idempotency>,
    ) -> Acquire {
        Acquire {
            caller,
            claim: self.claim.clone(),
            holder,
            retry_attempts: self.wait.retry_attempts,
            window_ms,
            fifo: self.fifo,
            idempotency,
        }
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        // A generated uuid and the window are random, so the fields that they come from replace them.
        let holder = self.uuid.clone().unwrap_or(Holder::uuid([0; 16]));
        let action = Action::Acquire(self.action(ANY_CALLER, holder, 0, None));
        let has_uuid = self.uuid.is_some();
        let retry_ms = (self.wait.retry_delay_ms, self.wait.retry_jitter_ms);
        fingerprint("acquire", &(action, has_uuid, retry_ms, self.soft_fail))
    }
}

/// A validated [`ExtendRequest`].
#[derive(Debug)]
pub(crate) struct ExtendBody {
    pub(crate) keys: LockKeys,
    pub(crate) uuid: Holder,
    fencing_token: Option<u64>,
    change: LeaseChange,
    stage: Option<Box<StageRequest>>,
    pub(crate) soft_fail: bool,
}

impl ExtendBody {
    pub(crate) fn new(request: &ExtendRequest<Text<'_>>) -> Result<Self, Problem> {
        Ok(Self {
            keys: key_or_keys(request.key.as_deref(), request.keys.as_deref())?,
            uuid: uuid(&request.uuid)?,
            fencing_token: request.fencing_token,
            change: read_lease_change(request)?,
            stage: stages::request(request)?,
            soft_fail: request.soft_fail,
        })
    }

    pub(crate) fn action(&self, caller: KeyId, idempotency: Option<Idempotency>) -> Extend {
        Extend {
            caller,
            keys: self.keys.clone(),
            holder: self.uuid.clone(),
            fencing_token: self.fencing_token,
            change: self.change,
            stage: self.stage.clone(),
            idempotency,
        }
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        let action = Action::Extend(self.action(ANY_CALLER, None));
        fingerprint("extend", &(action, self.soft_fail))
    }
}

/// A validated [`ReleaseRequest`].
#[derive(Debug)]
pub(crate) struct ReleaseBody {
    pub(crate) keys: LockKeys,
    pub(crate) uuid: Holder,
    fencing_token: Option<u64>,
    after_ms: u64,
    outcome: Option<JobOutcome>,
    stage: Option<Box<StageName>>,
    pub(crate) soft_fail: bool,
}

impl ReleaseBody {
    pub(crate) fn new(request: &ReleaseRequest<Text<'_>>) -> Result<Self, Problem> {
        let stage = request.stage.as_ref();
        let stage = stage.map(|stage| stages::name(stage.number, &stage.id));
        Ok(Self {
            keys: key_or_keys(request.key.as_deref(), request.keys.as_deref())?,
            uuid: uuid(&request.uuid)?,
            fencing_token: request.fencing_token,
            after_ms: request.after_ms.unwrap_or(0),
            outcome: outcome::read(request.outcome.as_ref(), request.outcome_message.as_deref())?,
            stage: stage.transpose()?.map(Box::new),
            soft_fail: request.soft_fail,
        })
    }

    pub(crate) fn action(&self, caller: KeyId, idempotency: Option<Idempotency>) -> Release {
        Release {
            caller,
            keys: self.keys.clone(),
            holder: self.uuid.clone(),
            fencing_token: self.fencing_token,
            after_ms: self.after_ms,
            outcome: self.outcome.clone(),
            stage: self.stage.clone(),
            idempotency,
        }
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        let action = Action::Release(Release {
            // The outcome is only a note in the history, so a retry may omit it.
            outcome: None,
            ..self.action(ANY_CALLER, None)
        });
        fingerprint("release", &(action, self.soft_fail))
    }
}

fn uuid(text: &str) -> Result<Holder, Problem> {
    Holder::new(text).map_err(|error| Problem::invalid_name("uuid", &error))
}

const LEASE_MS_DEFAULT: u64 = 10_000;

type Request<'a> = AcquireRequest<Text<'a>, &'a RawValue>;

/// Validates the keys, mode, lease and options of an acquire.
fn read_claim(request: &Request<'_>) -> Result<Claim, Problem> {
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
    let lease_ms = read_lease(request.lease_ms, request.no_expiry)?;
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

/// Validates the fields `key` and `keys`, of which exactly one is required.
fn key_or_keys(key: Option<&str>, keys: Option<&[Text<'_>]>) -> Result<LockKeys, Problem> {
    match (key, keys) {
        (Some(key), None) => Key::new(key)
            .map(LockKeys::One)
            .map_err(|error| Problem::invalid_name("key", &error)),
        (None, Some(keys)) => key_set("keys", keys).map(LockKeys::MultiKey),
        (None, None) => Err(Problem::invalid(format!(
            "key is required: {}",
            NameError::Key
        ))),
        (Some(_), Some(_)) => Err(Problem::invalid(
            "`key` and `keys` cannot be combined: send one of them",
        )),
    }
}

fn key_set(field: &str, names: &[Text<'_>]) -> Result<KeySet, Problem> {
    let invalid = |error: NameError| Problem::invalid(format!("{field}: {error}"));
    let keys = names.iter().map(|name| Key::new(name));
    let keys = keys.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    KeySet::try_from(keys).map_err(invalid)
}

const _: () = assert!(LONG_LEASE_MS_MAX == evermind_protocol::LONG_LEASE_MS_MAX);

/// Returns `lease` in ms, or [`NO_EXPIRY`] for `noExpiry`.
fn read_lease(lease_ms: Option<u64>, no_expiry: bool) -> Result<Option<u64>, Problem> {
    match (lease_ms, no_expiry) {
        (lease_ms, false) => Ok(lease_ms),
        (None, true) => Ok(Some(NO_EXPIRY)),
        (Some(_), true) => Err(Problem::invalid(
            "`lease` and `noExpiry` cannot be combined: send one of them",
        )),
    }
}

/// Returns the change that an extend requests.
fn read_lease_change<S>(request: &ExtendRequest<S>) -> Result<LeaseChange, Problem> {
    let lease_ms = read_lease(request.lease_ms, request.no_expiry)?;
    match (request.extend_by_ms, request.at_least_ms, lease_ms) {
        (Some(ms), None, None) => Ok(LeaseChange::Add(ms)),
        (None, Some(ms), None) => Ok(LeaseChange::AtLeast(ms)),
        (None, None, Some(ms)) => Ok(LeaseChange::Set(ms)),
        (None, None, None) => Err(Problem::invalid(
            "extendBy is required, unless `atLeast`, `lease` or `noExpiry` sets the remaining time",
        )),
        (Some(_), None, Some(_)) => Err(Problem::invalid(
            "`extendBy` cannot be combined with `lease` or `noExpiry`: send one of them",
        )),
        (_, Some(_), _) => Err(Problem::invalid(
            "`atLeast` cannot be combined with `extendBy`, `lease` or `noExpiry`: send one of them",
        )),
    }
}

/// Reads the maximum wait of an acquire: `wait`, or the three retry fields.
fn read_wait<S, M>(request: &AcquireRequest<S, M>) -> Result<Wait, Problem> {
    let wait = request.wait();
    let is_multi_key = request.keys.is_some();
    if let Some(wait_ms) = request.wait_ms {
        if request.retry_attempts.is_some()
            || request.retry_delay_ms.is_some()
            || request.retry_jitter_ms.is_some()
        {
            return Err(Problem::invalid(
                "`wait` replaces `retryAttempts`, `retryDelay` and `retryJitter`: omit them",
            ));
        }
        check_window("wait", wait_ms, is_multi_key)?;
        return Ok(wait);
    }
    // Check the longest possible wait, so that validity does not depend on the random jitter.
    let window_ms = u64::from(wait.retry_attempts) * (wait.retry_delay_ms + wait.retry_jitter_ms);
    check_window(
        "retryAttempts x (retryDelay + retryJitter)",
        window_ms,
        is_multi_key,
    )?;
    Ok(wait)
}

fn check_window(name: &str, window_ms: u64, is_multi_key: bool) -> Result<(), Problem> {
    let (max_ms, about) = if is_multi_key {
        (
            SEVERAL_WINDOW_MS_MAX,
            "1 min with keys, because such a request reserves free locks while it waits",
        )
    } else {
        (WINDOW_MS_MAX, "10 min")
    };
    if window_ms > max_ms {
        return Err(Problem::invalid(format!(
            "{name} must be at most {max_ms} ms ({about}); it is {window_ms}"
        )));
    }
    Ok(())
}
