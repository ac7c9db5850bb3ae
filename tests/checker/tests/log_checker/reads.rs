//! L: linearizable reads against the log.

use evermind_checker::Check;
use evermind_checker::history::{LockView, Moment, Op, Reply};

use crate::scenario::{Scenario, acquire};

/// Reads of a free lock, and of a held one with and without waiters.
fn scenario_with_reads() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.read_lock("k");
    scenario.request("k", "a", acquire(5_000));
    scenario.read_lock("k");
    scenario.request("k", "b", acquire(5_000));
    scenario.wait(100);
    scenario.request("l", "c", acquire(5_000));
    scenario.read_lock("k");
    scenario.request("k", "a", Op::Release);
    scenario.request("k", "b", Op::Release);
    scenario.read_lock("k");
    scenario.end();
    scenario
}

fn reads(scenario: &mut Scenario) -> Vec<&mut evermind_checker::history::Record> {
    let records = scenario.history.records.iter_mut();
    records.filter(|record| record.op == Op::Read).collect()
}

#[test]
fn correct_reads_pass_even_if_they_were_slow() {
    let mut scenario = scenario_with_reads();
    scenario.check().assert_clean();
    // They took all the time, so they may have read any state.
    for read in reads(&mut scenario) {
        (read.invoked, read.returned) = (Moment(0), Moment(u64::MAX));
    }
    scenario.check().assert_clean();
}

#[test]
fn a_read_differs_in_one_field() {
    let change = |change: fn(&mut LockView)| {
        let mut scenario = scenario_with_reads();
        match &mut reads(&mut scenario)[2].reply {
            Reply::Held(view) => change(view),
            other => panic!("it was {other:?}"),
        }
        scenario.breaks(&[Check::Reads]);
    };
    change(|view| view.token += 1);
    change(|view| view.expires_in_ms += 1);
    change(|view| view.expires_in_ms -= 1);
    change(|view| view.waiting += 1);
    change(|view| view.waiting -= 1);
    change(|view| view.fifo = false);
}

/// The token is correct, but the other fields are from a different state.
#[test]
fn a_read_returns_a_past_or_future_state() {
    let swap = |a: usize, b: usize| {
        let mut scenario = scenario_with_reads();
        let reply = reads(&mut scenario)[b].reply.clone();
        reads(&mut scenario)[a].reply = reply;
        let verdict = scenario.check();
        assert_eq!(verdict.count(Check::Reads), 1, "{verdict}");
        assert_eq!(verdict.violations.len(), 1, "{verdict}");
    };
    swap(1, 2);
    swap(2, 1);
    swap(3, 2);
    swap(1, 0);
}

/// Each read may return either state, but the second must not return the older one after the first
/// returned the newer one.
#[test]
fn a_later_read_returns_an_older_state() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(5_000));
    scenario.read_lock("k");
    scenario.request("k", "b", acquire(5_000));
    scenario.read_lock("k");
    scenario.request("k", "a", Op::Release);
    scenario.request("k", "b", Op::Release);
    scenario.end();
    let release = scenario.record("b").returned;
    let mut seen = reads(&mut scenario);
    (seen[0].invoked, seen[0].returned) = (Moment(0), Moment(1));
    (seen[1].invoked, seen[1].returned) = (Moment(2), release);
    for record in &mut scenario.history.records {
        if record.op != Op::Read {
            record.invoked = Moment(0);
            record.returned = release;
        }
    }
    scenario.check().assert_clean();
    let mut seen = reads(&mut scenario);
    let newer = seen[1].reply.clone();
    let older = std::mem::replace(&mut seen[0].reply, newer);
    seen[1].reply = older;
    let verdict = scenario.check();
    assert_eq!(verdict.count(Check::Reads), 1, "{verdict}");
}
