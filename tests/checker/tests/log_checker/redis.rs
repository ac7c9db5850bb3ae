//! The replies of Redis clients, which name no log entry.

use evermind_checker::history::Moment;
use evermind_checker::history::redis::{RedisCall, RedisOp, RedisReply};
use evermind_checker::{Check, ClockBound, check_history};
use evermind_lock::command::{Action, KeyId, OpId};
use evermind_lock::conditional::{Conditional, Effect, Expected, Put, When};
use evermind_lock::names::{Key, LockValue, Owner};

use crate::scenario::{Scenario, acquire};

const MS: u64 = 1_000_000;

/// Applies a try for 1 s with `value`, or its release.
fn enter(scenario: &mut Scenario, value: &str, is_try: bool) {
    let value = LockValue::new(value.as_bytes()).unwrap();
    let put = Effect::Put(Put {
        when: When::Absent,
        value: value.clone(),
        lease_ms: 1_000,
        owner: Owner::new("app").ok(),
    });
    let action = Action::Conditional(Conditional {
        caller: KeyId(1),
        keys: Key::new("k").unwrap().into(),
        expected: Expected::Value(value),
        effect: if is_try { put } else { Effect::Release },
    });
    let operation = OpId {
        node: 2,
        incarnation: 1,
        sequence: scenario.next(),
    };
    scenario.enter(Some(operation), action);
}

fn call(op: RedisOp, reply: RedisReply, at_ms: u64) -> RedisCall {
    RedisCall {
        client: "app".to_owned(),
        node: 2,
        key: "k".to_owned(),
        op,
        connected: Moment(0),
        invoked: Moment(at_ms * MS),
        returned: Moment((at_ms + 1) * MS),
        applied: (2, 5),
        reply,
    }
}

fn try_with(value: &str) -> RedisOp {
    RedisOp::Try(value.to_owned(), 1_000)
}

/// One pipeline in entries 3 to 5: A gets the lock, B does not, and A releases it.
fn pipeline() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.enter(None, Action::Expire);
    for (value, is_try) in [("a", true), ("b", true), ("a", false)] {
        enter(&mut scenario, value, is_try);
    }
    scenario.history.redis.push(vec![
        call(try_with("a"), RedisReply::Ok, 99),
        call(try_with("b"), RedisReply::Null, 99),
        call(RedisOp::Release("a".to_owned()), RedisReply::Integer(1), 99),
    ]);
    scenario
}

#[test]
fn a_reply_must_be_the_result_of_its_entry() {
    let mut scenario = pipeline();
    scenario.breaks(&[]);
    scenario.history.redis[0][1].reply = RedisReply::Ok;
    scenario.breaks(&[Check::SpecifiedResult, Check::ExactlyOnce]);
}

#[test]
fn the_entry_must_lie_between_the_command_and_its_reply() {
    for applied in [(3, 5), (1, 2)] {
        let mut scenario = pipeline();
        scenario.history.redis[0][0].applied = applied;
        scenario.breaks(&[Check::Durability, Check::ExactlyOnce]);
    }
}

#[test]
fn one_entry_answers_one_command() {
    let mut scenario = pipeline();
    let again = scenario.history.redis[0][1].clone();
    scenario.history.redis.push(vec![again]);
    scenario.breaks(&[Check::ExactlyOnce]);
}

#[test]
fn an_error_has_no_effect_and_a_lost_reply_at_most_one() {
    let mut scenario = pipeline();
    scenario.history.redis[0][0].reply = RedisReply::Error("TRYAGAIN later".to_owned());
    scenario.breaks(&[Check::ExactlyOnce]);
    scenario.history.redis[0][0].reply = RedisReply::Closed;
    scenario.breaks(&[]);
    enter(&mut scenario, "a", true);
    scenario.breaks(&[Check::ExactlyOnce]);
}

#[test]
fn only_the_commands_of_one_holder_must_keep_their_order() {
    let mut scenario = pipeline();
    scenario.history.redis[0].swap(0, 1);
    scenario.breaks(&[]);
    scenario.history.redis[0].swap(1, 2);
    scenario.breaks(&[Check::RealTimeOrder]);
}

#[test]
fn a_redis_client_excludes_both_kinds_of_client_until_it_releases() {
    let overlaps = |calls: Vec<RedisCall>| {
        // A native client holds the lock from 101 ms to 599 ms.
        let mut scenario = Scenario::new();
        scenario.request("k", "native", acquire(500));
        scenario.history.redis.push(calls);
        let verdict = check_history(&scenario.history, ClockBound::EXACT, None);
        verdict.count(Check::MutualExclusion)
    };
    let granted = |value, at_ms| call(try_with(value), RedisReply::Ok, at_ms);
    let first = granted("a", 600);
    assert_eq!(overlaps(vec![granted("a", 590)]), 1);
    assert_eq!(overlaps(vec![first.clone(), granted("b", 1_590)]), 1);
    assert_eq!(overlaps(vec![first.clone(), granted("b", 1_600)]), 0);
    let renewed = call(RedisOp::Renew("a".to_owned(), 1_000), RedisReply::Ok, 700);
    assert_eq!(
        overlaps(vec![first.clone(), renewed, granted("b", 1_600)]),
        1
    );
    let released = call(RedisOp::Release("a".to_owned()), RedisReply::Closed, 700);
    assert_eq!(overlaps(vec![first, released, granted("b", 700)]), 0);
}
