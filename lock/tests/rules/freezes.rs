//! Freezes with more queues and targets than a script can have.

use evermind_lock::limits::{
    ANSWER_COST, EXPIRE_BUDGET, FREEZES_PER_TARGET_MAX, FREEZES_PER_TENANT_MAX,
    PREFIX_FREEZES_PER_TENANT_MAX,
};
use evermind_lock::outcome::{Event, Limit, Outcome, Refusal};
use evermind_lock::table::ApplyBudget;

use crate::support::log::Log;

fn is_frozen(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Frozen(_))
}

#[test]
fn the_end_of_a_freeze_over_10000_queues_takes_bounded_entries() {
    const QUEUES: usize = 10_000;
    let mut log = Log::new();
    log.own("freeze deploy/* sale for=1000");
    for number in 0..QUEUES {
        let outcome = log.acquire(&format!("deploy/{number}"), "first", 1, 2_000);
        assert_eq!(outcome, Outcome::Queued);
    }
    assert!(!log.has_backlog());

    // Every window has passed too, but only after the end of the freeze.
    log.now_ms = 5_000;
    let (_, mut events) = log.own("expire");
    // A request does not overtake a waiter that the sweep has not reached.
    let (outcome, more) = log.run_on(1, "acquire deploy/9999 late window=0");
    assert!(matches!(
        outcome,
        Outcome::Refused(Refusal::LockHeld { .. })
    ));
    events.extend(more);
    while log.has_backlog() {
        let (_, more) = log.own("expire");
        assert!(more.len() <= (EXPIRE_BUDGET / ANSWER_COST) as usize);
        events.extend(more);
    }
    let is_grant = |event: &&Event| matches!(event, Event::WaitEnded { outcome, .. } if outcome.granted().is_some());
    assert_eq!(events.iter().filter(is_grant).count(), QUEUES);
    log.table.check_invariants();
}

#[test]
fn a_tenant_has_a_bounded_number_of_freezes() {
    let mut log = Log::new();
    let full = Outcome::Refused(Refusal::LimitReached(Limit::Freezes));
    for number in 0..PREFIX_FREEZES_PER_TENANT_MAX {
        assert!(is_frozen(&log.own(&format!("freeze {number}/* x")).0));
    }
    assert_eq!(log.own("freeze * x").0, full);
    for number in PREFIX_FREEZES_PER_TENANT_MAX..FREEZES_PER_TENANT_MAX {
        assert!(is_frozen(&log.own(&format!("freeze {number} x")).0));
    }
    assert_eq!(log.own("freeze more x").0, full);
    assert!(is_frozen(&log.own("change-freeze 0/* reason=y").0));
    assert!(is_frozen(&log.own("freeze * x tenant=other").0));
    log.own("unfreeze 0/*");
    assert!(is_frozen(&log.own("freeze more x").0));
}

#[test]
fn an_api_key_with_a_prefix_leaves_room_on_its_own_target() {
    let mut log = Log::new();
    log.own("issue-key 1 9 only=freeze prefix=a");
    for (ids, caller) in [(0..100, " by=2"), (100..200, "")] {
        let added = ids.filter(|id| is_frozen(&log.own(&format!("freeze a x id={id}{caller}")).0));
        assert_eq!(added.count(), FREEZES_PER_TARGET_MAX / 2);
    }
}

#[test]
fn ended_freezes_prevent_no_freeze_and_the_oldest_is_forgotten_first() {
    let mut log = Log::new();
    for id in 0..=FREEZES_PER_TENANT_MAX {
        log.now_ms += 1;
        assert!(is_frozen(&log.own(&format!("freeze * x id={id}")).0));
        log.own(&format!("unfreeze {id}"));
    }
    assert_eq!(
        log.own("freeze * x id=1").0,
        Outcome::Refused(Refusal::FreezeEnded)
    );
    assert_eq!(
        log.own("unfreeze 0").0,
        Outcome::Refused(Refusal::FreezeNotFound)
    );
    log.table.check_invariants();
}

#[test]
fn only_a_freeze_with_an_end_needs_ticks() {
    let mut log = Log::new();
    log.own("freeze a x");
    assert!(!log.table.needs_ticks());
    log.own("change-freeze a for=500");
    assert!(log.table.needs_ticks());
    assert_eq!(log.table.next_deadline_ms(), Some(501));
}

#[test]
fn an_api_key_with_a_prefix_leaves_room_for_a_wider_freeze() {
    let mut log = Log::new();
    log.own("issue-key 1 9 only=freeze prefix=a/");
    let mut add = |number| log.own(&format!("freeze a/{number}/* x by=2")).0;
    let added = (0..).take_while(|number| is_frozen(&add(*number)));
    assert_eq!(added.count(), PREFIX_FREEZES_PER_TENANT_MAX / 2);
    assert!(is_frozen(&log.own("freeze * incident").0));
}

#[test]
fn endless_sweeps_delay_neither_a_hand_off_nor_another_sweep() {
    let mut log = Log::new();
    for holder in 0..100 {
        log.run(&format!(
            "acquire a/1 {holder} keys=a/1,a/2 window=60000 lease=60000"
        ));
    }
    log.run("acquire busy holder lease=1000");
    log.run("acquire busy waiter window=60000");
    log.own("freeze z sale for=1000");
    log.run("acquire z waiter window=60000");
    log.now_ms = 2_000;
    let mut granted = 0;
    for number in 0..20 {
        granted += log.own(&format!("freeze a/x toggle id={number}")).1.len();
        granted += log.own(&format!("unfreeze {number}")).1.len();
    }
    assert!(log.has_backlog());
    assert_eq!(granted, 2);
}

/// Queues `count` requests for the keys `a` and `b`, and gives each entry the budget for one step.
fn slow_log_with_waiters(count: usize, first: &str) -> Log {
    let mut log = Log::new();
    log.run(first);
    for number in 0..count {
        let outcome = log.run(&format!("acquire a w{number} keys=a,b window=600000"));
        assert_eq!(outcome, Outcome::Queued);
    }
    log.table = log.table.with_budget(ApplyBudget {
        expire: 1,
        command: 1,
    });
    log
}

#[test]
fn any_number_of_changes_shares_two_sweeps() {
    let mut log = slow_log_with_waiters(100, "acquire a holder");
    for number in 0..20 {
        log.own(&format!("freeze {number} x"));
    }
    for _ in 0..2 * 100 + 20 {
        log.own("expire");
    }
    assert!(!log.has_backlog());
}

#[test]
fn a_freeze_that_ends_during_a_sweep_keeps_the_order_of_its_queue() {
    let mut log = slow_log_with_waiters(20, "freeze a x");
    log.own("freeze other x");
    log.own("expire");
    let (_, mut events) = log.own("unfreeze a");
    while log.has_backlog() {
        events.extend(log.own("expire").1);
    }
    // The first waiter has followed the API key and the freeze.
    let is_first =
        matches!(events[..], [Event::WaitEnded { operation, .. }] if operation.sequence == 3);
    assert!(is_first, "{events:?}");
}

#[test]
fn a_try_is_refused_while_the_wait_of_its_uuid_is_still_suspended() {
    let mut log = slow_log_with_waiters(20, "freeze a x");
    log.own("freeze c x");
    let queued = log.run("acquire c late keys=c,d window=600000");
    assert_eq!(queued, Outcome::Queued);
    // The sweep has to visit the 20 earlier waiters first.
    log.own("unfreeze c");
    let (outcome, events) = log.run_on(2, "acquire c late keys=c,d window=0");
    assert!(
        matches!(outcome, Outcome::Refused(Refusal::LockHeld { .. })),
        "{outcome:?}"
    );
    assert!(events.is_empty(), "{events:?}");
}

#[test]
fn a_try_is_refused_while_the_queue_of_its_uuid_is_still_parked() {
    for request in ["acquire c late", "acquire c late keys=c,e any"] {
        let mut log = slow_log_with_waiters(20, "freeze a x");
        log.run("acquire e holder");
        log.own("freeze c x");
        let queued = log.run(&format!("{request} window=600000"));
        assert_eq!(queued, Outcome::Queued);
        // A queue with a suspended waiter stays parked until the sweep reaches it.
        log.run("acquire c neighbour keys=c,d window=600000");
        log.own("unfreeze c");
        let (outcome, events) = log.run_on(2, &format!("{request} window=0"));
        assert!(
            matches!(outcome, Outcome::Refused(Refusal::LockHeld { .. })),
            "{request}: {outcome:?}"
        );
        assert!(events.is_empty(), "{request}: {events:?}");
    }
}
