//! W1: a log whose order contradicts real time.

use evermind_checker::Check;
use evermind_checker::history::Moment;

use crate::scenario::{Scenario, acquire};

#[test]
fn an_operation_logged_before_one_that_had_finished() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(5_000));
    scenario.wait(10);
    scenario.request("l", "b", acquire(5_000));
    let late = scenario.record("b").returned;
    scenario.record("a").invoked = Moment(late.0 + 1);
    scenario.record("a").returned = Moment(late.0 + 2);
    let checks = [Check::RealTimeOrder];
    let verdict = scenario.check();
    assert!(verdict.count(checks[0]) > 0, "{verdict}");
}
