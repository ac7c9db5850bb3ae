//! Compares the states of locks and receipts, and changes all of them or none.

mod write;

use self::write::Writer;
use super::extend::new_left_ms;
use super::idempotency::authorize;
use crate::claim::Claim;
use crate::command::LeaseChange;
use crate::conditional::{Compared, Conditional, Effect, Step, TargetState};
use crate::ids::OpId;
use crate::metering::Bill;
use crate::names::Resource;
use crate::outcome::{Outcome, Refusal};
use crate::state::State;
use crate::state::accounts::Caller;
use crate::transition::Transition;

/// A step, with its lock and the state of its target before the effects.
struct Found<'a> {
    step: &'a Step,
    resource: Resource,
    state: TargetState,
}

#[inline(never)]
pub(super) fn run(
    t: &mut Transition<'_>,
    operation: OpId,
    action: &Conditional,
) -> Result<Outcome, Refusal> {
    // 1. Check the permissions.
    let steps = action.steps.as_slice();
    let caller = &authorize(t, action.caller, &steps[0].target.key, None)?;
    for step in steps {
        caller.check_key(&step.target.key)?;
    }
    let resource_of = |step: &Step| Resource {
        tenant: caller.tenant.clone(),
        key: step.target.key.clone(),
    };
    let lock_steps = || steps.iter().filter(|step| step.target.receipt.is_none());
    for step in lock_steps() {
        for lease_ms in step.effect.lease_ms().into_iter().chain(step.try_lease_ms) {
            new_left_ms(
                0,
                LeaseChange::Set(lease_ms),
                true,
                caller.allows_long_leases,
            )?;
        }
    }

    // 2. Remove what has expired: the outcome must not depend on whether an earlier entry has.
    if t.state.is_behind() {
        for step in lock_steps() {
            t.expire_due_grants(&resource_of(step));
        }
        t.check_cleanup()?;
        for step in lock_steps() {
            let claim = Claim::exclusive(step.target.key.clone(), 1);
            t.check_queues(&resource_of(step), &claim)?;
        }
    }

    // 3. Compare.
    let find = |step| {
        let resource = resource_of(step);
        let state = t.state.target_state(&resource, step.target.receipt);
        Found {
            step,
            resource,
            state,
        }
    };
    let found: Vec<_> = steps.iter().map(find).collect();
    let is_applied = found.iter().all(|found| found.matches(t.state));

    // 4. Every refusal comes before the first change.
    if action.steps.may_grant() {
        // After a restore, a client may have released a stored lock since the backup. Spring uses
        // one value for all its locks, so its next acquire would look like a renewal.
        t.state.hold_off.check(t.now_ms())?;
    }
    let attempt = attempt(caller, steps, is_applied);
    let bill = attempt.filter(|_| !action.is_paid);
    if let Some(bill) = bill {
        t.state.accounts.check_quota(bill, t.state.wall_ms)?;
    }
    let writer = Writer::new(operation, action, caller);
    if is_applied {
        writer.check_limits(t.state, &found)?;
    }

    // 5. Apply the effects.
    if let Some(bill) = bill {
        t.charge_first(bill);
    }
    if is_applied {
        writer.apply(t, &found);
    }
    if attempt.is_some() && !(is_applied && action.steps.has_writes()) {
        writer.note_failed_try(t, &found);
    }
    Ok(Outcome::Compared(Compared {
        is_applied,
        now_ms: t.now_ms(),
        states: found.into_iter().map(|found| found.state).collect(),
    }))
}

/// Returns the bill of an acquisition attempt. Like an extend, a renewal is none.
fn attempt(caller: &Caller, steps: &[Step], is_applied: bool) -> Option<Bill> {
    let mut key_count = 0;
    let mut is_renewal = is_applied;
    for step in steps.iter().filter(|step| step.may_grant()) {
        key_count += 1;
        is_renewal &= matches!(step.effect, Effect::Update { .. } | Effect::Release);
    }
    (key_count > 0 && !is_renewal).then_some(Bill {
        licence: caller.licence,
        key_count,
        paid: 0,
    })
}

impl Found<'_> {
    /// Returns `true` if the target is as expected, and allows the effect.
    fn matches(&self, state: &State) -> bool {
        let is_allowed = match (&self.step.effect, &self.state) {
            (Effect::Create { .. }, TargetState::Stored { .. }) => {
                self.step.target.receipt.is_some() || self.is_free_after_release(state)
            }
            (Effect::Read, _)
            | (Effect::Create { .. }, TargetState::Free)
            | (Effect::Update { .. } | Effect::Release, TargetState::Stored { .. }) => true,
            (Effect::Prolong { .. }, _) => return true,
            (Effect::Release, TargetState::Foreign { .. }) => crate::mutant!(DeleteEndsNativeGrant),
            _ => false,
        };
        is_allowed && self.step.expected.matches(&self.state)
    }

    fn is_free_after_release(&self, state: &State) -> bool {
        let lock = state.locks.get(&self.resource);
        lock.is_none_or(|lock| lock.queue.first_attached().is_none())
            && !state.freezes.is_frozen(&self.resource)
    }
}
