//! Decides an acquire.

use std::pin::pin;
use std::time::{Duration, Instant};

use evermind_advice::retry_costs::{RetrySettings, Wait};
use evermind_lock::claim::LockMode;
use evermind_lock::command::Idempotency;
use evermind_lock::details::{DetailedDecision, GrantTerms};
use evermind_lock::key_set::KeySet;
use evermind_lock::licence::FoundKey;
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::mutant;
use evermind_lock::names::{Holder, Key, Resource, TenantId};
use evermind_lock::outcome::{Granted, HeldReason, Outcome, Refusal, RevokeReason};
use evermind_protocol::{Code, Grant};
use fastrand::Rng;
use serde::Serialize;
use uuid::{NoContext, Timestamp, Uuid};

use super::reply::Reply;
use super::stage::refused_with_stage;
use crate::backend::{Backend, PendingAcquire};
use crate::contract::lock_replies::{Config, mode_fields, shown_ms};
use crate::contract::lock_requests::AcquireBody;
use crate::contract::problem::Problem;
use crate::contract::unavailable::unavailable;
use crate::request::acceptance::{Acceptance, Accepted};
use crate::request::auth::Authentication;
use crate::request::respond;
use crate::request::state::AppState;

/// The threshold for detecting hedged acquires: duplicates that a client sends after 1 s without a
/// response. An acquire that times out at least this long before the end of its maximum wait is
/// assumed to be such a duplicate, and is omitted from the retry statistics.
const HEDGE_MIN: Duration = Duration::from_millis(500);

/// The behaviour of an acquire that joins the queue of its lock.
#[derive(Clone, Copy)]
pub(crate) enum IfQueued<'a> {
    /// It waits until the lock is granted or refused.
    Wait,
    /// It completes the acceptance, and then waits.
    Accept(&'a Acceptance),
    /// It returns [`Acquired::Queued`].
    Report,
}

/// The body of the result of an acquire that has not failed.
#[derive(Serialize)]
#[serde(untagged)]
#[allow(
    clippy::large_enum_variant,
    reason = "the large variant is the usual one"
)]
pub(crate) enum Acquired {
    Granted(Grant<Config>),
    Queued { queued: bool },
}

/// Acquires a lock. Also returns the acquire in progress: dropping it before
/// [`PendingAcquire::delivered`] releases the lock, or leaves the queue.
pub(crate) async fn acquire<B: Backend>(
    state: &AppState<B>,
    caller: &Authentication,
    request: &AcquireBody,
    idempotency: Option<Idempotency>,
    if_queued: IfQueued<'_>,
) -> Result<(Reply<Acquired>, B::Pending), Problem> {
    let mut config = config(request);
    let default_owner = caller.default_owner();
    let has_token = caller.has_token();
    let failed = |problem: Problem, config| Err(problem.soften(request.soft_fail).config(config));
    let caller = match caller.key() {
        Ok(caller) => caller,
        Err(problem) => return failed(problem, config),
    };
    let window_ms = draw_window(
        request.wait.retry_attempts,
        request.wait.retry_delay_ms,
        request.wait.retry_jitter_ms,
    );
    let mut acquire = request.action(caller.id, config.uuid.clone(), window_ms, idempotency);
    // The lock of a session takes the session's owner.
    if config.owner.is_none() && config.lease.is_some() {
        acquire.claim.description.owner = default_owner;
    }
    let began = Instant::now();
    let mut pending = state
        .backend
        .acquire(caller.licence, &caller.tenant, acquire);
    // A uuid that already has a ticket can be queued for an instant even without a window.
    if window_ms > 0 && !matches!(if_queued, IfQueued::Wait) {
        pending.report_queued();
    }
    let DetailedDecision {
        log_index,
        outcome,
        details,
    } = match decision(state, &mut pending, window_ms, if_queued).await {
        Ok(decision) => decision,
        // This drops `pending`: if the lock was granted meanwhile, the grant is released.
        Err(problem) => return failed(problem, config),
    };
    let details = details.map_or_default(|details| *details);
    config.mode.limit = details.pinned_limit.or(config.mode.limit);
    if let Some(member) = outcome
        .granted()
        .and_then(|granted| granted.member.as_ref())
    {
        config.key = member.clone();
    }
    let reply = match outcome {
        Outcome::Granted(granted) => {
            if granted.waited_ms > 0 {
                let lasted = (window_ms, Some(granted.waited_ms));
                note_wait(state, caller, &config, lasted, granted.attempts);
            }
            Reply {
                advice: advice(state, &caller.tenant, &config.key),
                body: Acquired::Granted(grant(
                    state,
                    &caller.tenant,
                    request,
                    granted,
                    details.terms,
                    config,
                )),
                log_index,
            }
        }
        Outcome::Queued if matches!(if_queued, IfQueued::Report) => {
            Reply::new(log_index, Acquired::Queued { queued: true })
        }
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
                note_wait(state, caller, &config, (window_ms, None), *attempts);
            }
            let held = match &other {
                Outcome::Refused(Refusal::LockHeld { reason, .. }) => Some(*reason),
                _ => None,
            };
            let other = if has_token { for_token(other) } else { other };
            let lock = resource(&caller.tenant, &config.key);
            let locks = (&lock, config.keys.as_ref());
            let mut problem = refused_with_stage(state, log_index, other, locks, &config.uuid);
            if let Some(reason) = held {
                problem = unavailable(problem, reason, details, &config, || state.wall_ms());
            }
            state.refusal_log.note(caller.licence, &problem);
            if !problem.is_unknown() {
                // No lock was granted, so there is nothing to release.
                pending.delivered();
            }
            return failed(problem, config);
        }
    };
    Ok((reply, pending))
}

/// Rewrites the refusal of a request that has a JSON Web Token. If the token's trust rule has
/// expired or was deleted, another rule may still accept the token. The refusal is therefore
/// reported as a rule that was deleted during the wait, after which the client sends the token
/// again.
fn for_token(outcome: Outcome) -> Outcome {
    let attempts = match outcome {
        // This node verified the token before it applied the change of the rule.
        Outcome::Refused(Refusal::Unauthorized) => 0,
        Outcome::Refused(Refusal::KeyRevoked {
            reason: RevokeReason::KeyExpired,
            attempts,
        }) => attempts,
        other => return other,
    };
    let reason = RevokeReason::RuleDeleted;
    Outcome::Refused(Refusal::KeyRevoked { reason, attempts })
}

/// Returns the parameters of an acquire for its response. Generates a uuid if it has none.
fn config(request: &AcquireBody) -> Config {
    let claim = &request.claim;
    let lease_ms = claim.lease_ms;
    let has_lease = claim.options.session.is_none();
    Config {
        key: claim.first_key().clone(),
        keys: claim.options.keys.all().cloned(),
        any_of: claim.options.keys.pool().cloned(),
        lease: has_lease.then_some(shown_ms(lease_ms)),
        no_expiry: lease_ms == NO_EXPIRY,
        retry_attempts: request.wait.retry_attempts,
        retry_delay: request.wait.retry_delay_ms,
        retry_jitter: request.wait.retry_jitter_ms,
        uuid: request.uuid.clone().unwrap_or_else(new_holder),
        fifo: request.fifo,
        owner: claim.description.owner.clone(),
        mode: mode_fields(claim.options.mode),
        max_hold: claim.options.max_hold_ms,
        lock_delay: (claim.options.lock_delay_ms > 0).then_some(claim.options.lock_delay_ms),
    }
}

/// Generates a holder uuid: a `UUIDv7` with 74 random bits. `Uuid::now_v7` would be guessable: 42
/// of its bits come from a counter, and clients can see that counter in their request ids.
fn new_holder() -> Holder {
    Holder::uuid(Uuid::new_v7(Timestamp::now(NoContext)).into_bytes())
}

/// Builds the response body for a grant.
fn grant<B: Backend>(
    state: &AppState<B>,
    tenant: &TenantId,
    request: &AcquireBody,
    granted: Granted,
    terms: Option<GrantTerms>,
    mut config: Config,
) -> Grant<Config> {
    state
        .http_metrics
        .waits
        .observe(Duration::from_millis(granted.waited_ms));
    let expires_in = granted.expires_in_ms;
    mutant!(FullLeaseReported: let expires_in = request.claim.lease_ms);
    config.uuid = granted.holder;
    let fence_from = fence_from(
        request.claim.options.mode,
        granted.fencing_token,
        terms.as_ref(),
    )
    .filter(|_| request.has_mode);
    // An earlier request with the same uuid may have set other terms than this request asks for.
    if let Some(terms) = terms {
        config.owner = config.owner.and(terms.owner);
        if granted.waited_ms > 0 {
            config.fifo &= terms.fifo;
        }
    }
    let next_stage = request.claim.options.adoption().and_then(|_| {
        state.find_local(|table| table.next_stage(&resource(tenant, &config.key), &config.uuid))
    });
    Grant {
        acquired: true,
        lock_acquisition_attempts: granted.attempts,
        config,
        message: (),
        fencing_token: granted.fencing_token,
        expires_in_ms: shown_ms(expires_in),
        no_expiry: expires_in == NO_EXPIRY,
        waited_ms: granted.waited_ms,
        fence_from,
        next_stage,
    }
}

/// Waits for the decision of an acquire whose maximum wait is `window_ms`. Fails with 503 if the
/// server shuts down first.
async fn decision<B: Backend>(
    state: &AppState<B>,
    pending: &mut B::Pending,
    window_ms: u64,
    if_queued: IfQueued<'_>,
) -> Result<DetailedDecision, Problem> {
    let wait_ms = match if_queued {
        IfQueued::Wait | IfQueued::Accept(_) => window_ms,
        IfQueued::Report => 0,
    };
    let bound = state.limits.answer_margin + Duration::from_millis(wait_ms);
    let deciding = pin!(async {
        loop {
            let decision = pending.decision().await?;
            match (&decision.outcome, if_queued) {
                (Outcome::Queued, IfQueued::Accept(head)) => head.accept_one(Accepted::Wait),
                _ => return Ok(decision),
            }
        }
    });
    tokio::select! {
        biased;
        decision = respond::decision(bound, deciding) => decision,
        () = state.waits_end.wait() => Err(Problem::new(
            Code::Stopping,
            "this node is stopping: send the request to another node, and use the same uuid to keep your position in the queue",
        )),
    }
}

pub(super) fn resource(tenant: &TenantId, key: &Key) -> Resource {
    Resource {
        tenant: tenant.clone(),
        key: key.clone(),
    }
}

/// Returns the value of `Evermind-Advice`: a recommended lease, if that lease differs significantly
/// from the lease that clients request for this lock.
fn advice<B: Backend>(state: &AppState<B>, tenant: &TenantId, key: &Key) -> Option<String> {
    let resource = state.advises.then(|| resource(tenant, key))?;
    let lease_ms = state
        .events
        .statistics
        .better_lease_ms(&resource, state.cluster_ms())?;
    Some(format!("lease={lease_ms}"))
}

/// Records an acquire's retry settings, wait time and quota usage, from which
/// `GET /v1/optimize` recommends cheaper settings.
fn note_wait<B: Backend>(
    state: &AppState<B>,
    caller: &FoundKey,
    config: &Config,
    (window_ms, waited_ms): (u64, Option<u64>),
    attempts: u32,
) {
    let wait = Wait {
        tenant: &caller.tenant,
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
    let costs = state.backend.retry_costs();
    costs.note(&wait, std::time::Instant::now());
}

/// Returns the lowest fencing token that a protected resource should accept from now on. Semaphores
/// have no such token.
fn fence_from(mode: LockMode, token: u64, terms: Option<&GrantTerms>) -> Option<u64> {
    match mode {
        LockMode::Exclusive => Some(token),
        LockMode::Shared => {
            mutant!(ReaderFencesReaders: return Some(token));
            mutant!(WriterNotFenced: return Some(1));
            // A grant without terms has already ended, and must not fence off the remaining readers.
            Some(terms.map_or(0, |terms| terms.fence_from))
        }
        LockMode::Permits { .. } => None,
    }
}

/// Returns the maximum time that an acquire waits for its lock, in ms. Each of the `attempts` adds
/// `delay_ms`, plus a random value from 0 to `jitter_ms`.
fn draw_window(attempts: u32, delay_ms: u64, jitter_ms: u64) -> u64 {
    mutant!(WindowOneShort: let attempts = attempts.saturating_sub(1));
    let fixed = u64::from(attempts) * delay_ms;
    if attempts == 0 || jitter_ms == 0 {
        return fixed;
    }
    // Jitter only spreads out clients, so fall back to its mean if the kernel has no randomness.
    let Ok(seed) = getrandom::u64() else {
        return fixed + u64::from(attempts) * jitter_ms / 2;
    };
    let mut random = Rng::with_seed(seed);
    fixed
        + (0..attempts)
            .map(|_| random.u64(0..=jitter_ms))
            .sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_jitter_nothing_is_random() {
        assert_eq!(draw_window(10, 500, 0), 5_000);
        assert_eq!(draw_window(0, 60_000, 60_000), 0);
    }

    #[test]
    fn jitter_takes_every_value_in_its_range() {
        let mut seen = [false; 4];
        for _ in 0..1_000 {
            let window = draw_window(1, 100, 3);
            seen[usize::try_from(window - 100).unwrap_or(usize::MAX)] = true;
        }
        assert_eq!(seen, [true; 4]);
        for _ in 0..100 {
            assert!((1_000..=1_300).contains(&draw_window(10, 100, 30)));
        }
    }
}
