//! W3 for `adopt`.

use super::*;

const BROKEN: [Check; 1] = [Check::SpecifiedResult];

fn held() -> Script {
    Script::new().grant("a", (0, 1), 1, 100)
}

fn adopted(script: Script, at_ms: u64, token: Option<u64>, reply: Reply) -> Vec<Check> {
    let script = script.add(ACQUIRE, "a", (at_ms, at_ms + 1), reply);
    broken(&script.with(|details| {
        details.options.adopts = true;
        details.options.adopted_token = token;
    }))
}

#[test]
fn an_adoption_makes_no_grant() {
    assert_eq!(adopted(held(), 200, None, granted(2, 50, 0)), BROKEN);
    assert_eq!(
        adopted(held(), 200, None, refused(423, "lock_held")),
        BROKEN
    );
    assert_eq!(adopted(held(), 200, None, refused(409, "grant_ended")), []);
    let script = held().unanswered("a", (150, 151));
    assert_eq!(adopted(script, 200, None, granted(2, 50, 0)), []);
}

#[test]
fn a_live_grant_is_adopted_unless_the_token_differs() {
    let ended = || refused(409, "grant_ended");
    for token in [None, Some(1)] {
        assert_eq!(adopted(held(), 10, token, granted(1, 50, 0)), []);
        assert_eq!(adopted(held(), 10, token, ended()), BROKEN);
    }
    assert_eq!(adopted(held(), 10, Some(2), granted(1, 50, 0)), BROKEN);
    assert_eq!(adopted(held(), 10, Some(2), ended()), []);
}

#[test]
fn a_release_with_a_wrong_token_does_not_end_the_grant() {
    let ended = || refused(409, "grant_ended");
    let script = || held().add(Op::Release, "a", (5, 6), ended());
    assert_eq!(adopted(script(), 10, None, granted(1, 50, 0)), []);
    assert_eq!(adopted(script(), 10, None, ended()), BROKEN);
}
