//! Conditional actions on locks that have a value, and on their receipts.

use evermind_lock::command::{Action, KeyId};
use evermind_lock::conditional::{
    self, Conditional, Effect, Expected, ReceiptId, Steps, Target, TargetState,
};
use evermind_lock::limits::{LEASE_MS_MAX, RECEIPT_BYTES_MAX, STEPS_MAX, VALUE_BYTES_MAX};
use evermind_lock::names::{LockValue, Owner};

use super::locks::LONG_LEASES;
use crate::names;
use crate::step::Step;

/// Returns a conditional action.
pub(crate) fn conditional(step: &mut Step<'_>) -> Action {
    // Half of the actions follow up on the last one, as its client would.
    let mut earlier = step.log.entries.iter().rev();
    let last = earlier.find_map(|(_, command)| match &command.action {
        Action::Conditional(last) => Some(last),
        _ => None,
    });
    let (caller, targets) = match last.filter(|_| step.choices.percent(50)) {
        Some(last) => {
            let steps = last.steps.as_slice().iter();
            (last.caller, steps.map(|one| one.target.clone()).collect())
        }
        None => (step.caller(), targets(step)),
    };
    on_targets(step, caller, targets)
}

/// Returns a conditional action with one step for each of these distinct targets.
pub(crate) fn on_targets(step: &mut Step<'_>, caller: KeyId, targets: Vec<Target>) -> Action {
    // The share of careless steps. One of them is enough for a conflict.
    let careless_percent = step.choices.pick(&[0, 0, 0, 30, 100]);
    let prolong_percent = step.choices.pick(&[0, 0, 0, 70]);
    let try_lease_ms = step.choices.percent(40).then(|| lease_ms(step));
    // One lease in several keeps a large action from being refused for a long lock.
    let lease_ms = lease_ms(step);
    let is_small = targets.len() <= 8;
    let mut steps = Vec::new();
    for target in targets {
        let state = seen(step, caller, &target);
        let is_careless = step.choices.percent(careless_percent);
        let value = value(step, &target, is_small);
        let (expected, effect) = if step.choices.percent(prolong_percent) {
            let is_other = step.choices.percent(50);
            (
                expected(step, &state, is_other.then_some(&value)),
                Effect::Prolong { lease_ms },
            )
        } else {
            (
                expected(step, &state, is_careless.then_some(&value)),
                effect(step, (!is_careless).then_some(&state), value, lease_ms),
            )
        };
        steps.push(conditional::Step {
            expected,
            effect,
            try_lease_ms: try_lease_ms.filter(|_| step.choices.percent(80)),
            target,
        });
    }
    // Only a change of a lock can write a receipt.
    if !steps
        .iter()
        .any(|one| one.target.receipt.is_none() && one.effect != Effect::Read)
    {
        for one in steps.iter_mut().filter(|one| one.effect != Effect::Release) {
            one.effect = Effect::Read;
        }
    }
    let owner = step.choices.maybe(50, 0..=1);
    Action::Conditional(Conditional {
        caller,
        steps: Steps::try_from(steps).expect("valid steps"),
        owner: owner.and_then(|number| Owner::new(&format!("owner-{number}")).ok()),
        is_paid: step.choices.percent(15),
    })
}

fn targets(step: &mut Step<'_>) -> Vec<Target> {
    // Floods use the keys from 10.
    let first = step.choices.maybe(20, 0..=13).unwrap_or_else(|| step.key());
    let most = STEPS_MAX as u64;
    let counts = [(28, 1..=1), (8, 2..=3), (1, 4..=most - 1), (1, most..=most)];
    let count = step.choices.weighted(&counts);
    let count = step.choices.within(count);
    let keys = (0..count).map(|offset| names::key(first.wrapping_add(offset)));
    let mut targets: Vec<Target> = keys.map(Target::from).collect();
    for number in 0..2 {
        if targets.len() < STEPS_MAX && step.choices.percent(20) {
            targets.push(Target {
                key: names::key(first),
                receipt: Some(ReceiptId(names::bytes(number))),
            });
        }
    }
    if targets[targets.len() - 1].receipt.is_some() && step.choices.percent(20) {
        targets.remove(0);
    }
    targets
}

/// Returns the state of a target before this step, as a node would read it.
fn seen(step: &Step<'_>, caller: KeyId, target: &Target) -> TargetState {
    let key = step.table.api_key_by_id(caller);
    key.map_or(TargetState::Free, |key| {
        step.table.target_state(&key.tenant, target)
    })
}

/// Returns one of a few values. Only a small action has room for the longest.
fn value(step: &mut Step<'_>, target: &Target, is_small: bool) -> LockValue {
    let longest = if is_small && target.receipt.is_none() {
        VALUE_BYTES_MAX
    } else {
        RECEIPT_BYTES_MAX
    };
    let long = [b'a'; VALUE_BYTES_MAX];
    let values: [(u64, &[u8]); 5] = [
        (6, b"a"),
        (3, b"ab"),
        (3, b"\xff\0"),
        (1, b""),
        (1, &long[..longest]),
    ];
    LockValue::new(step.choices.weighted(&values)).expect("a value")
}

/// Returns an expectation that `state` meets. With a `guess` for the value, returns any.
fn expected(step: &mut Step<'_>, state: &TargetState, guess: Option<&LockValue>) -> Expected {
    let mut all = vec![Expected::Any, Expected::Taken, Expected::Foreign];
    all.push(Expected::State(state.clone()));
    if let TargetState::Stored {
        fencing_token,
        value,
        expires_at_ms,
    } = state
    {
        all.push(Expected::Value(value.clone()));
        // The token or the expiry alone differs.
        for (fencing_token, expires_at_ms) in [
            (fencing_token ^ 1, *expires_at_ms),
            (*fencing_token, expires_at_ms ^ 1),
        ] {
            let value = value.clone();
            all.push(Expected::State(TargetState::Stored {
                fencing_token,
                value,
                expires_at_ms,
            }));
        }
    }
    match guess {
        Some(value) => all.extend([
            Expected::Value(value.clone()),
            Expected::State(TargetState::Free),
        ]),
        None => all.retain(|expected| expected.matches(state)),
    }
    step.choices.pick(&all)
}

/// Returns an effect that `state` allows, or any effect without a state.
fn effect(
    step: &mut Step<'_>,
    state: Option<&TargetState>,
    value: LockValue,
    lease_ms: u64,
) -> Effect {
    let kinds = match state {
        Some(TargetState::Foreign { .. }) => 0..=0,
        Some(TargetState::Free) => 0..=3,
        Some(TargetState::Stored { .. }) => 0..=11,
        None => 0..=9,
    };
    match step.choices.within(kinds) {
        0 => Effect::Read,
        1..=3 => Effect::Create { value, lease_ms },
        4..=6 => Effect::Release,
        _ => Effect::Update {
            value: step.choices.percent(50).then_some(value),
            lease_ms: step.choices.percent(70).then_some(lease_ms),
        },
    }
}

fn lease_ms(step: &mut Step<'_>) -> u64 {
    if step.choices.percent(15) {
        return step.choices.sample(LONG_LEASES);
    }
    step.choices.sample(&[
        (1, 0..=1),
        (8, 1..=4_000),
        (2, 60_000..=60_000),
        (1, LEASE_MS_MAX - 1_000..=LEASE_MS_MAX),
    ])
}
