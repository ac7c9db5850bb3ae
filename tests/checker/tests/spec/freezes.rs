//! The limits on freezes and tombstones, and other cases that generated histories seldom reach.

use evermind_lock::command::{Action, AddFreeze, AdmitWaiter, KeyHash, KeyId, RemoveFreeze};
use evermind_lock::freeze::{FreezeKey, FreezeTarget};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::{FreezeId, Key, Owner, Reason, Resource, TenantId};
use evermind_lock::outcome::{Limit, Missing, Outcome, Refusal};

use crate::request_records::{Both, licence};

const FULL: Outcome = Outcome::Refused(Refusal::LimitReached(Limit::Freezes));
const ENDED: Outcome = Outcome::Refused(Refusal::FreezeEnded);
const UNKNOWN: Outcome = Outcome::Refused(Refusal::FreezeNotFound);

pub(crate) fn target(kind: fn(Key) -> FreezeTarget, number: u64) -> FreezeTarget {
    kind(Key::new(&number.to_string()).unwrap())
}

fn key(id: u64) -> FreezeKey {
    FreezeKey {
        tenant: TenantId::new("team").unwrap(),
        id: FreezeId::new(&id.to_string()).unwrap(),
    }
}

pub(crate) fn add(id: u64, target: FreezeTarget) -> Action {
    Action::AddFreeze(AddFreeze {
        caller: None,
        key: key(id),
        target,
        owner: None,
        reason: Reason::new("the sale").unwrap(),
        duration_ms: NO_EXPIRY,
        is_exclusive: false,
    })
}

fn remove(id: u64) -> Action {
    Action::RemoveFreeze(RemoveFreeze {
        caller: None,
        key: key(id),
    })
}

#[track_caller]
fn succeeds(both: &mut Both, action: Action) {
    let outcome = both.apply(action);
    assert!(
        matches!(outcome, Outcome::Frozen(_) | Outcome::Unfrozen(_)),
        "{outcome:?}"
    );
}

#[test]
fn a_tenant_has_at_most_1024_freezes_128_for_prefixes_and_32_for_a_target() {
    let mut both = Both::new();
    let mut fill = |first: u64, count: u64, target: fn(u64) -> FreezeTarget| {
        let add = |id| add(id, target(id));
        for id in first..first + count {
            succeeds(&mut both, add(id));
        }
        assert_eq!(both.apply(add(first + count)), FULL);
        // A repetition needs no room, and neither does a tombstone.
        succeeds(&mut both, add(first));
        succeeds(&mut both, remove(first));
        succeeds(&mut both, add(first + count));
    };
    fill(0, 32, |_| FreezeTarget::All);
    fill(1_000, 128 - 32, |id| target(FreezeTarget::Prefix, id));
    fill(2_000, 1_024 - 128, |id| target(FreezeTarget::Key, id));
}

#[test]
fn an_ended_id_is_remembered_for_one_hour() {
    let mut both = Both::new();
    succeeds(&mut both, add(1, FreezeTarget::All));
    succeeds(&mut both, remove(1));
    both.now_ms = 3_599_999;
    assert_eq!(both.apply(add(1, FreezeTarget::All)), ENDED);
    succeeds(&mut both, remove(1));
    both.now_ms = 3_600_000;
    assert_eq!(both.apply(remove(1)), UNKNOWN);
    succeeds(&mut both, add(1, target(FreezeTarget::Key, 1)));
    both.table.check_invariants();
}

#[test]
fn a_tenant_keeps_its_newest_1024_tombstones() {
    let mut both = Both::new();
    for id in (0..=1_024).rev() {
        both.now_ms += 1;
        succeeds(&mut both, add(id, FreezeTarget::All));
        succeeds(&mut both, remove(id));
    }
    assert_eq!(both.apply(remove(1_024)), UNKNOWN);
    assert_eq!(both.apply(add(1_023, FreezeTarget::All)), ENDED);
}

#[test]
fn an_admission_needs_both_permissions() {
    for (permission, missing) in [
        (Permission::Force, Missing::Freeze),
        (Permission::Freeze, Missing::Force),
    ] {
        let mut both = Both::new();
        both.apply(licence(1, None));
        both.apply(Action::CreateApiKey {
            licence: KeyHash([1; 32]),
            hash: KeyHash([9; 32]),
            terms: Some(KeyTerms {
                name: None,
                expires_ms: None,
                prefix: None,
                permissions: Permissions::of([permission]),
            }),
        });
        let outcome = both.apply(Action::AdmitWaiter(AdmitWaiter {
            caller: Some(KeyId(1)),
            resource: Resource {
                tenant: key(1).tenant,
                key: Key::new("job").unwrap(),
            },
            ticket: 1,
            freezes: vec![key(1).id],
            admitted_by: Owner::new("ann").unwrap(),
        }));
        assert_eq!(outcome, Outcome::Refused(Refusal::Forbidden(missing)));
    }
}
