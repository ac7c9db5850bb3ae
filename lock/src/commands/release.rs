//! Releases a lock, or ends a wait.

use super::idempotency::run_once;
use crate::command::Release;
use crate::key_set::KeySet;
use crate::lock_event::LockChange;
use crate::names::{Holder, Resource};
use crate::outcome::{HeldReason, Outcome, Refusal};
use crate::request::OperationKind;
use crate::state::dedup::record::Answer;
use crate::transition::Transition;

/// `keys`: if the request names several, all that the holder has locked together.
pub(super) fn run(
    t: &mut Transition<'_>,
    release: Release,
    keys: Option<&KeySet>,
) -> Result<Outcome, Refusal> {
    let holder = &release.holder;
    let by = (release.caller, release.key, holder);
    run_once(
        t,
        OperationKind::Release,
        release.idempotency,
        by,
        |t, resource| {
            t.state.check_keys(&resource, holder, keys)?;
            release_lock(t, &resource, holder).map(|()| (Outcome::Released, Answer::Released))
        },
    )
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
