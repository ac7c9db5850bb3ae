//! Z, and the field `freeze`.

use serde_json::{Value, json};

use super::*;
use crate::history::NO_EXPIRY;
use crate::history::freezes::OWNER;
use crate::history::redis::{RedisCall, RedisOp, RedisReply};

const BROKEN: [Check; 1] = [Check::NoGrantUnderFreeze];

/// The prefix `k` is frozen from 11 ms until at least 110 ms.
fn frozen() -> Script {
    Script::new().freeze((10, 11), 100)
}

#[test]
fn a_grant_must_fall_outside_the_freeze() {
    let within = |span| broken(&frozen().grant("a", span, 1, 500));
    assert_eq!(within((12, 109)), BROKEN);
    assert_eq!(within((11, 50)), []);
    assert_eq!(within((12, 110)), []);
}

#[test]
fn a_freeze_covers_its_prefix_in_its_tenant() {
    let on = |key| broken(&frozen().on(key).grant("a", (20, 21), 1, 500));
    assert_eq!(on("key"), BROKEN);
    assert_eq!(on("l"), []);
    assert_eq!(on("other:k"), []);
}

#[test]
fn a_holder_can_repeat_its_acquire() {
    let script = frozen().grant("a", (0, 1), 1, 500);
    passes(&script.grant("a", (20, 21), 1, 400));
    let script = frozen().unanswered("a", (0, 1));
    passes(&script.grant("a", (20, 21), 1, 400));
}

#[test]
fn a_request_that_was_queued_before_the_freeze_is_not_granted() {
    let after = |waited_ms| frozen().add(ACQUIRE, "a", (0, 50), granted(2, 100, waited_ms));
    assert_eq!(broken(&after(40)), BROKEN);
    passes(&after(5));
    // A lower token was requested during the freeze.
    let script = after(5).on("l").grant("b", (20, 21), 1, 100);
    assert_eq!(broken(&script), BROKEN);
}

#[test]
fn a_removal_ends_a_freeze_unless_it_is_refused() {
    let removed = |status| {
        let script = frozen().unfreeze((20, 21)).freeze_status(status);
        broken(&script.grant("a", (30, 31), 1, 500))
    };
    assert_eq!(removed(Some(200)), []);
    assert_eq!(removed(None), []);
    assert_eq!(removed(Some(403)), BROKEN);
}

#[test]
fn a_change_moves_the_end_and_leaves_no_gap() {
    let changed = |ms, span| {
        broken(
            &frozen()
                .set_freeze_end((50, 51), ms)
                .grant("a", span, 1, 500),
        )
    };
    assert_eq!(changed(NO_EXPIRY, (20, 300)), BROKEN);
    assert_eq!(changed(10, (20, 59)), BROKEN);
    assert_eq!(changed(10, (20, 60)), []);
}

#[test]
fn a_change_without_a_response_may_arrive_last() {
    let shortened = |status| {
        let script = frozen().set_freeze_end((20, 21), 30).freeze_status(status);
        broken(
            &script
                .set_freeze_end((30, 31), 500)
                .grant("a", (60, 61), 1, 500),
        )
    };
    assert_eq!(shortened(Some(200)), BROKEN);
    assert_eq!(shortened(None), []);
}

#[test]
fn a_repeated_addition_keeps_the_end() {
    let script = frozen().freeze_status(None).freeze((50, 51), 100);
    passes(&script.grant("a", (60, 110), 1, 500));
}

#[test]
fn a_key_is_frozen_until_its_last_freeze_ends() {
    let script = frozen().on("key").freeze((12, 13), 100).unfreeze((20, 21));
    assert_eq!(broken(&script.grant("a", (30, 31), 1, 500)), BROKEN);
}

#[test]
fn an_admission_excuses_only_its_own_grant_from_the_freezes_that_it_names() {
    let waiting = || {
        frozen()
            .on("key")
            .freeze((12, 13), 100)
            .grant("a", (20, 40), 1, 500)
    };
    let both = ["k", "key"];
    for token in [Some(1), None] {
        passes(&waiting().admit((30, 31), &both, token));
        for wrong in [
            waiting().admit((30, 31), &["k"], token),
            waiting().admit((41, 42), &both, token),
            waiting().on("l").admit((30, 31), &both, token),
        ] {
            assert_eq!(broken(&wrong), BROKEN);
        }
    }
    assert_eq!(broken(&waiting().admit((30, 31), &both, Some(2))), BROKEN);
    let script = waiting().admit((30, 31), &both, None);
    assert_eq!(broken(&script.freeze_status(Some(409))), BROKEN);
}

#[test]
fn a_redis_client_gets_no_frozen_lock() {
    let tried = |reply| {
        let mut script = frozen();
        script.history.redis.push(vec![RedisCall {
            client: "redis".to_owned(),
            node: 1,
            key: "k".to_owned(),
            op: RedisOp::Try("value".to_owned(), 100),
            connected: ms(0),
            invoked: ms(20),
            returned: ms(21),
            applied: (0, 0),
            reply,
        }]);
        broken(&script)
    };
    assert_eq!(tried(RedisReply::Ok), BROKEN);
    assert_eq!(tried(RedisReply::Null), []);
}

#[test]
fn a_refusal_shows_the_freeze_while_it_lasts() {
    let refusal = |span, freeze: Option<Value>| {
        let script = frozen().unfreeze((50, 51));
        // A late copy of the addition cannot revive the freeze.
        let script = script.freeze((55, 56), 100).freeze_status(None);
        let script = script.add(ACQUIRE, "a", span, refused(423, "lock_held"));
        broken(&script.with(|details| details.freeze = freeze))
    };
    let shown = |left_ms: u64| {
        Some(json!({
            "id": "k", "prefix": "k", "reason": "incident", "owner": OWNER, "frozenFor": 10,
            "expiresIn": left_ms,
        }))
    };
    assert_eq!(refusal((20, 21), shown(90)), []);
    assert_eq!(refusal((20, 21), shown(200)), [Check::SpecifiedResult]);
    assert_eq!(refusal((20, 21), None), [Check::SpecifiedResult]);
    assert_eq!(refusal((60, 61), shown(50)), [Check::SpecifiedResult]);
    assert_eq!(refusal((60, 61), None), []);
}
