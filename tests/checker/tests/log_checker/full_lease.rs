//! W2: leases that end early.

use evermind_checker::history::{Moment, Reply};
use evermind_checker::log_checker::{FinalState, check_log};
use evermind_checker::{Check, ClockBound, FastPeriod};

use crate::scenario::{EXTEND, Scenario, acquire, queue_of_three};

#[test]
fn a_delivered_grant_is_released() {
    let mut scenario = Scenario::new();
    let granted = scenario.request("k", "a", acquire(2_000));
    let read = scenario.record("a").clone();
    scenario.disconnect(granted, "k", "a");
    *scenario.record("a") = read;
    scenario.end();
    scenario.breaks(&[Check::FullLease]);
}

#[test]
fn cluster_time_outruns_real_time() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(500));
    let jump = scenario.next();
    scenario.request("k", "a", EXTEND);
    let (invoked, returned) = (
        scenario.record("a").invoked.0,
        scenario.record("a").returned.0,
    );
    assert!(returned - invoked < 10_000_000);
    scenario.command(jump).stamp.cluster_ms += 10;
    // The replies report the rest of the lease at that time.
    for record in &mut scenario.history.records {
        if let Reply::Extended { expires_in_ms, .. } = &mut record.reply {
            *expires_in_ms -= 10;
        }
    }
    let verdict = check_log(
        &scenario.history,
        &scenario.committed(),
        ClockBound::EXACT,
        &FinalState::default(),
    );
    assert_eq!(
        verdict.count(Check::FullLease),
        verdict.violations.len(),
        "{verdict}"
    );
    assert_eq!(verdict.count(Check::FullLease), 1, "{verdict}");
    // A clock may run as fast as its bound allows.
    let (from, until) = (scenario.record("a").invoked.0, u64::MAX);
    let judge = |clocks: ClockBound<'_>| {
        let ends = FinalState::default();
        check_log(&scenario.history, &scenario.committed(), clocks, &ends)
    };
    judge(ClockBound {
        rate_per_mille: 10_000,
        ..ClockBound::EXACT
    })
    .assert_clean();
    // Limit the bound to a period, outside of which the clock must be exact.
    let period = |from: u64, until: u64| {
        let periods = [FastPeriod {
            from: Moment(from),
            until: Moment(until),
            rate_per_mille: 10_000,
        }];
        judge(ClockBound {
            rate_per_mille: 0,
            periods: &periods,
        })
    };
    period(from, until).assert_clean();
    for verdict in [period(0, from), period(from + 1_000_000_000, until)] {
        assert_eq!(verdict.count(Check::FullLease), 1, "{verdict}");
    }
}

#[test]
fn a_holder_is_refused_during_its_lease() {
    let mut scenario = queue_of_three();
    let extend = |reply: &Reply| matches!(reply, Reply::Extended { .. });
    let mut records = scenario.history.records.iter_mut();
    records.find(|r| extend(&r.reply)).unwrap().reply = Reply::refused(404, "lock_not_found", 0);
    scenario.breaks(&[Check::FullLease]);
}

#[test]
fn a_lock_is_granted_during_a_lease() {
    let mut scenario = queue_of_three();
    // B's grant came with A's release: three entries earlier A still held the lock.
    scenario.record("b").log_index = Some(4);
    let verdict = scenario.check();
    assert!(verdict.count(Check::FullLease) > 0, "{verdict}");
}
