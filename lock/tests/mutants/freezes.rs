//! One scenario for each bug of freezes.

use evermind_lock::command::{Action, AddFreeze, Claim, KeySet, LockKeys};
use evermind_lock::freeze::{FreezeId, FreezeTarget};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::mutant::Mutant;
use evermind_lock::names::{Key, Reason};

use crate::scenario::{Scenario, acquire, run_twice, tenant};

/// The key of [`Scenario::acquire`], and a later one.
const KEYS: [&str; 2] = ["boiler", "pump"];

fn freeze(scenario: &mut Scenario, key: &str) {
    scenario.next(Action::AddFreeze(AddFreeze {
        caller: None,
        id: FreezeId {
            tenant: tenant(),
            target: FreezeTarget::Key(Key::new(key).expect("allowed")),
        },
        owner: None,
        reason: Reason::new("a leak").expect("allowed"),
        duration_ms: NO_EXPIRY,
        replaces: false,
    }));
}

/// Freezes the later key, and tries a claim on both keys. Returns `true` if it is granted.
fn tries_both(scenario: &mut Scenario, claim: fn(LockKeys, u64) -> Claim) -> bool {
    freeze(scenario, KEYS[1]);
    let keys = KEYS.map(|key| Key::new(key).expect("allowed")).to_vec();
    let keys = LockKeys::new(keys[0].clone(), KeySet::try_from(keys).ok());
    let Action::Acquire(mut request) = acquire("ben", 0, None) else {
        unreachable!("it is an acquire");
    };
    request.claim = claim(keys, 1_000);
    scenario.next(Action::Acquire(request)).granted().is_some()
}

#[test]
fn a_waiter_gets_a_frozen_lock() {
    let (right, wrong) = run_twice(Mutant::FreezeLetsQueuePass, || {
        let mut scenario = Scenario::begins();
        scenario.acquire("ann", 0);
        scenario.acquire("ben", 60_000);
        freeze(&mut scenario, KEYS[0]);
        scenario.release("ann");
        scenario.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn a_multi_key_request_gets_a_frozen_later_key() {
    let (right, wrong) = run_twice(Mutant::FreezeMissesLaterKeys, || {
        tries_both(&mut Scenario::begins(), Claim::exclusive)
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn a_pool_takes_a_frozen_member() {
    let (right, wrong) = run_twice(Mutant::PoolTakesFrozenMember, || {
        let mut scenario = Scenario::begins();
        scenario.acquire("ann", 0);
        tries_both(&mut scenario, Claim::any_of)
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn a_restored_table_has_no_freezes() {
    let (right, wrong) = run_twice(Mutant::FreezeLostOverSnapshot, || {
        let mut scenario = Scenario::begins();
        freeze(&mut scenario, KEYS[0]);
        scenario.restarts();
        scenario.acquire("ann", 0);
        scenario.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}
