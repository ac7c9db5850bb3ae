//! The replies of Redis clients, which name no log entry.

use evermind_checker::history::Moment;
use evermind_checker::history::redis::{RedisCall, RedisOp, RedisReply};
use evermind_checker::{Check, ClockBound, check_history};
use evermind_lock::command::{Action, KeyId, OpId};
use evermind_lock::conditional::{Conditional, Effect, Expected, Step, Steps, TargetState};
use evermind_lock::names::{Key, LockValue, Owner};

use crate::scenario::{Scenario, acquire};

const MS: u64 = 1_000_000;

fn stored(value: &str) -> LockValue {
    LockValue::new(format!("s{value}").as_bytes()).unwrap()
}

/// Applies a try for 1 s with `value`, or its release.
fn enter(scenario: &mut Scenario, value: &str, is_try: bool) {
    let effect = if is_try {
        create(value)
    } else {
        Effect::Release
    };
    apply(scenario, effect, is_try, false);
}

fn create(value: &str) -> Effect {
    Effect::Create {
        value: stored(value),
        lease_ms: 1_000,
    }
}

fn set_lease(lease_ms: u64) -> Effect {
    Effect::Update {
        value: None,
        lease_ms: Some(lease_ms),
    }
}

/// Applies an effect. A grant expects a free lock, and all other effects expect any state.
fn apply(scenario: &mut Scenario, effect: Effect, is_try: bool, is_paid: bool) {
    let step = Step {
        target: Key::new("k").unwrap().into(),
        expected: match effect {
            Effect::Create { .. } => Expected::State(TargetState::Free),
            _ => Expected::Any,
        },
        effect,
        try_lease_ms: is_try.then_some(1_000),
    };
    let action = Action::Conditional(Conditional {
        caller: KeyId(1),
        steps: Steps::try_from(vec![step]).unwrap(),
        owner: Owner::new("app").ok(),
        is_paid,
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
    scenario.breaks(&[Check::SpecifiedResult]);
}

#[test]
fn the_entry_must_lie_between_the_command_and_its_reply() {
    for applied in [(4, 5), (1, 2)] {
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
fn only_commands_that_change_nothing_may_overtake_each_other() {
    for pair in [(0, 1), (1, 2)] {
        let mut scenario = pipeline();
        scenario.history.redis[0].swap(pair.0, pair.1);
        scenario.breaks(&[Check::RealTimeOrder]);
    }
    let mut scenario = held();
    enter(&mut scenario, "b", true);
    apply(&mut scenario, Effect::Read, false, false);
    scenario.history.redis.push(vec![
        call(RedisOp::Get, RedisReply::Text("a".to_owned()), 99),
        call(try_with("b"), RedisReply::Null, 99),
    ]);
    scenario.breaks(&[]);
}

/// A gets the lock in entry 3.
fn held() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.enter(None, Action::Expire);
    enter(&mut scenario, "a", true);
    let granted = call(try_with("a"), RedisReply::Ok, 99);
    scenario.history.redis.push(vec![granted]);
    scenario
}

#[test]
fn a_try_with_two_entries_is_charged_once() {
    let wrong = [Check::ExactlyOnce].as_slice();
    for (paid, broken) in [
        ([false, true], &[][..]),
        ([false; 2], wrong),
        ([true; 2], wrong),
    ] {
        let mut scenario = Scenario::new();
        scenario.enter(None, Action::Expire);
        // The node's copy still had a holder.
        apply(&mut scenario, Effect::Read, true, paid[0]);
        apply(&mut scenario, create("a"), true, paid[1]);
        let granted = call(try_with("a"), RedisReply::Ok, 99);
        scenario.history.redis.push(vec![granted]);
        scenario.breaks(broken);
    }
}

#[test]
fn an_addition_that_ignores_the_expiry_must_not_fall_short() {
    let wrong = [Check::SpecifiedResult, Check::ExactlyOnce].as_slice();
    for (lease_ms, broken) in [(1_600, &[][..]), (1_000, wrong)] {
        let mut scenario = held();
        apply(&mut scenario, set_lease(lease_ms), false, false);
        let add = RedisOp::AddToLease("a".to_owned(), 500);
        let added = call(add, RedisReply::Integer(1), 99);
        scenario.history.redis.push(vec![added]);
        scenario.breaks(broken);
    }
}

#[test]
fn a_transaction_is_aborted_exactly_if_its_key_has_changed() {
    let run = |is_renewed: bool, effect: Effect, reply: RedisReply| {
        let mut scenario = held();
        let mut send = |effect, op, reply| {
            let before = scenario.next() - 1;
            apply(&mut scenario, effect, false, false);
            let is_renewal = matches!(op, RedisOp::Renew(..));
            let mut call = call(op, reply, 99);
            call.applied = (before, before + 1);
            scenario.history.redis.push(vec![call]);
            if is_renewal {
                // Another connection of the same owner: it must not end the watch.
                let renewal = scenario.history.redis.pop().unwrap();
                scenario.history.redis.insert(0, renewal);
            }
        };
        send(Effect::Read, RedisOp::Watch, RedisReply::Ok);
        if is_renewed {
            let renew = RedisOp::Renew("a".to_owned(), 2_000);
            send(set_lease(2_000), renew, RedisReply::Ok);
        }
        send(effect, RedisOp::Exec("a".to_owned()), reply);
        scenario
    };
    run(false, Effect::Release, RedisReply::Integer(1)).breaks(&[]);
    run(true, Effect::Read, RedisReply::Null).breaks(&[]);
    run(false, Effect::Read, RedisReply::Null).breaks(&[Check::SpecifiedResult]);
    run(true, Effect::Release, RedisReply::Integer(1))
        .breaks(&[Check::SpecifiedResult, Check::ExactlyOnce]);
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
