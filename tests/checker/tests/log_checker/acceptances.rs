//! A0 to A3: accepted releases.

use evermind_checker::Check;
use evermind_checker::history::acceptance::Acceptance;
use evermind_checker::history::{Details, Moment, Op, Record, Reply};

use crate::latency::broken;
use crate::scenario::{Scenario, TERM, acquire};

fn held(lease_ms: u64) -> Scenario {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(lease_ms));
    scenario
}

/// Accepts a release. The next request reaches the log in the same ms.
fn accept(scenario: &mut Scenario, uuid: &str) -> Record {
    let index = scenario.next() - 1;
    let now_ms = scenario.command(index).stamp.cluster_ms + 1;
    let seen = Moment(now_ms * 1_000_000);
    let acceptance = Acceptance {
        seen,
        index,
        cluster_ms: now_ms + 1,
    };
    Record {
        client: 0,
        node: 1,
        key: "k".into(),
        uuid: uuid.into(),
        idempotency: None,
        op: Op::Release,
        invoked: Moment(seen.0 - 1),
        returned: seen,
        reply: Reply::Unknown,
        log_index: None,
        details: Details {
            acceptance: Some(acceptance),
            ..Details::default()
        },
    }
}

/// Accepts a release, and commits it after `meanwhile`.
fn release(mut scenario: Scenario, uuid: &str, meanwhile: impl Fn(&mut Scenario)) -> Scenario {
    let accepted = accept(&mut scenario, uuid);
    meanwhile(&mut scenario);
    scenario.request("k", uuid, Op::Release);
    let answered = scenario.history.records.pop().unwrap();
    scenario.history.records.push(Record {
        reply: answered.reply,
        returned: answered.returned,
        ..accepted
    });
    scenario
}

fn other_request(scenario: &mut Scenario) {
    scenario.request("other", "b", acquire(5_000));
}

/// Moves the last entry to the term of another leader.
fn fail_over(scenario: &mut Scenario) {
    scenario.command(scenario.next() - 1).stamp.term = TERM + 1;
    scenario.entries.last_mut().unwrap().term = TERM + 1;
}

#[test]
fn only_a_holder_with_1_to_60_s_left_is_accepted() {
    let with = |left_ms: u64, uuid| release(held(left_ms + 2), uuid, |_| ());
    with(1_000, "a").breaks(&[]);
    with(60_000, "a").breaks(&[]);
    with(999, "a").breaks(&[Check::Acceptance]);
    with(60_001, "a").breaks(&[Check::Acceptance]);
    with(5_000, "b").breaks(&[Check::Acceptance]);
}

#[test]
fn the_body_must_be_the_outcome_in_the_log() {
    let mut scenario = release(held(5_000), "a", |_| ());
    scenario.history.records[1].reply = Reply::refused(409, "not_owner", 0);
    scenario.breaks(&[Check::SpecifiedResult]);
}

#[test]
fn a_later_operation_must_follow_the_release() {
    release(held(5_000), "a", other_request).breaks(&[Check::AcceptedOrder]);
}

#[test]
fn a_later_read_must_see_the_release_unless_the_term_ends() {
    let mut scenario = release(held(5_000), "a", |scenario| scenario.read_lock("k"));
    scenario.breaks(&[Check::Reads]);
    fail_over(&mut scenario);
    scenario.history.records[2].reply = Reply::Unknown;
    scenario.breaks(&[]);
}

#[test]
fn the_body_has_no_outcome_from_a_later_term() {
    let mut scenario = release(held(5_000), "a", |_| ());
    fail_over(&mut scenario);
    scenario.breaks(&[Check::AcceptedOrder]);
}

#[test]
fn a_release_is_lost_only_with_its_term() {
    let mut scenario = held(5_000);
    let accepted = accept(&mut scenario, "a");
    scenario.history.records.push(accepted);
    other_request(&mut scenario);
    scenario.breaks(&[Check::AcceptedCommit]);
    fail_over(&mut scenario);
    scenario.breaks(&[]);
}

#[test]
fn a_release_is_held_for_2_ms_and_not_at_all_with_a_waiter() {
    let after = |scenario, ms| broken(&release(scenario, "a", |scenario| scenario.wait(ms)));
    let awaited = || {
        let mut scenario = held(5_000);
        scenario.request("k", "b", acquire(5_000));
        scenario
    };
    assert_eq!(after(held(5_000), 2), []);
    assert_eq!(after(held(5_000), 3), [Check::AcceptedHold]);
    assert_eq!(after(awaited(), 0), []);
    assert_eq!(after(awaited(), 1), [Check::AcceptedHold]);
}

#[test]
fn a_release_with_after_is_never_accepted() {
    let mut scenario = release(held(5_000), "a", |scenario| scenario.after_ms = 100);
    let record = scenario.history.records.last_mut().unwrap();
    record.details.options.after_ms = 100;
    scenario.breaks(&[Check::Acceptance]);
}
