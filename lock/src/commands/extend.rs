//! Extends a lease.

use super::idempotency::run_once;
use crate::command::Extend;
use crate::key_set::KeySet;
use crate::limits::LEASE_MS_MAX;
use crate::lock_event::LockChange;
use crate::names::{Holder, Resource};
use crate::outcome::{Outcome, Refusal};
use crate::request::OperationKind;
use crate::state::dedup::record::Answer;
use crate::transition::Transition;

/// `keys`: if the request names several, all that the holder has locked together.
pub(super) fn run(
    t: &mut Transition<'_>,
    extend: Extend,
    keys: Option<&KeySet>,
) -> Result<Outcome, Refusal> {
    crate::mutant!(ExpiredLeaseExtended: if let Some(outcome) = extend_expired(t, &extend) { return Ok(outcome) });
    let (holder, by_ms) = (&extend.holder, extend.extend_by_ms);
    let by = (extend.caller, extend.key, holder);
    run_once(
        t,
        OperationKind::Extend,
        extend.idempotency,
        by,
        |t, resource| {
            t.state.check_keys(&resource, holder, keys)?;
            extend_lease(t, &resource, holder, by_ms)
        },
    )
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
    let termed = lock.grants.termed(fencing_token);
    if termed.is_some_and(|held| held.terms.session.is_some()) {
        return Err(Refusal::SessionLock);
    }
    let expires_at_ms = before_ms.saturating_add(by_ms);
    if expires_at_ms - now_ms > LEASE_MS_MAX {
        let left_ms = before_ms - now_ms;
        return Err(Refusal::ExtendPastLimit { left_ms });
    }
    if let Some(latest_ms) = lock.latest_end_ms(grant)
        && expires_at_ms > latest_ms
    {
        return Err(Refusal::MaxHold {
            left_ms: before_ms - now_ms,
            extendable_ms: latest_ms.saturating_sub(before_ms),
        });
    }
    let left_ms = expires_at_ms - now_ms;
    let delay_ms = termed.map_or(0, |held| held.terms.lock_delay_ms);
    let share = lock.grants.share_of(fencing_token);
    let keys = lock.grants.keys().cloned();
    t.state
        .locks
        .extend(resource, holder, expires_at_ms, now_ms);
    t.state
        .hold_off
        .note_lease(now_ms, left_ms.saturating_add(delay_ms));
    t.for_each_key(resource, keys.as_ref(), |t, resource| {
        t.state.note(
            resource,
            (holder, share),
            None,
            LockChange::Extended(fencing_token),
        );
    });
    let outcome = Outcome::Extended {
        fencing_token,
        expires_in_ms: left_ms,
    };
    Ok((outcome, Answer::Extended { fencing_token }))
}

/// Extends a lease that has expired, and that no entry has removed yet.
#[cfg(evermind_mutants)]
fn extend_expired(t: &mut Transition<'_>, extend: &Extend) -> Option<Outcome> {
    let resource = t.state.resource(extend.caller, &extend.key)?;
    let lock = t.state.locks.get(&resource)?;
    let grant = lock.grants.of(&extend.holder)?;
    // The new end counts from now, as for a lease that has not expired.
    let late_ms = t.now_ms().checked_sub(grant.expires_at_ms);
    let by_ms = late_ms.filter(|ms| *ms > 0)? + extend.extend_by_ms;
    let extended = extend_lease(t, &resource, &extend.holder, by_ms);
    extended.ok().map(|(outcome, _)| outcome)
}
