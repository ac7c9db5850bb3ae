//! Compares the values of locks, and grants, extends or releases them.

mod put;
mod target;

use self::put::PutRequest;
use self::target::{Case, Target, summary};
use super::extend::{new_left_ms, set_lease};
use super::idempotency::authorize;
use crate::claim::{Claim, NO_OPTIONS};
use crate::command::LeaseChange;
use crate::conditional::{Conditional, Effect};
use crate::ids::OpId;
use crate::limits::NO_EXPIRY;
use crate::lock_event::LockChange;
use crate::names::{Holder, Resource};
use crate::outcome::{Outcome, Refusal};
use crate::state::accounts::Caller;
use crate::transition::Transition;

#[inline(never)]
pub(super) fn run(
    t: &mut Transition<'_>,
    operation: OpId,
    action: &Conditional,
) -> Result<Outcome, Refusal> {
    // 1. Remove what has expired: the outcome must not depend on whether an earlier entry has.
    let caller = &authorize(t, action.caller, action.keys.first(), action.keys.set())?;
    let lead = Resource {
        identity: caller.identity.clone(),
        key: action.keys.first().clone(),
    };
    let keys = action.keys.set();
    if t.state.is_behind() {
        for resource in lead.each(keys) {
            t.expire_due_grants(&resource);
        }
        t.check_cleanup()?;
        t.check_queues(&lead, &Claim::exclusive(action.keys.clone(), 1))?;
    }

    // 2. Compare.
    let targets: Vec<_> = lead
        .each(keys)
        .map(|resource| Target::compare(t.state, resource.into_owned(), &action.expected))
        .collect();
    let targets = targets.as_slice();
    let mut compared = summary(targets);

    // 3. Apply the effect. Every refusal comes before the first change.
    compared.changed = match &action.effect {
        Effect::Read => {
            if let Case::Equal { value, .. } = &targets[0].case {
                compared.value = Some(value.clone());
            }
            0
        }
        Effect::Put(put) => {
            let request = PutRequest {
                operation,
                action,
                put,
                caller,
                targets,
                found: &compared,
            };
            request.apply(t)?
        }
        Effect::ResetLease(_) | Effect::AddToLease(_) if targets.iter().any(has_no_expiry) => 0,
        Effect::SetLease(ms) | Effect::ResetLease(ms) => {
            extend(t, caller, targets, LeaseChange::Set(*ms))?
        }
        Effect::AddToLease(ms) => extend(t, caller, targets, LeaseChange::Add(*ms))?,
        Effect::Release => {
            crate::mutant!(DeleteEndsNativeGrant: end_native_grant(t, action, &lead));
            for target in targets {
                if let Case::Equal { token, .. } = target.case {
                    t.end_grant(&target.resource, token, LockChange::Released);
                }
            }
            compared.equal
        }
    };
    Ok(Outcome::Compared(compared))
}

fn has_no_expiry(target: &Target) -> bool {
    target.left_ms == NO_EXPIRY
}

/// Changes the leases if all keys are equal. Returns the number of changed keys.
fn extend(
    t: &mut Transition<'_>,
    caller: &Caller,
    targets: &[Target],
    change: LeaseChange,
) -> Result<u32, Refusal> {
    let mut tokens = Vec::new();
    for target in targets {
        let Case::Equal { token, .. } = target.case else {
            t.state.note_if_late(&target.resource, &Refusal::NotOwner);
            return Ok(0);
        };
        tokens.push(token);
    }
    let leases = targets
        .iter()
        .map(|target| new_left_ms(target.left_ms, change, true, caller.allows_long_leases))
        .collect::<Result<Vec<_>, _>>()?;
    let mut changed = 0;
    for ((target, token), left_ms) in targets.iter().zip(tokens).zip(leases) {
        let holder = Holder::of_value(token);
        set_lease(t, &target.resource, &holder, token, &NO_OPTIONS, left_ms);
        changed += 1;
    }
    Ok(changed)
}

/// Seeded bug: a release of any value also ends a grant that has none.
#[cfg(evermind_mutants)]
fn end_native_grant(t: &mut Transition<'_>, action: &Conditional, resource: &Resource) {
    let lock = t.state.locks.get(resource);
    let native = lock.filter(|lock| lock.grants.value().is_none());
    if action.expected == crate::conditional::Expected::Any
        && let Some((token, _)) = native.and_then(|lock| t.state.shown(lock))
    {
        t.end_grant(resource, token, LockChange::Released);
    }
}
