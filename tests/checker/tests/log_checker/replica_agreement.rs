//! W5: tables, on disk or in memory, that differ from the replayed log.

use evermind_checker::Check;
use evermind_checker::history::LockView;
use evermind_checker::history::Op;
use evermind_checker::log_checker::FinalState;

use crate::scenario::{Scenario, acquire, queue_of_three};

#[test]
fn a_stored_table_differs() {
    let scenario = queue_of_three();
    let mut ends = scenario.ends();
    ends.tables.get_mut(&3).unwrap().records.pop_last();
    let verdict = scenario.check_with(&ends);
    assert_eq!(verdict.count(Check::ReplicaAgreement), 1, "{verdict}");
}

/// A history with the live tables of its nodes: one with a held lock and a waiter, and empty ones.
fn scenario_with_live_tables() -> (Scenario, FinalState) {
    let mut scenario = Scenario::new();
    let mut live = vec![scenario.live(1)];
    scenario.request("k", "a", acquire(5_000));
    scenario.request("k", "b", acquire(5_000));
    live.push(scenario.live(2));
    scenario.wait(100);
    scenario.request("k", "a", Op::Release);
    live.push(scenario.live(3));
    scenario.request("k", "b", Op::Release);
    scenario.end();
    let mut ends = scenario.ends();
    ends.live.append(&mut live);
    (scenario, ends)
}

#[test]
fn correct_live_tables_pass() {
    let (scenario, mut ends) = scenario_with_live_tables();
    let verdict = scenario.check_with(&ends);
    verdict.assert_clean();
    assert_eq!(verdict.live_views, 6);
    // The time of the view is not exact: it is the state at one of these entries.
    let last = scenario.next() - 1;
    for view in &mut ends.live {
        (view.from, view.until) = (0, last);
    }
    scenario.check_with(&ends).assert_clean();
}

/// A wrong table in memory, over a correct one on disk.
#[test]
fn a_live_table_differs_from_a_correct_stored_one() {
    let wrong = |change: fn(&mut LockView)| {
        let (scenario, mut ends) = scenario_with_live_tables();
        let views = ends.live.iter_mut();
        let view = views.rev().find(|view| view.held.len() == 1).unwrap();
        change(view.held.get_mut("k").unwrap());
        let verdict = scenario.check_with(&ends);
        assert_eq!(verdict.count(Check::ReplicaAgreement), 1, "{verdict}");
        assert_eq!(verdict.violations.len(), 1, "{verdict}");
    };
    wrong(|lock| lock.token += 1);
    wrong(|lock| lock.expires_in_ms += 1);
    wrong(|lock| lock.waiting += 1);
    wrong(|lock| lock.fifo = !lock.fifo);
}

#[test]
fn only_the_listed_page_is_compared() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(5_000));
    scenario.request("l", "b", acquire(5_000));
    scenario.end();
    let mut ends = scenario.ends();
    ends.live[0].held.remove("l");
    assert_eq!(scenario.check_with(&ends).count(Check::ReplicaAgreement), 1);
    ends.live[0].through = Some("k".to_owned());
    scenario.check_with(&ends).assert_clean();
    ends.live[0].held.remove("k");
    assert_eq!(scenario.check_with(&ends).count(Check::ReplicaAgreement), 1);
}

#[test]
fn a_live_table_has_wrong_locks_usage_or_log_index() {
    let wrong = |change: fn(&mut FinalState)| {
        let (scenario, mut ends) = scenario_with_live_tables();
        change(&mut ends);
        let verdict = scenario.check_with(&ends);
        assert_eq!(verdict.count(Check::ReplicaAgreement), 1, "{verdict}");
    };
    wrong(|ends| ends.live[4].held.clear());
    wrong(|ends| ends.live[0].held = ends.live[4].held.clone());
    wrong(|ends| (ends.live[1].from, ends.live[1].until) = (1_000, 1_000));
    wrong(|ends| ends.live[1].until = 1_000 + std::mem::replace(&mut ends.live[1].from, 1_000));
    wrong(|ends| {
        ends.live[2]
            .used
            .as_mut()
            .unwrap()
            .values_mut()
            .for_each(|u| *u += 1);
    });
}
