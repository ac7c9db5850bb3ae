//! T2, T3 and T5 accept timely answers and report late ones.

use crate::scenario::{MINUTE_LONG, Scenario, acquire};
use evermind_checker::history::{Moment, NoReply, Op, Reply};
use evermind_checker::{Check, Health, HealthyPeriod};
use evermind_lock::table::ApplyBudget;

const MS: u64 = 1_000_000;

/// The violated rules if the cluster was healthy all the time, on a network without latency.
pub(crate) fn broken(scenario: &Scenario) -> Vec<Check> {
    broken_with_batches_of(1_000, scenario)
}

fn broken_with_batches_of(items: u64, scenario: &Scenario) -> Vec<Check> {
    let all = HealthyPeriod {
        quiet: Moment(0),
        clear: Moment(0),
        from: Moment(0),
        until: Moment(60_000 * MS),
    };
    let mut ends = scenario.ends();
    ends.health = Some(Health::new(vec![all], 0, items));
    let verdict = scenario.check_with(&ends);
    verdict.violations.iter().map(|v| v.check).collect()
}

/// A holds the lock, and B waits for up to a second.
fn waits() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(5_000));
    scenario.request("k", "b", acquire(5_000));
    scenario
}

/// Lets time pass. Other clients get replies meanwhile, which show the cluster time.
pub(crate) fn passes(scenario: &mut Scenario, ms: u64) {
    for number in 0..ms / 10 {
        scenario.wait(8);
        scenario.request("other", &format!("o-{number}"), Op::Release);
    }
}

#[test]
fn t3_a_grant_is_reported_within_fifty_ms() {
    for (late_ms, found) in [(40, vec![]), (60, vec![Check::GrantLatency])] {
        let mut scenario = waits();
        scenario.request("k", "a", Op::Release);
        passes(&mut scenario, 300);
        scenario.record("b").returned.0 += late_ms * MS;
        scenario.end();
        assert_eq!(broken(&scenario), found, "{late_ms} ms");
    }
}

#[test]
fn t2_a_window_ends_within_fifty_ms() {
    for (late_ms, found) in [(30, vec![]), (80, vec![Check::ExpiryLatency])] {
        let mut scenario = waits();
        passes(&mut scenario, 900);
        let window_ends = 102 + 2 + 1_000;
        scenario.wait_until(window_ends + late_ms);
        scenario.tick();
        passes(&mut scenario, 300);
        scenario.end();
        assert_eq!(broken(&scenario), found, "{late_ms} ms");
    }
}

#[test]
fn t2_the_batches_that_were_processed_before_count() {
    for (between_ms, is_late) in [(15, false), (30, true)] {
        let mut scenario = Scenario::with_budget(ApplyBudget {
            expire: 1,
            command: 1,
        });
        scenario.request("k", "a", acquire(5_000));
        for number in 0..10 {
            scenario.request("k", &format!("w-{number}"), acquire(5_000));
        }
        passes(&mut scenario, 900);
        scenario.wait_until(1_125);
        for _ in 0..10 {
            scenario.tick();
            scenario.wait(between_ms);
        }
        passes(&mut scenario, 300);
        scenario.end();
        let found = broken_with_batches_of(1, &scenario);
        assert_eq!(!found.is_empty(), is_late, "{between_ms} ms: {found:?}");
    }
}

#[test]
fn t5_a_disconnect_is_in_the_log_within_a_second() {
    for (late_ms, found) in [(500, vec![]), (1_100, vec![Check::DisconnectLatency])] {
        let mut scenario = Scenario::new();
        scenario.request("k", "a", acquire(60_000));
        let waits = scenario.request("k", "b", MINUTE_LONG);
        passes(&mut scenario, late_ms);
        scenario.disconnect(waits, "k", "b");
        let left = scenario.record("b");
        left.details.no_reply = Some(NoReply::Disconnected);
        left.returned.0 -= late_ms * MS;
        passes(&mut scenario, 1_500);
        scenario.end();
        assert_eq!(broken(&scenario), found, "{late_ms} ms");
    }
}

#[test]
fn t5_a_grant_without_a_wait_may_be_sent_just_after_an_early_disconnect() {
    let late = vec![Check::DisconnectLatency];
    // The time from the request to the disconnect, and from the disconnect to the grant.
    for (has_waited, age_ms, grant_ms, found) in [
        (false, 10, 50, vec![]),
        (false, 10, 150, late.clone()),
        (false, 150, 50, late.clone()),
        (true, 10, 50, late),
    ] {
        let mut scenario = Scenario::new();
        passes(&mut scenario, 500);
        if has_waited {
            scenario.request("k", "a", acquire(60_000));
        }
        scenario.request("k", "b", MINUTE_LONG);
        if has_waited {
            scenario.request("k", "a", Op::Release);
        }
        let left = scenario.record("b");
        (left.reply, left.log_index) = (Reply::Unknown, None);
        left.details.no_reply = Some(NoReply::Disconnected);
        left.returned.0 -= grant_ms * MS;
        left.invoked.0 = left.returned.0 - age_ms * MS;
        passes(&mut scenario, 1_500);
        scenario.end();
        assert_eq!(broken(&scenario), found, "{has_waited} {age_ms} {grant_ms}");
    }
}

#[test]
fn t3_a_node_that_returns_has_its_clients_in_the_queue() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(60_000));
    let waits = scenario.request("k", "b", MINUTE_LONG);
    passes(&mut scenario, 500);
    // The cluster is healthy, and still the position in the queue was dropped.
    let missed = scenario.miss_end_of_wait(waits);
    scenario.resume(1, missed);
    passes(&mut scenario, 500);
    scenario.request("k", "a", Op::Release);
    scenario.end();
    let found = broken(&scenario);
    assert!(found.contains(&Check::GrantLatency), "{found:?}");
}
