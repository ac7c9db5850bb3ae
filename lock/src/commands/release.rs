//! Releases a lock, or cancels a wait.

use super::idempotency::{HolderRequest, run_once};
use super::stage;
use crate::command::{LockMode, Release};
use crate::job_outcome::JobOutcome;
use crate::limits::{LEASE_MS_MAX, LONG_LEASE_MS_MAX};
use crate::lock_event::LockChange;
use crate::names::{Holder, Key, Resource};
use crate::outcome::{HeldReason, Missing, Outcome, Refusal};
use crate::request::OperationKind;
use crate::stage::{PendingRelease, Stage};
use crate::state::accounts::Caller;
use crate::state::dedup::record::Answer;
use crate::state::locks::lock::Lock;
use crate::state::{State, Subject};
use crate::transition::Transition;

pub(super) fn run(t: &mut Transition<'_>, release: &mut Release) -> Result<Outcome, Refusal> {
    let after_ms = release.after_ms.min(LONG_LEASE_MS_MAX);
    crate::mutant!(AfterIgnored: let after_ms = 0);
    let request = HolderRequest {
        kind: OperationKind::Release,
        caller: release.caller,
        keys: &release.keys,
        holder: &release.holder,
    };
    run_once(
        t,
        &request,
        release.idempotency.take(),
        |t, resource, caller| {
            let lock = t.state.locks.get(resource);
            if let Some((lock, token)) = lock.zip(release.fencing_token) {
                check_token(lock, request.holder, token)?;
            }
            if after_ms > LEASE_MS_MAX {
                check_long(t.state, resource, request.holder, caller)?;
            }
            if let Some(stage) = lock
                .and_then(|lock| lock.grants.stage_of(request.holder))
                .cloned()
            {
                return release_with_stage(t, resource, release, stage, after_ms);
            }
            let outcome = release.outcome.as_ref();
            // The usual release, without another search for the lock.
            if after_ms == 0
                && let Some(lock) = lock
                && let Some(grant) = lock.grants.of(request.holder)
            {
                let token = grant.fencing_token;
                let keys = lock.grants.options_of(token).keys.granted(&resource.key);
                return Ok(release_now(t, resource, token, keys, outcome));
            }
            release_lock(t, resource, request.holder, after_ms, outcome)
        },
    )
}

/// Releases a grant whose latest stage is `stage`: now, or when another process has ended that stage.
#[cold]
fn release_with_stage(
    t: &mut Transition<'_>,
    resource: &Resource,
    release: &Release,
    mut stage: Stage,
    after_ms: u64,
) -> Result<(Outcome, Answer), Refusal> {
    let (holder, now_ms) = (&release.holder, t.now_ms());
    let (lock, grant) = t.state.held_by(resource, holder)?;
    let token = grant.fencing_token;
    let options = lock.grants.options_of(token).clone();
    if let Some(name) = &release.stage {
        stage::named(t.state, Some(&stage), name, true, Refusal::StageEnded)?;
    } else if (stage.excludes_others(now_ms) || stage.pending.is_some())
        && !crate::mutant!(ReleaseEndsStage)
    {
        let mut end_ms = grant.expires_at_ms;
        if stage.pending.is_none() {
            let latest_ms = lock.latest_end_ms(grant).unwrap_or(u64::MAX);
            stage.pending = Some(PendingRelease {
                until_ms: now_ms.saturating_add(after_ms).min(latest_ms),
                outcome: release.outcome.clone(),
            });
            let left_ms = stage::grant_left_ms(&stage, 0, now_ms);
            t.state.locks.set_stage(resource, holder, &stage);
            t.set_lease(resource, holder, token, &options, left_ms);
            end_ms = now_ms + left_ms;
        }
        let deferred = Outcome::ReleaseDeferred {
            closed_ms: end_ms - now_ms,
            keys: options.keys.granted(&resource.key),
        };
        return Ok((deferred, Answer::ReleaseDeferred { until_ms: end_ms }));
    }
    let lapse = stage.lapse(now_ms).filter(|_| release.stage.is_none());
    let (until_ms, outcome) = stage
        .end(now_ms)
        .map_or((0, lapse), |due| (due.until_ms, due.outcome));
    t.state.locks.set_stage(resource, holder, &stage);
    let after_ms = after_ms.max(until_ms.saturating_sub(now_ms));
    let outcome = release.outcome.as_ref().or(outcome.as_ref());
    release_lock(t, resource, holder, after_ms, outcome)
}

/// Fails if `holder` has a grant with another fencing token, or waits for one.
fn check_token(lock: &Lock, holder: &Holder, fencing_token: u64) -> Result<(), Refusal> {
    let grant = lock.grants.of(holder);
    if grant.is_some_and(|grant| grant.fencing_token != fencing_token)
        || lock.queue.of(holder).is_some()
    {
        return Err(Refusal::GrantEnded { attempts: 0 });
    }
    Ok(())
}

/// Fails if `holder` has a grant that may not become a long lock.
fn check_long(
    state: &State,
    resource: &Resource,
    holder: &Holder,
    caller: &Caller,
) -> Result<(), Refusal> {
    let Ok((lock, grant)) = state.held_by(resource, holder) else {
        return Ok(());
    };
    let options = lock.grants.options_of(grant.fencing_token);
    if options.mode != LockMode::Exclusive || options.session.is_some() {
        return Err(Refusal::AfterPastLimit);
    }
    caller
        .allows_long_leases
        .then_some(())
        .ok_or(Refusal::Forbidden(Missing::LongLease))
}

/// Releases a grant that has no live stage, or cancels a wait. Returns the outcome, and the part of
/// it that is stored for retries.
pub(super) fn release_lock(
    t: &mut Transition<'_>,
    resource: &Resource,
    holder: &Holder,
    after_ms: u64,
    outcome: Option<&JobOutcome>,
) -> Result<(Outcome, Answer), Refusal> {
    crate::mutant!(ReleaseOfAnothersLock: if t.end_any_grant(resource) { return Ok((Outcome::Released { keys: Vec::new() }, Answer::Released)) });
    match t.state.held_by(resource, holder) {
        Ok((lock, grant)) if after_ms > 0 => {
            let first_event = t.state.lock_events.len();
            let lead = resource.first_lock(lock.grants.keys()).into_owned();
            let token = grant.fencing_token;
            let anonymous = Holder::released(token);
            let now_ms = t.now_ms();
            let options = lock.grants.options_of(token).clone();
            let latest_ms = lock.latest_end_ms(grant).unwrap_or(u64::MAX);
            crate::mutant!(AfterEndsWithLease: let latest_ms = grant.expires_at_ms);
            let until_ms = now_ms.saturating_add(after_ms).min(latest_ms).max(now_ms);
            let change = LockChange::ReleaseDeferred(token);
            let subject = Subject {
                held_ms: Some(grant.origin.held_ms(now_ms)),
                ..Subject::holder(holder, options.mode, options.keys.all())
            };
            t.state.emit_event(&lead, subject, change);
            if let Some(outcome) = outcome.filter(|_| t.state.has_version_6()) {
                t.state.note_finished(&lead, subject, token, outcome);
            }
            t.state.descriptions.pass_to(&lead, holder, &anonymous);
            t.state.locks.release_after(&lead, holder, until_ms, now_ms);
            let deferred = Outcome::ReleaseDeferred {
                closed_ms: until_ms - now_ms,
                keys: options.keys.granted(&resource.key),
            };
            t.state.note_outcome(first_event, change, outcome);
            Ok((deferred, Answer::ReleaseDeferred { until_ms }))
        }
        Ok((lock, grant)) => {
            let token = grant.fencing_token;
            let keys = lock.grants.options_of(token).keys.granted(&resource.key);
            Ok(release_now(t, resource, token, keys, outcome))
        }
        Err(refusal) => {
            let lock = t.state.locks.get(resource);
            let waiter = lock.and_then(|lock| lock.queue.of(holder));
            let Some(ticket) = waiter.map(|waiter| waiter.ticket) else {
                t.state.note_if_late(resource, &refusal);
                return Err(refusal);
            };
            t.refuse_wait(resource, ticket, HeldReason::ReleasedWhileWaiting);
            Ok((Outcome::WaitCancelled, Answer::WaitCancelled))
        }
    }
}

fn release_now(
    t: &mut Transition<'_>,
    resource: &Resource,
    token: u64,
    keys: Vec<Key>,
    outcome: Option<&JobOutcome>,
) -> (Outcome, Answer) {
    let first_event = t.state.lock_events.len();
    t.end_grant(resource, token, LockChange::Released);
    (t.state).note_outcome(first_event, LockChange::Released(token), outcome);
    (Outcome::Released { keys }, Answer::Released)
}
