//! Releases a lock, or cancels a wait.

use super::idempotency::{HolderRequest, run_once};
use crate::command::Release;
use crate::job_outcome::JobOutcome;
use crate::limits::{LEASE_MS_MAX, LONG_LEASE_MS_MAX};
use crate::lock_event::LockChange;
use crate::names::{Holder, Resource};
use crate::outcome::{HeldReason, Outcome, Refusal};
use crate::request::OperationKind;
use crate::state::Subject;
use crate::state::dedup::record::Answer;
use crate::transition::Transition;

pub(super) fn run(t: &mut Transition<'_>, release: &mut Release) -> Result<Outcome, Refusal> {
    #[cfg(feature = "next-version")]
    super::next_version::before_release(t.state);
    let after_ms = release.after_ms.min(LONG_LEASE_MS_MAX);
    crate::mutant!(AfterIgnored: let after_ms = 0);
    let request = HolderRequest {
        kind: OperationKind::Release,
        caller: release.caller,
        keys: &release.keys,
        holder: &release.holder,
    };
    run_once(t, &request, release.idempotency.take(), |t, resource, _| {
        release_lock(
            t,
            resource,
            request.holder,
            after_ms,
            release.outcome.as_ref(),
        )?;
        Ok((Outcome::Released, Answer::Released))
    })
}

fn release_lock(
    t: &mut Transition<'_>,
    resource: &Resource,
    holder: &Holder,
    after_ms: u64,
    outcome: Option<&JobOutcome>,
) -> Result<(), Refusal> {
    crate::mutant!(ReleaseOfAnothersLock: if t.end_any_grant(resource) { return Ok(()) });
    let first_event = t.state.lock_events.len();
    let change = match t.state.held_by(resource, holder) {
        Ok((lock, grant)) if after_ms > 0 => {
            let lead = resource.lead(lock.grants.keys()).into_owned();
            let (anonymous, now_ms) = (Holder::released(grant.fencing_token), t.now_ms());
            let options = lock.grants.options_of(grant.fencing_token).clone();
            let after_ms = if grant.is_long() {
                after_ms
            } else {
                after_ms.min(LEASE_MS_MAX)
            };
            let change = LockChange::ReleaseDeferred(grant.fencing_token);
            let subject = Subject {
                held_ms: Some(grant.origin.held_ms(now_ms)),
                ..Subject::holder(holder, options.mode, options.keys.all())
            };
            t.state.note(&lead, subject, change);
            let descriptions = &mut t.state.descriptions;
            if let Some(description) = descriptions.get(&lead, holder).cloned() {
                descriptions.remove(&lead, holder);
                descriptions.add(&lead, &anonymous, &description);
            }
            t.state.locks.release_after(&lead, holder, after_ms, now_ms);
            change
        }
        Ok((_, grant)) => {
            let token = grant.fencing_token;
            t.end_grant(resource, token, LockChange::Released);
            LockChange::Released(token)
        }
        Err(refusal) => {
            let lock = t.state.locks.get(resource);
            let waiter = lock.and_then(|lock| lock.queue.of(holder));
            let Some(ticket) = waiter.map(|waiter| waiter.ticket) else {
                t.state.note_if_late(resource, &refusal);
                return Err(refusal);
            };
            t.refuse_wait(resource, ticket, HeldReason::ReleasedWhileWaiting);
            return Ok(());
        }
    };
    let events = t.state.lock_events[first_event..].iter_mut();
    for event in events.take_while(|event| event.change == change) {
        event.outcome = outcome.cloned();
    }
    Ok(())
}
