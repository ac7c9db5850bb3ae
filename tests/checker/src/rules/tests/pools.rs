//! The rules for pools.

use super::*;
use crate::history::Details;

fn pool(details: &mut Details) {
    details.options.any_of = vec!["k".to_owned(), "l".to_owned()];
}

fn holding_l() -> Script {
    Script::new().on("l").grant("a", (0, 1), 1, 100).with(pool)
}

#[test]
fn a_grant_holds_only_its_member() {
    passes(&holding_l().on("k").grant("b", (2, 3), 2, 100));
    assert_eq!(
        broken(&holding_l().grant("b", (2, 3), 2, 100)),
        [Check::MutualExclusion]
    );
}

#[test]
fn a_release_of_any_member_ends_the_grant() {
    let released = || holding_l().on("k").release("a", (2, 3)).with(pool).on("l");
    passes(&released().grant("b", (4, 5), 2, 100));
    assert_eq!(broken(&released().held((4, 5), 1)), [Check::Reads]);
}

#[test]
fn a_retry_gets_no_second_member() {
    let again = |at_ms| {
        holding_l()
            .on("k")
            .grant("a", (2, at_ms), 2, 100)
            .with(pool)
    };
    passes(&again(100));
    assert_eq!(broken(&again(99)), [Check::OneMember]);
}
