//! Outcomes, refusals and pools.

use evermind_lock::lock_event::{JobOutcome, LockUse};

use super::*;

fn report(node: &mut Node, change: LockChange, is_success: bool) {
    let outcome = Some(JobOutcome {
        is_success,
        message: None,
    });
    node.apply([LockEvent {
        outcome,
        ..event("a", "k", change)
    }]);
}

#[test]
fn a_deferred_release_reports_its_outcome_at_once() {
    let mut node = Node::new();
    let refused = LockChange::Used(LockUse::RefusedAtOnce);
    let newest = |page: Page| {
        let entry = &page.entries[0];
        (
            entry.is_success,
            entry.released.map(|at| at.cluster_ms),
            entry.refused,
        )
    };
    node.change("k", &[Granted(1, None), refused]);
    let earlier = node.history.begin(query("a", "k"));
    report(&mut node, LockChange::ReleaseDeferred(1), true);
    assert_eq!(newest(node.finish(earlier)), (None, None, 1));
    assert_eq!(newest(node.read(query("a", "k"))), (Some(true), Some(3), 1));
    node.change("k", &[refused, Released(1), refused]);
    assert_eq!(newest(node.read(query("a", "k"))), (Some(true), Some(3), 2));
    node.change("k", &[Granted(2, None)]);
    assert_eq!(newest(node.read(query("a", "k"))), (None, None, 0));
}

#[test]
fn failures_do_not_evict_the_latest_success() {
    let mut node = Node::new();
    for token in 1..3_000 {
        report(&mut node, Released(token), token <= 2);
    }
    let mut successes = query("a", "k");
    successes.filter.is_success = Some(true);
    assert_eq!(lines(&node.read(successes)), ["k token 2 Released@2"]);
}

#[test]
fn a_lock_is_failing_until_a_later_run_finishes() {
    let mut node = Node::new();
    let mut failing = query("a", "*");
    failing.filter.is_failing_only = true;
    node.cycle("a", "other");
    report(&mut node, Released(1), false);
    report(&mut node, Released(2), false);
    node.change("k", &[Granted(3, None)]);
    assert_eq!(lines(&node.read(failing.clone())), ["k token 2 Released@3"]);
    report(&mut node, LockChange::ReleaseDeferred(3), true);
    assert!(node.read(failing).entries.is_empty());
}

#[test]
fn a_lost_lock_is_failing_even_in_its_first_run() {
    let mut node = Node::new();
    let mut failing = query("a", "*");
    failing.filter.is_failing_only = true;
    for (end, count) in [
        (LockChange::Expired(3), 1),
        (Released(4), 0),
        (LockChange::ForceReleased(5), 1),
    ] {
        node.change("k", &[end]);
        assert_eq!(node.read(failing.clone()).entries.len(), count);
    }
}

#[test]
fn a_pool_has_a_record_only_for_the_granted_member() {
    let mut node = Node::new();
    node.apply(["x", "y"].map(|key| event("a", key, Queued(1))));
    node.change("x", &[Granted(1, Some(1))]);
    node.change("y", &[WaitEnded(1, WaitEnd::OtherMember)]);
    let page = node.read(query("a", "*"));
    assert_eq!(lines(&page), ["x ticket 1@1 token 1 granted@2"]);
    assert_eq!(page.complete_since.cluster_ms, 1);
}

#[test]
fn a_failed_stage_is_the_outcome_until_a_later_one_replaces_it() {
    let mut node = Node::new();
    let mut failing = query("a", "k");
    failing.filter.is_failing_only = true;
    let state = |node: &Node| {
        let entry = node.read(query("a", "k")).entries.remove(0);
        let failed_ms = entry.stage_failed.map(|at| at.cluster_ms);
        let listed = node.read(failing.clone()).entries.len();
        (entry.is_success, failed_ms, listed)
    };
    node.change("k", &[Granted(1, None)]);
    report(&mut node, LockChange::Finished(1), true);
    assert_eq!(state(&node), (None, None, 0));
    report(&mut node, LockChange::Finished(1), false);
    assert_eq!(state(&node), (Some(false), Some(3), 1));
    report(&mut node, LockChange::Finished(1), true);
    assert_eq!(state(&node), (None, None, 0));
    report(&mut node, LockChange::Finished(1), false);
    report(&mut node, Released(1), false);
    assert_eq!(state(&node), (Some(false), Some(5), 1));

    node.change("k", &[Granted(2, None)]);
    report(&mut node, LockChange::Finished(2), false);
    report(&mut node, LockChange::ReleaseDeferred(2), true);
    report(&mut node, LockChange::Finished(2), true);
    assert_eq!(state(&node), (Some(true), None, 0));
}
