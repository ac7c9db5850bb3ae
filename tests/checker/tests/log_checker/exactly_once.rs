//! W4: operations that take effect twice, or that no client sent.

use std::sync::Arc;

use evermind_checker::Check;
use evermind_checker::history::Reply;
use evermind_lock::command::Action;
use evermind_lock::names::Holder;

use crate::scenario::{EXTEND, Scenario, acquire, queue_of_three};

#[test]
fn a_retried_extension_extends_again() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(1_000));
    scenario.request_with_key("k", "a", EXTEND, Some("once"));
    scenario.request_with_key("k", "a", EXTEND, Some("once"));
    scenario.check().assert_clean();
    match &mut scenario.history.records[2].reply {
        Reply::Extended { expires_in_ms, .. } => *expires_in_ms += 500,
        other => panic!("{other:?}"),
    }
    scenario.breaks(&[Check::ExactlyOnce]);
}

#[test]
fn two_replies_from_one_operation() {
    let mut scenario = queue_of_three();
    let again = scenario.record("b").clone();
    scenario.history.records.push(again);
    scenario.breaks(&[Check::ExactlyOnce]);
}

#[test]
fn an_operation_that_no_client_sent() {
    let mut scenario = queue_of_three();
    scenario.request("k", "d", acquire(1_000));
    scenario.history.records.pop();
    // Another node replied that nothing was done.
    let mut record = scenario.record("a").clone();
    record.uuid = "d".into();
    record.op = acquire(1_000);
    record.log_index = None;
    record.reply = Reply::refused(503, "no_leader", 0);
    scenario.history.records.push(record);
    scenario.breaks(&[Check::ExactlyOnce]);
}

#[test]
fn two_operations_under_one_id() {
    let mut scenario = queue_of_three();
    let next = scenario.next();
    scenario.request("l", "z", acquire(1_000));
    let again = scenario.command(next).command.clone();
    scenario.enter(again.operation.map(|o| o.id), again.action.clone());
    scenario.check().assert_clean();
    match &mut Arc::make_mut(&mut scenario.command(next + 1).command).action {
        Action::Acquire(acquire) => acquire.holder = Holder::new("y").unwrap(),
        other => panic!("{other:?}"),
    }
    scenario.breaks(&[Check::ExactlyOnce]);
}

#[test]
fn usage_is_charged_twice() {
    let scenario = queue_of_three();
    let mut ends = scenario.ends();
    for used in ends.used.get_mut(&2).unwrap().values_mut() {
        *used += 1;
    }
    let verdict = scenario.check_with(&ends);
    assert_eq!(verdict.count(Check::ExactlyOnce), 1, "{verdict}");
    assert_eq!(verdict.violations.len(), 1, "{verdict}");
}
