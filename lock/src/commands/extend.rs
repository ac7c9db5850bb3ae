//! Extends a lease.

use super::idempotency::{HolderRequest, run_once};
use crate::command::Extend;
use crate::limits::LEASE_MS_MAX;
use crate::lock_event::LockChange;
use crate::names::{Holder, Resource};
use crate::outcome::{Outcome, Refusal};
use crate::request::OperationKind;
use crate::state::Subject;
use crate::state::dedup::record::Answer;
use crate::transition::Transition;

pub(super) fn run(t: &mut Transition<'_>, extend: &mut Extend) -> Result<Outcome, Refusal> {
    crate::mutant!(ExpiredLeaseExtended: if let Some(outcome) = extend_expired(t, extend) { return Ok(outcome) });
    let request = HolderRequest {
        kind: OperationKind::Extend,
        caller: extend.caller,
        keys: &extend.keys,
        holder: &extend.holder,
    };
    run_once(t, &request, extend.idempotency.take(), |t, resource| {
        extend_lease(t, resource, request.holder, extend.extend_by_ms)
    })
}

fn extend_lease(
    t: &mut Transition<'_>,
    resource: &Resource,
    holder: &Holder,
    by_ms: u64,
) -> Result<(Outcome, Answer), Refusal> {
    let now_ms = t.now_ms();
    let (lock, grant) = match t.state.held_by(resource, holder) {
        Ok(held) => held,
        Err(refusal) => {
            t.state.note_if_late(resource, &refusal);
            return Err(refusal);
        }
    };
    let (fencing_token, before_ms) = (grant.fencing_token, grant.expires_at_ms);
    let options = lock.grants.options_of(fencing_token);
    if options.session.is_some() {
        return Err(Refusal::SessionLock);
    }
    let expires_at_ms = before_ms.saturating_add(by_ms);
    if expires_at_ms - now_ms > LEASE_MS_MAX {
        let left_ms = before_ms - now_ms;
        return Err(Refusal::ExtendPastLimit { left_ms });
    }
    if let Some((latest_ms, writer)) = lock.latest_end_ms(grant, now_ms)
        && expires_at_ms > latest_ms
    {
        return Err(Refusal::MaxHold {
            left_ms: before_ms - now_ms,
            extendable_ms: latest_ms.saturating_sub(before_ms),
            writer,
        });
    }
    let left_ms = expires_at_ms - now_ms;
    let (delay_ms, mode, keys) = (options.lock_delay_ms, options.mode, options.keys.clone());
    t.state
        .locks
        .extend(resource, holder, expires_at_ms, now_ms);
    t.state
        .hold_off
        .note_lease(now_ms, left_ms.saturating_add(delay_ms));
    let change = LockChange::Extended(fencing_token);
    let subject = Subject::holder(holder, mode, keys.as_ref());
    t.state.note(&resource.lead(keys.as_ref()), subject, change);
    let outcome = Outcome::Extended {
        fencing_token,
        expires_in_ms: left_ms,
    };
    Ok((outcome, Answer::Extended { fencing_token }))
}

/// Seeded bug: extends an expired lease that is still stored.
#[cfg(evermind_mutants)]
fn extend_expired(t: &mut Transition<'_>, extend: &Extend) -> Option<Outcome> {
    let resource = t.state.resource(extend.caller, extend.keys.first())?;
    let lock = t.state.locks.get(&resource)?;
    let grant = lock.grants.of(&extend.holder)?;
    // The new end counts from now, as for a lease that has not expired.
    let late_ms = t.now_ms().checked_sub(grant.expires_at_ms);
    let by_ms = late_ms.filter(|ms| *ms > 0)? + extend.extend_by_ms;
    let extended = extend_lease(t, &resource, &extend.holder, by_ms);
    extended.ok().map(|(outcome, _)| outcome)
}
