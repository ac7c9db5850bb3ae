//! The rules for several keys, `lockDelay`, `after`, `maxHold` and settled waits.

use super::*;
use crate::history::HolderView;

#[test]
fn a_multi_key_grant_holds_each_key_until_one_of_them_is_released() {
    let both = |details: &mut crate::history::Details| {
        details.options.keys = vec!["k".to_owned(), "l".to_owned()];
    };
    let other_at = |at_ms| {
        let script = Script::new().grant("a", (0, 1), 1, 100).with(both);
        let script = script.release("a", (50, 51)).with(both);
        script.on("l").grant("b", (2, at_ms), 2, 100)
    };
    passes(&other_at(50));
    assert_eq!(broken(&other_at(49)), [Check::MutualExclusion]);
}

#[test]
fn a_lock_delay_follows_an_expiry_but_not_a_release() {
    let delayed = || {
        let script = Script::new().grant("a", (0, 1), 1, 100);
        script.with(|details| details.options.lock_delay_ms = 51)
    };
    passes(&delayed().grant("b", (2, 150), 2, 100));
    assert_eq!(
        broken(&delayed().grant("b", (2, 149), 2, 100)),
        [Check::LockDelay]
    );
    passes(&delayed().release("a", (90, 91)).grant("b", (2, 91), 2, 100));
    let late = delayed().add(Op::Release, "a", (110, 111), refused(404, "lock_not_found"));
    assert_eq!(
        broken(&late.grant("b", (2, 120), 2, 100)),
        [Check::LockDelay]
    );
}

#[test]
fn a_release_with_after_keeps_the_lock_closed_whatever_its_lease_was() {
    let next = |after_ms, at_ms| {
        let script = Script::new()
            .grant("a", (0, 1), 1, 100)
            .release("a", (10, 11));
        let script = script.with(|details| details.options.after_ms = after_ms);
        script.grant("b", (2, at_ms), 2, 100)
    };
    passes(&next(31, 40));
    assert_eq!(broken(&next(31, 39)), [Check::ReleaseAfter]);
    passes(&next(501, 510));
    assert_eq!(broken(&next(501, 509)), [Check::ReleaseAfter]);
}

#[test]
fn after_ends_with_max_hold_and_needs_a_confirmed_release() {
    let next = |reply, at_ms| {
        let script = Script::new()
            .grant("a", (0, 1), 1, 100)
            .with(|details| details.options.max_hold_ms = Some(201))
            .add(Op::Release, "a", (10, 11), reply)
            .with(|details| details.options.after_ms = 500);
        broken(&script.grant("b", (2, at_ms), 2, 100))
    };
    assert_eq!(next(Reply::Released, 200), []);
    assert_eq!(next(Reply::Released, 199), [Check::ReleaseAfter]);
    assert_eq!(next(Reply::Unknown, 100), []);
    assert_eq!(next(Reply::Unknown, 99), [Check::ReleaseAfter]);
}

#[test]
fn extensions_count_once_towards_max_hold() {
    let extended = || {
        let script = Script::new().grant("a", (0, 1), 1, 100);
        let script = script.with(|details| details.options.max_hold_ms = Some(151));
        script.extend("a", (60, 61), 1, 90).named("once")
    };
    passes(&extended().extend("a", (70, 71), 1, 80).named("once"));
    assert_eq!(
        broken(&extended().extend("a", (70, 71), 1, 130)),
        [Check::MaxHold]
    );
}

#[test]
fn a_read_shows_the_age_and_the_api_key_of_the_grant() {
    let read = |held_ms, api_key: &str| {
        let script = Script::new().grant("a", (0, 1), 1, 100);
        let script = script.with(|details| details.api_key = Some("key_1".to_owned()));
        script.held((20, 21), 1).with(|details| {
            details.holder = Some(HolderView {
                held_ms,
                api_key: Some(api_key.to_owned()),
                ..HolderView::default()
            });
        })
    };
    passes(&read(Some(22), "key_1"));
    for wrong in [
        read(Some(23), "key_1"),
        read(None, "key_1"),
        read(Some(20), "key_2"),
    ] {
        assert_eq!(broken(&wrong), [Check::Reads]);
    }
}

#[test]
fn a_wait_that_was_settled_while_the_lock_was_held_is_not_granted() {
    let released_at = |at_ms| {
        Script::new()
            .grant("a", (0, 1), 1, 100)
            .extend("a", (10, 20), 1, 100)
            .with(|details| details.settles = vec!["c/1".to_owned()])
            .release("a", (at_ms, 30))
            .grant("b", (2, 30), 2, 100)
            .named("c/1")
    };
    passes(&released_at(19));
    assert_eq!(broken(&released_at(20)), [Check::SettledWait]);
    passes(&released_at(20).unanswered("b", (5, 6)).named("c/2"));
}

#[test]
fn a_lease_is_shortened_from_the_moment_of_sending() {
    let set = |reply| {
        let script = Script::new().grant("a", (0, 1), 1, 100);
        script.add(Op::SetLease { lease_ms: 21 }, "a", (10, 11), reply)
    };
    let until = |script: Script| believed(&script, ClockBound::EXACT)[0].1;
    let done = || Reply::Extended {
        token: 1,
        expires_in_ms: 21,
    };
    assert_eq!(until(set(done())), ms(30));
    assert_eq!(until(set(refused(409, "max_hold"))), ms(100));
    assert_eq!(until(set(done()).extend("a", (20, 21), 1, 60)), ms(80));
    // A request without a response may still follow the extend.
    assert_eq!(
        until(set(Reply::Unknown).extend("a", (20, 21), 1, 60)),
        ms(30)
    );
}
