//! One scenario for each bug of freezes.

use evermind_lock::command::{
    Action, AddFreeze, AdmitWaiter, Claim, KeySet, LockKeys, RemoveFreeze,
};
use evermind_lock::freeze::{FreezeKey, FreezeTarget};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::mutant::Mutant;
use evermind_lock::names::{FreezeId, Key, Owner, Reason};

use crate::scenario::{Scenario, acquire, resource, run_twice, tenant};

/// The key of [`Scenario::acquire`], and a later one.
const KEYS: [&str; 2] = ["boiler", "pump"];

fn freeze_key(id: &str) -> FreezeKey {
    FreezeKey {
        tenant: tenant(),
        id: FreezeId::new(id).expect("allowed"),
    }
}

fn freeze(scenario: &mut Scenario, id: &str, key: &str) {
    scenario.next(Action::AddFreeze(AddFreeze {
        caller: None,
        key: freeze_key(id),
        target: FreezeTarget::Key(Key::new(key).expect("allowed")),
        owner: None,
        reason: Reason::new("a leak").expect("allowed"),
        duration_ms: NO_EXPIRY,
        is_exclusive: false,
    }));
}

/// Freezes the later key, and tries a claim on both keys. Returns `true` if it is granted.
fn tries_both(scenario: &mut Scenario, claim: fn(LockKeys, u64) -> Claim) -> bool {
    freeze(scenario, "leak", KEYS[1]);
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
        freeze(&mut scenario, "leak", KEYS[0]);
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
        freeze(&mut scenario, "leak", KEYS[0]);
        scenario.restarts();
        scenario.acquire("ann", 0);
        scenario.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn a_late_addition_revives_a_removed_freeze() {
    let (right, wrong) = run_twice(Mutant::EndedFreezeRevived, || {
        let mut scenario = Scenario::begins();
        freeze(&mut scenario, "leak", KEYS[0]);
        scenario.next(Action::RemoveFreeze(RemoveFreeze {
            caller: None,
            key: freeze_key("leak"),
        }));
        freeze(&mut scenario, "leak", KEYS[0]);
        scenario.acquire("ann", 0);
        scenario.is_held()
    });
    assert_eq!((right, wrong), (true, false));
}

#[test]
fn an_admission_passes_a_freeze_that_it_does_not_name() {
    let (right, wrong) = run_twice(Mutant::AdmissionPassesAnyFreeze, || {
        let mut scenario = Scenario::begins();
        freeze(&mut scenario, "leak", KEYS[0]);
        freeze(&mut scenario, "audit", KEYS[0]);
        scenario.acquire("ann", 60_000);
        scenario.next(Action::AdmitWaiter(AdmitWaiter {
            caller: None,
            resource: resource(),
            ticket: 1,
            freezes: vec![freeze_key("leak").id],
            admitted_by: Owner::new("ben").expect("allowed"),
        }));
        scenario.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}
