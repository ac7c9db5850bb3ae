//! W3: replies that the contract does not allow for their log entry.

use evermind_checker::Check;
use evermind_checker::history::{Op, Reply};

use crate::scenario::{Scenario, acquire, queue_of_three};

#[test]
fn a_wrong_token_lease_wait_or_attempt_count() {
    let change = |change: fn(&mut u64, &mut u64, &mut u64, &mut u32)| {
        let mut scenario = queue_of_three();
        match &mut scenario.record("b").reply {
            Reply::Granted {
                token,
                expires_in_ms,
                waited_ms,
                attempts,
            } => change(token, expires_in_ms, waited_ms, attempts),
            other => panic!("the reply to b was {other:?}"),
        }
        scenario.breaks(&[Check::SpecifiedResult]);
    };
    change(|token, _, _, _| *token += 1);
    change(|_, expires, _, _| *expires -= 1);
    change(|_, _, waited, _| *waited += 1);
    change(|_, _, _, attempts| *attempts += 1);
}

#[test]
fn a_wrong_refusal() {
    let mut scenario = queue_of_three();
    let mut records = scenario.history.records.iter_mut();
    let refused = records.find(|r| matches!(r.reply, Reply::Refused { .. }));
    let reply = &mut refused.unwrap().reply;
    assert_eq!(*reply, Reply::refused(404, "lock_not_found", 0));
    *reply = Reply::Released;
    scenario.breaks(&[Check::SpecifiedResult]);
}

#[test]
fn a_release_reports_the_whole_time_of_its_after() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(1_000));
    scenario.after_ms = 60_000;
    scenario.request("k", "a", Op::Release);
    scenario.breaks(&[]);
    for wrong_ms in [None, Some(998)] {
        scenario.history.records[1].details.closed_for_ms = wrong_ms;
        scenario.breaks(&[Check::SpecifiedResult]);
    }
}
