//! The responses about freezes against the log, and Z on events.

use evermind_checker::freezes::FreezeRules;
use evermind_checker::history::freezes::{FreezeCall, FreezeOp, OWNER};
use evermind_checker::history::{Moment, NO_EXPIRY};
use evermind_checker::{Check, Verdict};
use evermind_lock::command::{Action, AddFreeze};
use evermind_lock::freeze::{FreezeId, FreezeTarget, FreezeView};
use evermind_lock::lock_event::{AcquireParams, EventDetails, FreezeEnd, LockChange, LockEvent};
use evermind_lock::names::{Owner, Reason};
use serde_json::json;

use crate::actions::resource;
use crate::scenario::Scenario;

const REASON: &str = "the sale";

/// An operator freezes every key, and then lists the freezes.
fn frozen() -> Scenario {
    let mut scenario = Scenario::new();
    let index = scenario.next();
    let add = AddFreeze {
        caller: None,
        id: FreezeId {
            tenant: resource("k").tenant,
            target: FreezeTarget::All,
        },
        owner: Owner::new(OWNER).ok(),
        reason: Reason::new(REASON).unwrap(),
        duration_ms: NO_EXPIRY,
        replaces: false,
    };
    scenario.enter(None, Action::AddFreeze(add));
    let add = FreezeCall {
        tenant: "team".to_owned(),
        is_first_tenant: true,
        target: FreezeTarget::All,
        op: FreezeOp::Add {
            reason: REASON.to_owned(),
            duration_ms: NO_EXPIRY,
            replaces: false,
        },
        invoked: Moment(0),
        returned: Moment(1),
        applied: (index - 1, index),
        status: Some(200),
        body: json!({"prefix": "", "reason": REASON, "owner": OWNER, "frozenFor": 0, "noExpiry": true}),
    };
    let list = FreezeCall {
        op: FreezeOp::List,
        applied: (index, index),
        body: json!({"freezes": [add.body]}),
        ..add.clone()
    };
    scenario.history.freezes = vec![add, list];
    scenario
}

#[test]
fn each_change_has_one_entry_and_each_body_one_state() {
    let changed = |change: fn(&mut Vec<FreezeCall>)| {
        let mut scenario = frozen();
        change(&mut scenario.history.freezes);
        scenario
    };
    frozen().breaks(&[]);
    changed(|calls| calls[0].status = None).breaks(&[]);
    changed(|calls| calls[0].status = Some(503)).breaks(&[Check::ExactlyOnce]);
    changed(|calls| calls.push(calls[0].clone())).breaks(&[Check::Durability]);
    changed(|calls| calls[0].body["reason"] = json!("none")).breaks(&[Check::SpecifiedResult]);
    changed(|calls| calls[1].body = json!({"freezes": []})).breaks(&[Check::SpecifiedResult]);
}

fn event(change: LockChange) -> LockEvent {
    let freeze = FreezeView {
        target: FreezeTarget::All,
        owner: None,
        reason: Reason::new(REASON).unwrap(),
        age_ms: 0,
        expires_in_ms: NO_EXPIRY,
    };
    let is_grant = matches!(change, LockChange::Granted(..));
    LockEvent {
        resource: resource("k"),
        change,
        at_ms: 0,
        held_ms: None,
        details: (!is_grant).then(|| Box::new(EventDetails::Freeze(freeze))),
        asked: AcquireParams::default(),
        outcome: None,
    }
}

#[test]
fn no_grant_comes_between_the_events_of_a_freeze() {
    let violations = |changes: [LockChange; 3]| {
        let mut verdict = Verdict::default();
        FreezeRules::default().check(1, &changes.map(event), &mut verdict);
        verdict.count(Check::NoGrantUnderFreeze)
    };
    let (start, end) = (LockChange::Frozen, LockChange::Unfrozen(FreezeEnd::Removed));
    let grant = LockChange::Granted(1, None);
    assert_eq!(violations([grant, start, end]), 0);
    assert_eq!(violations([start, grant, end]), 1);
    assert_eq!(violations([start, end, grant]), 0);
}
