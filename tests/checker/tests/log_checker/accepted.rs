//! Correct histories pass, and the log resolves operations whose outcome their client does not
//! know.

use evermind_checker::ClockBound;
use evermind_checker::committed::Committed;
use evermind_checker::history::{Op, Reply};
use evermind_checker::log_checker::{FinalState, check_log};

use crate::scenario::{EXTEND, Scenario, acquire, queue_of_three};

#[test]
fn a_correct_server_passes() {
    let verdict = queue_of_three().check();
    verdict.assert_clean();
    assert_eq!((verdict.operations, verdict.ambiguous), (7, 0));
}

#[test]
fn a_repeated_wait_a_disconnect_and_an_idempotent_retry_pass() {
    let mut scenario = Scenario::new();
    scenario.request_with_key("k", "a", acquire(2_000), Some("once"));
    scenario.request_with_key("k", "a", acquire(2_000), Some("once"));
    let first = scenario.request("k", "b", acquire(2_000));
    scenario.disconnect(first, "k", "b");
    scenario.wait(50);
    scenario.request("k", "b", acquire(2_000));
    scenario.request("k", "a", Op::Release);
    scenario.request_with_key("k", "a", acquire(2_000), Some("once"));
    scenario.end();
    let verdict = scenario.check();
    verdict.assert_clean();
    assert_eq!((verdict.ambiguous, verdict.resolved), (1, 1));
}

/// The node of the first request died, and its client sent a second one with the same uuid. One
/// entry answers both, and only the second has a client that receives the answer.
#[test]
fn the_last_of_two_identical_requests_was_answered() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(5_000));
    scenario.request("k", "b", acquire(2_000));
    scenario.wait(100);
    scenario.request("l", "c", acquire(2_000));
    scenario.wait(100);
    scenario.request("k", "b", acquire(2_000));
    scenario.wait(1_500);
    scenario.tick();
    scenario.end();
    let first = scenario.record("b");
    assert!(matches!(first.reply, Reply::Refused { status: 423, .. }));
    first.reply = Reply::Unknown;
    first.log_index = None;
    let verdict = scenario.check();
    verdict.assert_clean();
    assert_eq!(verdict.resolved, 1);
}

/// Without a reply: one request that was granted, one that was refused, one whose wait never ended,
/// one repetition, and one that never reached the log.
#[test]
fn the_log_resolves_operations_without_a_reply() {
    let mut scenario = Scenario::new();
    let once = Op::Acquire {
        lease_ms: 5_000,
        retry_attempts: 0,
        retry_delay_ms: 0,
        retry_jitter_ms: 0,
        fifo: false,
    };
    scenario.request_with_key("k", "a", acquire(5_000), Some("once"));
    scenario.request_with_key("k", "a", acquire(5_000), Some("once"));
    scenario.request("k", "b", once);
    let waits = scenario.request("k", "c", acquire(5_000));
    scenario.disconnect(waits, "k", "c");
    scenario.request("k", "a", EXTEND);
    scenario.request("k", "a", Op::Release);
    let mut gone = scenario.record("b").clone();
    gone.uuid = "unsent".into();
    scenario.history.records.push(gone);
    scenario.end();
    for record in &mut scenario.history.records {
        record.reply = Reply::Unknown;
        record.log_index = None;
    }
    let verdict = scenario.check();
    verdict.assert_clean();
    assert_eq!((verdict.ambiguous, verdict.resolved), (7, 7), "{verdict}");
    // The first acquire, the extension and the release.
    let effects = (verdict.took_effect, verdict.without_effect);
    assert_eq!(effects, (3, 4), "{verdict}");
}

#[test]
fn an_operation_that_no_log_resolves_is_undecided() {
    let mut scenario = Scenario::new();
    scenario.request("k", "a", acquire(1_000));
    scenario.record("a").reply = Reply::Unknown;
    scenario.record("a").log_index = None;
    let verdict = scenario.check();
    verdict.assert_clean();
    assert_eq!((verdict.ambiguous, verdict.resolved), (1, 1));
    // Without the log, the outcomes stay unresolved.
    let verdict = check_log(
        &scenario.history,
        &Committed::default(),
        ClockBound::EXACT,
        &FinalState::default(),
    );
    assert!(
        !verdict.undecided.is_empty() && verdict.resolved == 0,
        "{verdict}"
    );
}
