//! One scenario for each bug.

use evermind_lock::command::Action;
use evermind_lock::mutant::Mutant;
use evermind_lock::outcome::Outcome;

use crate::story::{Story, acquire, granted, left_ms, op, run_twice};

const WINDOW_MS: u64 = 60_000;

#[test]
fn early_expiry_ends_a_lease_before_its_holder_knows() {
    let (right, wrong) = run_twice(Mutant::EarlyExpiry, || {
        let mut story = Story::begins();
        let grant = granted(&story.acquire("ann", 0));
        story.at(9_500).expire();
        (grant, story.is_held())
    });
    assert_eq!(right, (Some((1, 10_000)), true));
    assert_eq!(wrong, (Some((1, 10_000)), false));
}

#[test]
fn a_token_comes_again_after_a_restart() {
    let (right, wrong) = run_twice(Mutant::TokenResetOnRestart, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.release("ann");
        story.restarts();
        granted(&story.acquire("ben", 0)).map(|(token, _)| token)
    });
    assert_eq!((right, wrong), (Some(2), Some(1)));
}

#[test]
fn a_repeated_extend_extends_twice() {
    let (right, wrong) = run_twice(Mutant::DoubleExtendOnRetry, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.extend("ann", Some("once"));
        left_ms(&story.extend("ann", Some("once")))
    });
    assert_eq!((right, wrong), (Some(20_000), Some(30_000)));
}

#[test]
fn a_late_duplicate_of_an_answered_acquire_is_applied() {
    let (right, wrong) = run_twice(Mutant::ZombieAcquire, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.release("ann");
        story.all_answered();
        story.operation(op(1, 1), acquire("ann", 0, None));
        story.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn a_duplicate_of_an_open_acquire_is_applied() {
    let (right, wrong) = run_twice(Mutant::ZombieAcquire, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.release("ann");
        granted(&story.operation(op(1, 1), acquire("ann", 0, None))).map(|(token, _)| token)
    });
    assert_eq!((right, wrong), (Some(1), Some(2)));
}

#[test]
fn a_waiter_of_a_silent_node_is_granted_the_lock() {
    let (right, wrong) = run_twice(Mutant::GrantToDeadWaiter, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.operation(op(2, 1), acquire("ben", WINDOW_MS, None));
        story.acquire("cat", WINDOW_MS);
        story.own(Action::DetachNode {
            node: 2,
            incarnation: 1,
        });
        story.release("ann");
        story.granted_waits()
    });
    assert_eq!(right, [("cat".to_owned(), 2)]);
    assert_eq!(wrong, [("ben".to_owned(), 2)]);
}

#[test]
fn the_last_in_the_queue_is_first() {
    let (right, wrong) = run_twice(Mutant::FifoBypass, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.acquire("ben", WINDOW_MS);
        story.acquire("cat", WINDOW_MS);
        story.release("ann");
        story.granted_waits()
    });
    assert_eq!(right, [("ben".to_owned(), 2)]);
    assert_eq!(wrong, [("cat".to_owned(), 2)]);
}

#[test]
fn any_holder_releases_the_lock() {
    let (right, wrong) = run_twice(Mutant::ReleaseOfAnothersLock, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        let released = story.release("ben") == Outcome::Released;
        (released, story.is_held())
    });
    assert_eq!(right, (false, true));
    assert_eq!(wrong, (true, false));
}

#[test]
fn a_repeated_acquire_is_charged_twice() {
    let (right, wrong) = run_twice(Mutant::UsageCountedTwice, || {
        let mut story = Story::begins();
        story.acquire_named("ann", "once");
        story.acquire_named("ann", "once");
        story.used()
    });
    assert_eq!((right, wrong), (1, 2));
}

#[test]
fn a_repeated_numbered_acquire_is_charged_twice() {
    let (right, wrong) = run_twice(Mutant::UsageCountedTwice, || {
        let mut story = Story::begins();
        story.acquire_numbered("ann", 1, 1);
        story.acquire_numbered("ann", 1, 1);
        story.used()
    });
    assert_eq!((right, wrong), (1, 2));
}

#[test]
fn a_restored_table_has_no_idempotency_records() {
    let (right, wrong) = run_twice(Mutant::IdempotencyForgottenBySnapshot, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.extend("ann", Some("once"));
        story.restarts();
        left_ms(&story.extend("ann", Some("once")))
    });
    assert_eq!((right, wrong), (Some(20_000), Some(30_000)));
}

#[test]
fn a_restored_queue_is_never_granted() {
    let (right, wrong) = run_twice(Mutant::WaiterLostOverSnapshot, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.acquire("ben", WINDOW_MS);
        story.restarts();
        story.release("ann");
        story.granted_waits()
    });
    assert_eq!(right, [("ben".to_owned(), 2)]);
    assert_eq!(wrong, []);
}

#[test]
fn a_disconnect_releases_the_lock_of_a_retry() {
    let (right, wrong) = run_twice(Mutant::DisconnectEndsRetriedGrant, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.acquire("ann", 0);
        story.disconnect(op(1, 1), "ann");
        story.is_held()
    });
    assert_eq!((right, wrong), (true, false));
}

#[test]
fn two_holders_get_one_grant() {
    let (right, wrong) = run_twice(Mutant::HandOffGrantsTwo, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        story.acquire("ben", WINDOW_MS);
        story.acquire("cat", WINDOW_MS);
        story.release("ann");
        let mut grants = story.granted_waits();
        grants.sort();
        grants
    });
    assert_eq!(right, [("ben".to_owned(), 2)]);
    assert_eq!(wrong, [("ben".to_owned(), 2), ("cat".to_owned(), 2)]);
}

#[test]
fn a_checkpoint_misses_an_extend() {
    let (right, wrong) = run_twice(Mutant::ExtensionNotKept, || {
        let mut story = Story::begins();
        story.acquire("ann", 0);
        assert!(story.is_marked());
        story.extend("ann", None);
        story.is_marked()
    });
    assert_eq!((right, wrong), (true, false));
}

#[test]
fn an_operation_takes_effect_after_its_client_has_closed() {
    let (right, wrong) = run_twice(Mutant::CloseWithoutTombstone, || {
        let mut story = Story::begins();
        story.acquire_numbered("ann", 1, 1);
        story.release_numbered("ann", 2, true);
        story.acquire_numbered("ann", 1, 1);
        story.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn a_settled_operation_takes_effect_again() {
    let (right, wrong) = run_twice(Mutant::MarkGoesBack, || {
        let mut story = Story::begins();
        story.acquire_numbered("ann", 1, 1);
        story.release_numbered("ann", 2, false);
        story.acquire_numbered("ann", 1, 1);
        story.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn a_silent_client_is_still_known() {
    let (right, wrong) = run_twice(Mutant::SilentClientKept, || {
        let mut story = Story::begins();
        story.acquire_numbered("ann", 1, 1);
        story.at(30_000).expire();
        story.at(60_001).acquire_numbered("ben", 2, 2);
        story.is_held()
    });
    assert_eq!((right, wrong), (false, true));
}

#[test]
fn an_opening_request_is_applied_after_its_10_s() {
    let is_applied_at = |now_ms| {
        let mut story = Story::begins();
        // The node missed this entry, so the gap after it does not excuse the request.
        story.at(1_000).expire();
        story.at(now_ms).acquire_numbered("ann", 1, 1);
        story.is_held()
    };
    let (right, wrong) = run_twice(Mutant::LateOpening, || [10_000, 10_001].map(is_applied_at));
    assert_eq!((right, wrong), ([true, false], [true, true]));
}

#[test]
fn an_operation_has_the_outcome_of_another() {
    let (right, wrong) = run_twice(Mutant::OutcomeOfAnother, || {
        let mut story = Story::begins();
        story.acquire_numbered("ann", 1, 1);
        granted(&story.acquire_numbered("ben", 2, 1)).is_some()
    });
    assert_eq!((right, wrong), (false, true));
}
