//! `POST /lock/acquire`, `/lock/extend`, `/lock/release`.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use bytes::Bytes;
use evermind_advice::retry_costs::{RetrySettings, Wait};
use evermind_lock::claim::LockMode;
use evermind_lock::command::{Acquire, Action, Extend, Idempotency, LockKeys, Release};
use evermind_lock::key_set::KeySet;
use evermind_lock::licence::FoundKey;
use evermind_lock::mutant;
use evermind_lock::names::{Holder, IdentityId, Key, Resource};
use evermind_lock::outcome::{Decision, HeldReason, Outcome, Refusal};
use evermind_lock::view::GrantStatus;
use evermind_protocol::{Code, Extended, Grant, Released};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use uuid::{NoContext, Timestamp, Uuid};

use super::delivery::{DeliveryBody, WaitedGrant};
use super::holder::{describe_holder, show_terms_in_force};
use super::window;
use crate::admission::Purpose;
use crate::backend::{Backend, PendingAcquire};
use crate::contract::encode::{json, json_bytes, ok};
use crate::contract::fields::read_body;
use crate::contract::idempotency::idempotency;
use crate::contract::lock_replies::{Config, share_fields};
use crate::contract::lock_requests::{AcquireBody, ExtendBody, ReleaseBody};
use crate::contract::problem::Problem;
use crate::contract::refusals::max_hold;
use crate::request::auth::{Admitted, Authentication, authenticate};
use crate::request::body;
use crate::request::connection::ClientConnection;
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::respond::{self, decided, refused};
use crate::request::state::AppState;

const ADVICE: HeaderName = HeaderName::from_static("evermind-advice");

/// The threshold for detecting hedged acquires: duplicates that a client sends after 1 s without a
/// response. An acquire that times out at least this long before the end of its maximum wait is
/// assumed to be such a duplicate, and is omitted from the retry statistics.
const HEDGE_MIN: Duration = Duration::from_millis(500);

/// Acquire a lock, or wait for it
///
/// If the lock is held, the request waits in the lock's queue. The maximum wait is `retryAttempts`
/// x (`retryDelay` + a random 0 to `retryJitter`) ms, and at most 10 minutes. The server does not
/// poll: a release grants the lock to the next waiter in the same step. Repeating the request with
/// the holder's uuid returns the existing grant. A client that loses its connection keeps its queue
/// position if it repeats the request with the same uuid within 3 s. A repeated request also renews
/// the maximum wait, so a client can wait without a time limit.
///
/// The client may rely on the lock for `waited` + `expiresIn` ms, counted from just before it sent
/// the request, minus 1% for clock drift.
#[cfg_attr(test, utoipa::path(
    post, path = "/lock/acquire", operation_id = "acquireLock", tag = "locks",
    params(param::Deduplication),
    request_body(content = ref("#/components/schemas/AcquireRequest")),
    responses((status = 200, description = "The lock is granted",
        body = ref("#/components/schemas/AcquireResponse"))),
    extensions(("x-errors" = json!("LockHeld Evicted GrantEnded KindMismatch LimitMismatch UuidInUse
        SessionNotFound WouldDeadlock QuotaExceeded Restoring IdempotencyMismatch OperationStale
        ClusterConflict OutcomeUnknown"))),
))]
pub(crate) async fn acquire<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let (headers, caller, bytes) = open(&state, &connection, request, Purpose::Acquire).await?;
    let (wanted, idempotency) = read_body(&bytes, &AcquireBody::FIELDS, |fields| {
        let wanted = AcquireBody::read(fields)?;
        let received_ms = || state.cluster_ms();
        let idempotency = idempotency(&headers, || wanted.fingerprint(), received_ms)?;
        Ok((wanted, idempotency))
    })?;
    // Free the request's memory, because the wait may take minutes.
    drop((headers, bytes));
    let soft_fail = wanted.soft_fail;
    let mut config = Config {
        key: wanted.key.clone(),
        keys: wanted.keys.clone(),
        lease: wanted.session.is_none().then_some(wanted.lease_ms),
        retry_attempts: wanted.retry_attempts,
        retry_delay: wanted.retry_delay_ms,
        retry_jitter: wanted.retry_jitter_ms,
        uuid: (wanted.uuid.clone()).unwrap_or_else(new_holder),
        fifo: wanted.fifo,
        owner: wanted.owner.clone(),
        share: share_fields(wanted.lock_mode()),
        max_hold: wanted.max_hold_ms,
        lock_delay: (wanted.lock_delay_ms > 0).then_some(wanted.lock_delay_ms),
    };
    let granted = wait_for_grant(&state, caller, wanted, idempotency, &mut config).await;
    granted.map_err(|problem| problem.soften(soft_fail).config(config))
}

/// Generates a holder uuid: a `UUIDv7` with 74 random bits. `Uuid::now_v7` would be guessable: 42
/// of its bits come from a counter, and clients can see that counter in their request ids.
fn new_holder() -> Holder {
    Holder::uuid(Uuid::new_v7(Timestamp::now(NoContext)).into_bytes())
}

/// Acquires the lock, and sets `config.uuid` to the uuid that holds it.
async fn wait_for_grant<B: Backend>(
    state: &AppState<B>,
    caller: Authentication,
    wanted: AcquireBody,
    idempotency: Option<Idempotency>,
    config: &mut Config,
) -> Result<Response<Body>, Problem> {
    let Admitted { caller, .. } = &caller.admitted()?;
    let window_ms = window::draw(
        wanted.retry_attempts,
        wanted.retry_delay_ms,
        wanted.retry_jitter_ms,
    );
    let share = wanted.lock_mode();
    let acquire = Acquire {
        caller: caller.id,
        claim: wanted.claim(),
        holder: config.uuid.clone(),
        retry_attempts: wanted.retry_attempts,
        window_ms,
        fifo: wanted.fifo,
        idempotency,
    };
    let began = Instant::now();
    let mut pending = (state.backend).acquire(&caller.identity, acquire);
    // An error drops `pending`: if the lock was granted meanwhile, the grant is released.
    let Decision { log_index, outcome } = decision(state, &mut pending, window_ms).await?;
    show_limit(state, &caller.identity, config);
    let granted = match outcome {
        Outcome::Granted(granted) => granted,
        other => {
            if let Outcome::Refused(Refusal::LockHeld {
                reason: HeldReason::WindowPassed,
                attempts,
                ..
            }) = &other
                && began.elapsed() + HEDGE_MIN >= Duration::from_millis(window_ms)
            {
                // A shorter wait means that this is a hedged request, whose wait another node has
                // already counted.
                note_wait(state, caller, config, (window_ms, None), *attempts);
            }
            let problem = refused(state, log_index, other.clone());
            let problem = describe_holder(state, &caller.identity, config, &other, problem);
            state.refusal_log.note(caller.licence, &problem);
            if !problem.is_unknown() {
                // No lock was granted, so there is nothing to release.
                pending.delivered();
            }
            return Err(problem);
        }
    };
    (state.http_metrics.waits).observe(Duration::from_millis(granted.waited_ms));
    if granted.waited_ms > 0 {
        let lasted = (window_ms, Some(granted.waited_ms));
        note_wait(state, caller, config, lasted, granted.attempts);
    }
    let expires_in = granted.expires_in_ms;
    mutant!(FullLeaseReported: let expires_in = wanted.lease_ms);
    show_terms_in_force(state, &caller.identity, &granted, config);
    config.uuid = granted.holder;
    let fence_from = wanted.mode.as_ref().and_then(|_| {
        let resource = resource(&caller.identity, &config.key);
        fence_from(state, &resource, share, granted.fencing_token)
    });
    let bytes = json_bytes(&Grant {
        acquired: true,
        lock_acquisition_attempts: granted.attempts,
        config: &*config,
        message: (),
        fencing_token: granted.fencing_token,
        expires_in_ms: expires_in,
        waited_ms: granted.waited_ms,
        fence_from,
    });
    let mut response = if granted.waited_ms == 0 {
        ok(Body::new(DeliveryBody::new(bytes, pending)))
    } else {
        // A client that waited may have disconnected meanwhile: its connection checks that before
        // it writes the response.
        let mut response = ok(Body::from(bytes));
        response.extensions_mut().insert(WaitedGrant::new(pending));
        response
    };
    if state.advises {
        let resource = resource(&caller.identity, &config.key);
        advise(state, &resource, response.headers_mut());
    }
    Ok(decided(log_index, response))
}

/// Waits until an acquire is granted or refused. Fails with 503 if the server shuts down first.
async fn decision<B: Backend>(
    state: &AppState<B>,
    pending: &mut B::Pending,
    window_ms: u64,
) -> Result<Decision, Problem> {
    let bound = state.limits.answer_margin + Duration::from_millis(window_ms);
    let deciding = pin!(pending.decision());
    tokio::select! {
        biased;
        decision = respond::decision(bound, deciding) => decision,
        () = state.waits_end.wait() => Err(Problem::new(
            Code::Stopping,
            "this node is stopping: send the request to another node, and use the same uuid to keep your position in the queue",
        )),
    }
}

fn resource(identity: &IdentityId, key: &Key) -> Resource {
    Resource {
        identity: identity.clone(),
        key: key.clone(),
    }
}

/// Adds the `Evermind-Advice` header with a recommended lease, if that lease differs significantly
/// from the lease that clients request for this lock.
fn advise<B: Backend>(state: &AppState<B>, resource: &Resource, headers: &mut HeaderMap) {
    let now_ms = state.cluster_ms();
    if let Some(lease_ms) = state.events.statistics.better_lease_ms(resource, now_ms)
        && let Ok(advice) = HeaderValue::from_str(&format!("lease={lease_ms}"))
    {
        headers.insert(ADVICE, advice);
    }
}

/// Replaces the `limit` in the response if an administrator has overridden the semaphore's limit.
fn show_limit<B: Backend>(state: &AppState<B>, identity: &IdentityId, config: &mut Config) {
    if config.share.limit.is_some() {
        let resource = resource(identity, &config.key);
        let pinned = state.find_local(|table| table.pinned_limit(&resource));
        config.share.limit = pinned.or(config.share.limit);
    }
}

/// Records an acquire's retry settings, wait time and quota usage, from which
/// [`super::statistics::optimize`] recommends cheaper settings.
fn note_wait<B: Backend>(
    state: &AppState<B>,
    caller: &FoundKey,
    config: &Config,
    (window_ms, waited_ms): (u64, Option<u64>),
    attempts: u32,
) {
    let wait = Wait {
        identity: &caller.identity,
        key: &config.key,
        key_count: config.keys.as_ref().map_or(1, KeySet::count),
        settings: RetrySettings {
            attempts: config.retry_attempts,
            delay_ms: config.retry_delay,
            jitter_ms: config.retry_jitter,
        },
        window_ms,
        waited_ms,
        attempts,
    };
    state.retry_costs.note(&wait, std::time::Instant::now());
}

/// Extend a lease
///
/// Adds `extendBy` to the current expiry of the lease, not to the time of the request. The
/// remaining lease may not exceed 24 h.
#[cfg_attr(test, utoipa::path(
    post, path = "/lock/extend", operation_id = "extendLock", tag = "locks",
    params(param::Deduplication), request_body(content = ref("#/components/schemas/ExtendRequest")),
    responses((status = 200, description = "The lease is extended",
        body = ref("#/components/schemas/ExtendResponse"))),
    extensions(("x-errors" = json!("NotOwner LockNotFound GrantEnded ForceReleased MaxHold
        SessionLock IdempotencyMismatch OutcomeUnknown"))),
))]
pub(crate) async fn extend<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let (headers, caller, bytes) = open(&state, &connection, request, Purpose::Keep).await?;
    let (wanted, idempotency) = read_body(&bytes, &ExtendBody::FIELDS, |fields| {
        let wanted = ExtendBody::read(fields)?;
        let received_ms = || state.cluster_ms();
        let idempotency = idempotency(&headers, || wanted.fingerprint(), received_ms)?;
        Ok((wanted, idempotency))
    })?;
    drop((headers, bytes));
    let extended = async {
        let Admitted { caller, .. } = &caller.admitted()?;
        let resource = resource(&caller.identity, &wanted.key);
        let extend = Extend {
            caller: caller.id,
            keys: LockKeys::new(wanted.key, wanted.keys.clone()),
            holder: wanted.uuid,
            extend_by_ms: wanted.extend_by_ms,
            idempotency,
        };
        let extending = pin!(
            state
                .backend
                .decide_for(&caller.identity, Action::Extend(extend))
        );
        let Decision { log_index, outcome } =
            respond::decision(state.limits.answer_margin, extending).await?;
        match outcome {
            Outcome::Extended {
                fencing_token,
                expires_in_ms,
            } => {
                let status =
                    state.find_local(|table| Some(table.grant_status(&resource, fencing_token)));
                let extended = json(&Extended {
                    extended: true,
                    keys: wanted.keys,
                    message: (),
                    expires_in_ms,
                    fencing_token,
                    waiting: match status {
                        Some(GrantStatus::Sharing { waiting }) => Some(waiting),
                        _ => None,
                    },
                });
                Ok(decided(log_index, extended))
            }
            Outcome::Refused(Refusal::MaxHold {
                left_ms,
                extendable_ms,
                writer,
            }) => {
                let owner =
                    state.find_local(|table| table.waiter(&resource, writer?)?.description.owner);
                Err(max_hold(left_ms, extendable_ms, writer, owner).decided_at(log_index))
            }
            other => Err(refused(&state, log_index, other)),
        }
    };
    extended
        .await
        .map_err(|problem: Problem| problem.soften(wanted.soft_fail))
}

/// Release a lock
///
/// If the uuid is still waiting for the lock, it is removed from the queue, and its acquire returns
/// 423. With `after`, the uuid stops holding the lock immediately, but the lock stays closed to all
/// clients for that time, or until its lease or its session ends if that is earlier.
#[cfg_attr(test, utoipa::path(
    post, path = "/lock/release", operation_id = "releaseLock", tag = "locks",
    params(param::Deduplication),
    request_body(content = ref("#/components/schemas/ReleaseRequest")),
    responses((status = 200, description = "The lock is released",
        body = ref("#/components/schemas/ReleaseResponse"))),
    extensions(("x-errors" = json!("NotOwner LockNotFound ForceReleased IdempotencyMismatch
        ClusterConflict OutcomeUnknown"))),
))]
pub(crate) async fn release<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let (headers, caller, bytes) = open(&state, &connection, request, Purpose::Keep).await?;
    let (wanted, idempotency) = read_body(&bytes, &ReleaseBody::FIELDS, |fields| {
        let wanted = ReleaseBody::read(fields)?;
        let received_ms = || state.cluster_ms();
        let idempotency = idempotency(&headers, || wanted.fingerprint(), received_ms)?;
        Ok((wanted, idempotency))
    })?;
    drop((headers, bytes));
    let released = async {
        let Admitted { caller, .. } = &caller.admitted()?;
        let release = Release {
            caller: caller.id,
            keys: LockKeys::new(wanted.key, wanted.keys.clone()),
            holder: wanted.uuid,
            after_ms: wanted.after_ms,
            idempotency,
        };
        let releasing = pin!(
            state
                .backend
                .decide_for(&caller.identity, Action::Release(release))
        );
        let reply = |outcome| match outcome {
            Outcome::Released => Ok(json(&Released {
                released: true,
                keys: wanted.keys,
                message: (),
            })),
            other => Err(other),
        };
        respond::write(&state, releasing, reply).await
    };
    released
        .await
        .map_err(|problem: Problem| problem.soften(wanted.soft_fail))
}

/// Returns the lowest fencing token that a protected resource should accept from now on. Semaphores
/// have no such token.
fn fence_from<B: Backend>(
    state: &AppState<B>,
    resource: &Resource,
    share: LockMode,
    token: u64,
) -> Option<u64> {
    match share {
        LockMode::Exclusive => Some(token),
        LockMode::Shared => {
            mutant!(ReaderFencesReaders: return Some(token));
            mutant!(WriterNotFenced: return Some(1));
            // If the grant has been released or has expired since, it must not fence off the
            // remaining readers.
            let from = state.find_local(|table| table.fence_from(resource, token));
            Some(from.unwrap_or(0))
        }
        LockMode::Permits { .. } => None,
    }
}

async fn open<B: Backend>(
    state: &AppState<B>,
    connection: &ClientConnection,
    request: Request<Body>,
    purpose: Purpose,
) -> Result<(HeaderMap, Authentication, Bytes), Problem> {
    let (head, body) = request.into_parts();
    let caller = authenticate(state, &head.headers, connection, purpose).await?;
    let bytes = body::read(&head.headers, body, state.limits.body_timeout).await?;
    Ok((head.headers, caller, bytes))
}
