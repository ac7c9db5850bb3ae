//! An acquire that a batch answered with `queued`, and its repeat.

use evermind_checker::Check;
use evermind_checker::history::{NoReply, Op};
use evermind_lock::command::OpId;

use crate::latency::{broken, passes};
use crate::scenario::{MINUTE_LONG, Scenario, acquire};

/// A holds the lock, and B is told that it is queued.
fn queued() -> (Scenario, OpId) {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(9_000));
    let index = scenario.next();
    let operation = scenario.request("k", "b", MINUTE_LONG);
    scenario.end();
    let record = scenario.record("b");
    record.log_index = Some(index);
    record.details.no_reply = Some(NoReply::Queued);
    record.details.is_batched = true;
    (scenario, operation)
}

#[test]
fn queued_names_the_entry_that_queued_the_acquire() {
    let (mut scenario, _) = queued();
    scenario.breaks(&[]);
    scenario.record("b").log_index = scenario.record("a").log_index;
    scenario.breaks(&[Check::SpecifiedResult]);
}

#[test]
fn the_position_of_a_queued_acquire_is_kept_for_about_a_second() {
    for (kept_ms, found) in [
        (100, vec![Check::QueueOrder]),
        (1_000, vec![]),
        (2_200, vec![Check::DisconnectLatency]),
    ] {
        let (mut scenario, operation) = queued();
        passes(&mut scenario, kept_ms);
        scenario.disconnect(operation, "k", "b");
        passes(&mut scenario, 100);
        assert_eq!(broken(&scenario), found, "{kept_ms} ms");
    }
}

#[test]
fn a_repeat_waits_from_the_position_of_its_queued_acquire() {
    let (mut scenario, operation) = queued();
    scenario.request("k", "c", MINUTE_LONG);
    scenario.request("k", "b", MINUTE_LONG);
    scenario.disconnect(operation, "k", "b");
    scenario.request("k", "a", Op::Release);
    scenario.request("k", "b", Op::Release);
    scenario.breaks(&[]);
    let last = Some(scenario.next() - 1);
    let records = scenario.history.records.iter_mut();
    for record in records.filter(|r| r.op == MINUTE_LONG && !r.details.is_batched) {
        record.log_index = last.map(|last| last - u64::from(record.uuid == "c"));
    }
    assert_eq!(scenario.check().count(Check::QueueOrder), 1);
}

#[test]
fn a_grant_whose_response_was_not_written_is_released() {
    for (is_released, found) in [(true, vec![]), (false, vec![Check::DisconnectLatency])] {
        let mut scenario = Scenario::new();
        let operation = scenario.request("k", "a", acquire(9_000));
        passes(&mut scenario, if is_released { 100 } else { 2_200 });
        scenario.disconnect(operation, "k", "a");
        let details = &mut scenario.record("a").details;
        (details.no_reply, details.is_batched) = (Some(NoReply::Unwritten), true);
        assert_eq!(broken(&scenario), found);
    }
}
