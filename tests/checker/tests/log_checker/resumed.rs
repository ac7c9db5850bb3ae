//! A wait that its node resumes is one request in two operations, and only that node may resume it.

use crate::scenario::{MINUTE_LONG, Scenario};
use evermind_checker::Check;
use evermind_checker::history::{Op, Record, Reply};

/// A holds the lock, and B waits. B's node misses the end of that wait.
fn missed() -> (Scenario, Record) {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", MINUTE_LONG);
    let waits = scenario.request("k", "b", MINUTE_LONG);
    let missed = scenario.miss_end_of_wait(waits);
    (scenario, missed)
}

#[test]
fn a_wait_whose_end_was_in_a_snapshot_is_resumed() {
    let (mut scenario, missed) = missed();
    scenario.resume(1, missed);
    scenario.request("k", "a", Op::Release);
    scenario.end();
    assert!(matches!(scenario.record("b").reply, Reply::Granted { .. }));
    let verdict = scenario.check();
    verdict.assert_clean();
    assert_eq!((verdict.operations, verdict.ambiguous), (3, 0));
}

#[test]
fn a_wait_can_be_resumed_twice() {
    let (mut scenario, missed) = missed();
    let resumed = scenario.resume(1, missed);
    let missed = scenario.miss_end_of_wait(resumed);
    scenario.resume(1, missed);
    scenario.request("k", "a", Op::Release);
    scenario.end();
    assert!(matches!(scenario.record("b").reply, Reply::Granted { .. }));
    scenario.check().assert_clean();
}

#[test]
fn w4_another_node_resumes_a_wait() {
    let (mut scenario, missed) = missed();
    scenario.resume(2, missed);
    scenario.end();
    scenario.breaks(&[Check::ExactlyOnce]);
}

#[test]
fn w4_an_answered_wait_is_resumed() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", MINUTE_LONG);
    scenario.request("k", "b", MINUTE_LONG);
    scenario.request("k", "a", Op::Release);
    let answered = scenario.record("b").clone();
    scenario.request("k", "b", Op::Release);
    scenario.resume(1, answered);
    scenario.history.records.pop();
    scenario.end();
    scenario.breaks(&[Check::ExactlyOnce]);
}
