//! The most expensive states and inputs of conditional actions.

use evermind_lock::command::{Action, KeyId, LockKeys};
use evermind_lock::conditional::{Conditional, Effect, Expected, ReceiptId, Step, Steps, Target};
use evermind_lock::limits::{
    KEY_BYTES_MAX, KEYS_PER_REQUEST_MAX, LEASE_MS_MAX, RECEIPT_BYTES_MAX, RECEIPT_MS_MAX,
    RECEIPTS_MAX, RECEIPTS_PER_TENANT_MAX, STEP_BYTES_MAX, STEPS_MAX,
};
use evermind_lock::names::{Key, LockValue};
use evermind_lock::outcome::Outcome;

use crate::locks::chain;
use crate::states::NAMES;
use crate::world::{SHORT_MS, Tenant, World, bytes, description, key, long_key, text};

pub(crate) fn value(number: usize, length: usize) -> LockValue {
    LockValue::new(text(number, length).as_bytes()).unwrap()
}

/// Returns the longest value that each of the most steps can have.
fn filling_value(number: usize) -> LockValue {
    value(number, STEP_BYTES_MAX / STEPS_MAX - key(0).as_str().len())
}

pub(crate) fn step(target: impl Into<Target>, effect: Effect) -> Step {
    Step {
        target: target.into(),
        expected: Expected::Any,
        effect,
        try_lease_ms: Some(LEASE_MS_MAX),
    }
}

/// Returns an action without an owner label, which would count towards the descriptions.
pub(crate) fn action(caller: KeyId, steps: Vec<Step>) -> Conditional {
    Conditional {
        caller,
        steps: Steps::try_from(steps).unwrap(),
        owner: None,
        is_paid: false,
    }
}

/// Returns an action that has this effect on each of its locks.
fn on_all(caller: KeyId, keys: impl Iterator<Item = Key>, effect: &Effect) -> Conditional {
    let steps = keys.map(|key| step(key, effect.clone()));
    Conditional {
        owner: description(true).owner,
        ..action(caller, steps.collect())
    }
}

fn all_keys() -> impl Iterator<Item = Key> {
    (0..STEPS_MAX).map(key)
}

fn create(lease_ms: u64) -> Effect {
    let value = filling_value(0);
    Effect::Create { value, lease_ms }
}

/// Applies an action that must not meet a conflict.
#[track_caller]
pub(crate) fn change(w: &mut World, action: Conditional) {
    let outcome = w.must(Action::Conditional(action));
    assert!(matches!(outcome, Outcome::Compared(found) if found.is_applied));
}

/// Takes 128 keys with values, and fills the queue of each, a heavy wait first. Returns an action
/// with `effect` on these keys.
fn on_crowded(w: &mut World, lease_ms: u64, effect: &Effect) -> Action {
    let tenant = &w.tenant();
    change(w, on_all(tenant.key, all_keys(), &create(lease_ms)));
    let locks: Vec<LockKeys> = all_keys().map(LockKeys::from).collect();
    let waits = locks.iter().map(|lock| w.request(tenant, lock.clone()));
    let waits: Vec<_> = waits.collect();
    w.full_clients(tenant, waits.len() * NAMES);
    w.heavy_waits(&waits);
    w.fill_queues(tenant, &locks);
    Action::Conditional(on_all(tenant.key, all_keys(), effect))
}

/// Returns an action that takes a lock, and writes a receipt for each of these numbers.
pub(crate) fn receipts(tenant: &Tenant, numbers: impl Iterator<Item = usize>) -> Conditional {
    let receipt = |number| {
        let target = Target {
            key: long_key(number),
            receipt: Some(ReceiptId(bytes(number))),
        };
        let (value, lease_ms) = (value(number, RECEIPT_BYTES_MAX), RECEIPT_MS_MAX);
        step(target, Effect::Create { value, lease_ms })
    };
    let (value, lease_ms) = (value(0, 1), LEASE_MS_MAX);
    let lock = step(key(0), Effect::Create { value, lease_ms });
    action(tenant.key, numbers.map(receipt).chain([lock]).collect())
}

pub(crate) fn create_128_grants(w: &mut World) -> Action {
    Action::Conditional(on_all(w.tenant().key, all_keys(), &create(LEASE_MS_MAX)))
}

pub(crate) fn create_replaces_128_grants(w: &mut World) -> Action {
    let action = on_all(w.tenant().key, all_keys(), &create(LEASE_MS_MAX));
    change(w, action.clone());
    Action::Conditional(action)
}

pub(crate) fn create_meets_128_expired_values(w: &mut World) -> Action {
    on_crowded(w, SHORT_MS, &create(LEASE_MS_MAX))
}

pub(crate) fn create_starts_32_grants(w: &mut World) -> Action {
    let caller = chain(w).caller;
    let keys = (0..KEYS_PER_REQUEST_MAX).map(key);
    Action::Conditional(on_all(caller, keys, &create(LEASE_MS_MAX)))
}

pub(crate) fn update_128_crowded_keys(w: &mut World) -> Action {
    let effect = Effect::Update {
        value: Some(filling_value(1)),
        lease_ms: Some(LEASE_MS_MAX),
    };
    on_crowded(w, LEASE_MS_MAX, &effect)
}

pub(crate) fn release_hands_over_128_values(w: &mut World) -> Action {
    on_crowded(w, LEASE_MS_MAX, &Effect::Release)
}

/// Each receipt has the longest key, and evicts a receipt of another tenant.
pub(crate) fn receipts_in_full_table(w: &mut World) -> Action {
    const EACH: usize = STEP_BYTES_MAX / (KEY_BYTES_MAX + RECEIPT_BYTES_MAX) - 1;
    for _ in 0..RECEIPTS_MAX / RECEIPTS_PER_TENANT_MAX {
        let tenant = w.tenant();
        for first in (0..RECEIPTS_PER_TENANT_MAX).step_by(EACH) {
            change(w, receipts(&tenant, first..first + EACH));
        }
    }
    Action::Conditional(receipts(&w.tenant(), 0..EACH))
}
