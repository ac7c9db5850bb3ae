//! Z on the actions and events of a log.

use evermind_checker::freezes::FreezeRules;
use evermind_checker::{Check, Verdict};
use evermind_lock::command::Action;
use evermind_lock::freeze::{FreezeTarget, FreezeView};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::lock_event::{AcquireParams, EventDetails, FreezeEnd, LockChange, LockEvent};
use evermind_lock::names::{FreezeId, Reason};

use crate::actions::{admit, resource};

const TICKET: u64 = 7;
const GRANTED: LockChange = LockChange::Granted(1, Some(TICKET));
const ADMITTED: LockChange = LockChange::Admitted(1);

fn event(key: &str, change: LockChange) -> LockEvent {
    LockEvent {
        resource: resource(key),
        change,
        at_ms: 0,
        held_ms: None,
        details: None,
        asked: AcquireParams::default(),
        outcome: None,
        api_key: None,
    }
}

fn start(id: &str, key: &str) -> LockEvent {
    let freeze = FreezeView {
        id: FreezeId::new(id).unwrap(),
        target: FreezeTarget::Key(resource(key).key),
        owner: None,
        reason: Reason::new("the sale").unwrap(),
        age_ms: 0,
        expires_in_ms: NO_EXPIRY,
    };
    LockEvent {
        details: Some(Box::new(EventDetails::Freeze(freeze))),
        ..event(key, LockChange::Frozen)
    }
}

fn end(id: &str, key: &str) -> LockEvent {
    LockEvent {
        change: LockChange::Unfrozen(FreezeEnd::Removed),
        ..start(id, key)
    }
}

/// Checks entries that follow the freezes `a` and `b` of the key `k`, and `c` of the key `l`.
fn is_allowed(entries: &[(Action, &[LockEvent])]) -> bool {
    let mut rules = FreezeRules::default();
    let mut verdict = Verdict::default();
    let starts = [start("a", "k"), start("b", "k"), start("c", "l")];
    rules.check(1, None, &starts, &mut verdict);
    for ((action, events), index) in entries.iter().zip(2..) {
        rules.check(index, Some(action), events, &mut verdict);
    }
    verdict.count(Check::NoGrantUnderFreeze) == 0
}

fn admission(keys: &[&str]) -> Vec<LockEvent> {
    let events = |change| keys.iter().map(move |key| event(key, change));
    events(GRANTED).chain(events(ADMITTED)).collect()
}

#[test]
fn a_key_is_frozen_until_its_last_freeze_ends() {
    let allows = |events: &[LockEvent]| is_allowed(&[(Action::Expire, events)]);
    assert!(allows(&[event("m", GRANTED), start("d", "m")]));
    assert!(!allows(&[
        end("a", "k"),
        event("k", GRANTED),
        end("b", "k")
    ]));
    assert!(allows(&[end("a", "k"), end("b", "k"), event("k", GRANTED)]));
}

#[test]
fn an_admission_names_every_freeze_over_every_key() {
    let allows = |keys: &[&str], ids: &[&str]| {
        is_allowed(&[(admit(keys[0], TICKET, ids), &admission(keys))])
    };
    assert!(allows(&["k"], &["a", "b"]));
    assert!(!allows(&["k"], &["a", "c"]));
    assert!(allows(&["k", "l", "m"], &["a", "b", "c"]));
    assert!(!allows(&["k", "l"], &["a", "b"]));
    assert!(!allows(&["m"], &["a"]), "no freeze blocks the waiter");
}

#[test]
fn an_admission_grants_only_its_own_waiter_in_its_own_entry() {
    let action = |key, ticket| admit(key, ticket, &["a", "b", "c"]);
    let own = admission(&["k"]);
    assert!(is_allowed(&[(action("k", TICKET), &own)]));
    assert!(!is_allowed(&[(action("k", TICKET + 1), &own)]));
    // A pool gets another member than the named one.
    assert!(!is_allowed(&[(action("l", TICKET), &own)]));
    // The history does not record the admission.
    assert!(!is_allowed(&[(action("k", TICKET), &own[..1])]));
    assert!(!is_allowed(&[
        (action("k", TICKET), &[]),
        (Action::Expire, &own)
    ]));
    for ticket in [None, Some(TICKET + 1)] {
        let mut both = own.clone();
        both.push(event("k", LockChange::Granted(2, ticket)));
        assert!(!is_allowed(&[(action("k", TICKET), &both)]));
    }
}
