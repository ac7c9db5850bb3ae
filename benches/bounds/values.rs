//! The most expensive states and inputs of conditional actions.

use evermind_lock::command::{Action, LockKeys};
use evermind_lock::conditional::{Conditional, Effect, Expected, Put, When};
use evermind_lock::limits::{KEYS_PER_REQUEST_MAX, LEASE_MS_MAX, VALUE_BYTES_MAX};
use evermind_lock::names::LockValue;
use evermind_lock::outcome::Outcome;

use crate::locks::chain;
use crate::states::{NAMES, key_set};
use crate::world::{SHORT_MS, Tenant, World, description, key, text};

fn long_value(number: usize) -> LockValue {
    LockValue::new(text(number, VALUE_BYTES_MAX).as_bytes()).unwrap()
}

/// Returns an action that grants each key, or replaces the value that [`take`] has given it.
pub(crate) fn put(tenant: &Tenant, keys: LockKeys, value: usize, lease_ms: u64) -> Conditional {
    Conditional {
        caller: tenant.key,
        keys,
        expected: Expected::Value(long_value(0)),
        effect: Effect::Put(Put {
            when: When::AbsentOrEqual,
            value: long_value(value),
            lease_ms,
            owner: description(true).owner,
        }),
    }
}

/// Applies an action that must change all its keys.
#[track_caller]
pub(crate) fn change(w: &mut World, action: Conditional) {
    let key_count = action.keys.count();
    let outcome = w.must(Action::Conditional(action));
    assert!(matches!(outcome, Outcome::Compared(found) if found.changed == key_count));
}

/// Takes 64 keys with values, and fills the queue of each, a heavy wait first.
fn take(w: &mut World, tenant: &Tenant, lease_ms: u64) {
    change(w, put(tenant, key_set(0), 0, lease_ms));
    let locks: Vec<LockKeys> = (0..KEYS_PER_REQUEST_MAX).map(|n| key(n).into()).collect();
    let waits = locks.iter().map(|lock| w.request(tenant, lock.clone()));
    let waits: Vec<_> = waits.collect();
    w.full_clients(tenant, waits.len() * NAMES);
    w.heavy_waits(&waits);
    w.fill_queues(tenant, &locks);
}

pub(crate) fn put_grants_64_keys(w: &mut World) -> Action {
    let tenant = w.tenant();
    Action::Conditional(put(&tenant, key_set(0), 0, LEASE_MS_MAX))
}

pub(crate) fn put_renews_64_crowded_keys(w: &mut World) -> Action {
    let tenant = w.tenant();
    take(w, &tenant, LEASE_MS_MAX);
    Action::Conditional(put(&tenant, key_set(0), 1, LEASE_MS_MAX))
}

pub(crate) fn put_meets_64_expired_values(w: &mut World) -> Action {
    let tenant = w.tenant();
    take(w, &tenant, SHORT_MS);
    Action::Conditional(put(&tenant, key_set(0), 1, LEASE_MS_MAX))
}

pub(crate) fn put_starts_32_grants(w: &mut World) -> Action {
    let acquire = chain(w);
    Action::Conditional(Conditional {
        caller: acquire.caller,
        ..put(&w.tenant(), acquire.claim.lock_keys(), 0, LEASE_MS_MAX)
    })
}

pub(crate) fn release_hands_over_64_values(w: &mut World) -> Action {
    let tenant = w.tenant();
    take(w, &tenant, LEASE_MS_MAX);
    Action::Conditional(Conditional {
        effect: Effect::Release,
        ..put(&tenant, key_set(0), 0, 0)
    })
}
