//! Conditional actions on locks that have a value.

use evermind_lock::command::{Action, LockKeys};
use evermind_lock::conditional::{Conditional, Effect, Expected, Put, When};
use evermind_lock::limits::{LEASE_MS_MAX, NO_EXPIRY, VALUE_BYTES_MAX};
use evermind_lock::names::{LockValue, Owner};

use super::locks::LONG_LEASES;
use crate::names;
use crate::step::Step;

/// Returns a conditional action.
pub(crate) fn conditional(step: &mut Step<'_>) -> Action {
    let mut action = Conditional {
        caller: step.caller(),
        keys: keys(step),
        expected: match step.choices.within(0..=3) {
            0 => Expected::Any,
            1 => Expected::Prefix(value(step)),
            _ => Expected::Value(value(step)),
        },
        effect: effect(step),
    };
    // Half of the actions follow up on the last put, as its client would.
    let mut earlier = step.log.entries.iter().rev();
    let last = earlier.find_map(|(_, command)| match &command.action {
        Action::Conditional(last) => match &last.effect {
            Effect::Put(put) => Some((last, put)),
            _ => None,
        },
        _ => None,
    });
    if let Some((last, put)) = last.filter(|_| step.choices.percent(50)) {
        action.caller = last.caller;
        action.keys = last.keys.clone();
        if step.choices.percent(70) {
            action.expected = Expected::Value(put.value.clone());
        }
        // These effects must ignore a lock without expiry, which is rare.
        if put.lease_ms == NO_EXPIRY && step.choices.percent(40) {
            let effects = [Effect::AddToLease(1_000), Effect::ResetLease(1_000)];
            action.effect = step.choices.pick(&effects);
        }
    }
    Action::Conditional(action)
}

fn keys(step: &mut Step<'_>) -> LockKeys {
    // Floods use the keys from 10.
    let first = step.choices.maybe(20, 0..=13).unwrap_or_else(|| step.key());
    let count = step
        .choices
        .weighted(&[(14, 1..=1), (4, 2..=3), (1, 4..=63), (1, 64..=64)]);
    let count = step.choices.within(count);
    names::keys((0..count).map(|offset| first.wrapping_add(offset)))
}

/// Returns one of a few values, of which some are prefixes of others.
fn value(step: &mut Step<'_>) -> LockValue {
    let values: [(u64, &[u8]); 5] = [
        (6, b"a"),
        (3, b"ab"),
        (3, b"\xff\0"),
        (1, b""),
        (1, &[b'a'; VALUE_BYTES_MAX]),
    ];
    LockValue::new(step.choices.weighted(&values)).expect("a value")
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

fn effect(step: &mut Step<'_>) -> Effect {
    match step.choices.within(0..=11) {
        0 => Effect::Read,
        1 => Effect::SetLease(lease_ms(step)),
        2 => Effect::ResetLease(lease_ms(step)),
        3 => Effect::AddToLease(lease_ms(step)),
        4 | 5 => Effect::Release,
        _ => {
            let conditions = [
                (3, When::Absent),
                (1, When::Equal),
                (2, When::AbsentOrEqual),
            ];
            let owner = step.choices.maybe(50, 0..=1);
            Effect::Put(Put {
                when: step.choices.weighted(&conditions),
                value: value(step),
                lease_ms: lease_ms(step),
                owner: owner.and_then(|number| Owner::new(&format!("owner-{number}")).ok()),
            })
        }
    }
}
