//! Releases a lock, or cancels a wait.

use super::idempotency::{HolderRequest, run_once};
use crate::command::Release;
use crate::lock_event::LockChange;
use crate::names::{Holder, Resource};
use crate::outcome::{HeldReason, Outcome, Refusal};
use crate::request::OperationKind;
use crate::state::dedup::record::Answer;
use crate::transition::Transition;

pub(super) fn run(t: &mut Transition<'_>, release: &mut Release) -> Result<Outcome, Refusal> {
    let request = HolderRequest {
        kind: OperationKind::Release,
        caller: release.caller,
        keys: &release.keys,
        holder: &release.holder,
    };
    run_once(t, &request, release.idempotency.take(), |t, resource| {
        release_lock(t, resource, request.holder).map(|()| (Outcome::Released, Answer::Released))
    })
}

fn release_lock(
    t: &mut Transition<'_>,
    resource: &Resource,
    holder: &Holder,
) -> Result<(), Refusal> {
    crate::mutant!(ReleaseOfAnothersLock: if t.end_any_grant(resource) { return Ok(()) });
    match t.state.held_by(resource, holder) {
        Ok((_, grant)) => {
            let token = grant.fencing_token;
            t.end_grant(resource, token, LockChange::Released);
        }
        Err(refusal) => {
            let lock = t.state.locks.get(resource);
            let waiter = lock.and_then(|lock| lock.queue.of(holder));
            let Some(ticket) = waiter.map(|waiter| waiter.ticket) else {
                t.state.note_if_late(resource, &refusal);
                return Err(refusal);
            };
            t.refuse_wait(resource, ticket, HeldReason::ReleasedWhileWaiting);
        }
    }
    Ok(())
}
