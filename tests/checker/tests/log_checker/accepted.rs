//! Correct histories pass, and the log resolves operations whose outcome their client does not
//! know.

use evermind_checker::ClockBound;
use evermind_checker::committed::Committed;
use evermind_checker::history::{Op, Reply};
use evermind_checker::log_checker::{FinalState, check_log};

use crate::story::{EXTEND, Story, acquire, queue_of_three};

#[test]
fn a_correct_server_passes() {
    let verdict = queue_of_three().check();
    verdict.assert_clean();
    assert_eq!((verdict.operations, verdict.ambiguous), (7, 0));
}

#[test]
fn a_repeated_wait_a_disconnect_and_an_idempotent_retry_pass() {
    let mut story = Story::new();
    story.request_with_key("k", "a", acquire(2_000), Some("once"));
    story.request_with_key("k", "a", acquire(2_000), Some("once"));
    let first = story.request("k", "b", acquire(2_000));
    story.disconnect(first, "k", "b");
    story.wait(50);
    story.request("k", "b", acquire(2_000));
    story.request("k", "a", Op::Release);
    story.request_with_key("k", "a", acquire(2_000), Some("once"));
    story.end();
    let verdict = story.check();
    verdict.assert_clean();
    assert_eq!((verdict.ambiguous, verdict.resolved), (1, 1));
}

/// The node of the first request died, and its client sent a second one with the same uuid. One
/// entry answers both, and only the second has a client that receives the answer.
#[test]
fn the_last_of_two_identical_requests_was_answered() {
    let mut story = Story::new();
    story.request("k", "a", acquire(5_000));
    story.request("k", "b", acquire(2_000));
    story.wait(100);
    story.request("l", "c", acquire(2_000));
    story.wait(100);
    story.request("k", "b", acquire(2_000));
    story.wait(1_500);
    story.tick();
    story.end();
    let first = story.record("b");
    assert!(matches!(first.reply, Reply::Refused { status: 423, .. }));
    first.reply = Reply::Unknown;
    first.log_index = None;
    let verdict = story.check();
    verdict.assert_clean();
    assert_eq!(verdict.resolved, 1);
}

/// Without a reply: one request that was granted, one that was refused, one whose wait never ended,
/// one repetition, and one that never reached the log.
#[test]
fn the_log_resolves_operations_without_a_reply() {
    let mut story = Story::new();
    let once = Op::Acquire {
        lease_ms: 5_000,
        retry_attempts: 0,
        retry_delay_ms: 0,
        retry_jitter_ms: 0,
        fifo: false,
    };
    story.request_with_key("k", "a", acquire(5_000), Some("once"));
    story.request_with_key("k", "a", acquire(5_000), Some("once"));
    story.request("k", "b", once);
    let waits = story.request("k", "c", acquire(5_000));
    story.disconnect(waits, "k", "c");
    story.request("k", "a", EXTEND);
    story.request("k", "a", Op::Release);
    let mut gone = story.record("b").clone();
    gone.uuid = "unsent".into();
    story.history.records.push(gone);
    story.end();
    for record in &mut story.history.records {
        record.reply = Reply::Unknown;
        record.log_index = None;
    }
    let verdict = story.check();
    verdict.assert_clean();
    assert_eq!((verdict.ambiguous, verdict.resolved), (7, 7), "{verdict}");
    // The first acquire, the extension and the release.
    let effects = (verdict.took_effect, verdict.without_effect);
    assert_eq!(effects, (3, 4), "{verdict}");
}

#[test]
fn an_operation_that_no_log_resolves_is_undecided() {
    let mut story = Story::new();
    story.request("k", "a", acquire(1_000));
    story.record("a").reply = Reply::Unknown;
    story.record("a").log_index = None;
    let verdict = story.check();
    verdict.assert_clean();
    assert_eq!((verdict.ambiguous, verdict.resolved), (1, 1));
    // Without the log, the outcomes stay unresolved.
    let verdict = check_log(
        &story.history,
        &Committed::default(),
        ClockBound::EXACT,
        &FinalState::default(),
    );
    assert!(
        !verdict.undecided.is_empty() && verdict.resolved == 0,
        "{verdict}"
    );
}
