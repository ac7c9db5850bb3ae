//! The responses about freezes and admissions, against the log.

use evermind_checker::Check;
use evermind_checker::history::freezes::{FreezeCall, FreezeOp, OWNER};
use evermind_checker::history::{Moment, NO_EXPIRY};
use evermind_lock::command::{Action, AddFreeze, RemoveFreeze};
use evermind_lock::freeze::{FreezeKey, FreezeTarget};
use evermind_lock::names::{FreezeId, Owner, Reason};
use serde_json::{Value, json};

use crate::actions::{admit, resource};
use crate::scenario::{Scenario, acquire};

const ID: &str = "sale";
const REASON: &str = "the sale";
/// A response has no entry, and the entry that succeeded has no request.
const MISMATCH: &[Check] = &[Check::Durability, Check::ExactlyOnce];

fn key() -> FreezeKey {
    FreezeKey {
        tenant: resource("k").tenant,
        id: FreezeId::new(ID).unwrap(),
    }
}

fn shown() -> Value {
    json!({
        "id": ID, "key": "k", "reason": REASON, "owner": OWNER, "frozenFor": 0, "noExpiry": true,
    })
}

/// Applies an action, and records a request for the key `k` with this response.
fn call(scenario: &mut Scenario, action: Action, op: FreezeOp, status: u16, body: Value) {
    let index = scenario.next();
    scenario.enter(None, action);
    scenario.history.freezes.push(FreezeCall {
        tenant: "team".to_owned(),
        is_first_tenant: true,
        target: FreezeTarget::Key(resource("k").key),
        op,
        invoked: Moment(0),
        returned: Moment(1),
        applied: (index - 1, index),
        status: Some(status),
        body,
    });
}

fn add(scenario: &mut Scenario, status: u16, body: Value) {
    let action = Action::AddFreeze(AddFreeze {
        caller: None,
        key: key(),
        target: FreezeTarget::Key(resource("k").key),
        owner: Owner::new(OWNER).ok(),
        reason: Reason::new(REASON).unwrap(),
        duration_ms: NO_EXPIRY,
        is_exclusive: false,
    });
    let op = FreezeOp::Add {
        id: ID.to_owned(),
        reason: REASON.to_owned(),
        duration_ms: NO_EXPIRY,
        is_exclusive: false,
    };
    call(scenario, action, op, status, body);
}

/// An operator freezes the key, and then lists the freezes.
fn frozen() -> Scenario {
    let mut scenario = Scenario::new();
    add(&mut scenario, 200, shown());
    let list = json!({"freezes": [shown()]});
    call(&mut scenario, Action::Expire, FreezeOp::List, 200, list);
    scenario
}

#[test]
fn each_change_has_one_entry_and_each_list_one_state() {
    let changed = |change: fn(&mut Vec<FreezeCall>)| {
        let mut scenario = frozen();
        change(&mut scenario.history.freezes);
        scenario
    };
    frozen().breaks(&[]);
    changed(|calls| calls[0].status = None).breaks(&[]);
    changed(|calls| calls[0].status = Some(503)).breaks(&[Check::ExactlyOnce]);
    changed(|calls| calls.push(calls[0].clone())).breaks(&[Check::Durability]);
    changed(|calls| calls[0].body["reason"] = json!("none")).breaks(MISMATCH);
    changed(|calls| calls[1].body = json!({"freezes": []})).breaks(&[Check::SpecifiedResult]);
}

#[test]
fn a_late_addition_of_a_removed_freeze_is_refused() {
    let answered = |status, body| {
        let mut scenario = frozen();
        let remove = Action::RemoveFreeze(RemoveFreeze {
            caller: None,
            key: key(),
        });
        let op = FreezeOp::Remove { id: ID.to_owned() };
        call(&mut scenario, remove, op, 200, json!({"remaining": []}));
        add(&mut scenario, status, body);
        scenario
    };
    answered(409, json!({"code": "freeze_ended"})).breaks(&[]);
    answered(409, json!({"code": "freeze_id_in_use"})).breaks(&[Check::Durability]);
    answered(200, shown()).breaks(&[Check::Durability]);
}

#[test]
fn an_admitted_waiter_overtakes_and_the_response_has_its_token() {
    let answered = |status, body| {
        let mut scenario = frozen();
        scenario.request("k", "deployment", acquire(5_000));
        scenario.request("k", "rollback", acquire(5_000));
        let op = FreezeOp::Admit {
            ticket: 2,
            freezes: vec![ID.to_owned()],
        };
        call(&mut scenario, admit("k", 2, &[ID]), op, status, body);
        scenario.wait(1_000);
        scenario.tick();
        scenario
    };
    answered(200, json!({"admitted": true, "fencingToken": 1})).breaks(&[]);
    answered(200, json!({"admitted": true, "fencingToken": 2})).breaks(MISMATCH);
    answered(409, json!({"code": "not_admissible"})).breaks(MISMATCH);
}
