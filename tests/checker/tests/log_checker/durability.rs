//! W0: acknowledged operations that the log does not have.

use evermind_checker::Check;
use evermind_checker::history::Reply;

use crate::scenario::queue_of_three;

#[test]
fn a_reply_without_an_operation_in_the_log() {
    let mut scenario = queue_of_three();
    scenario.record("b").uuid = "stranger".into();
    // The entry that granted the lock to B then has no client either.
    scenario.breaks(&[Check::Durability, Check::ExactlyOnce]);
}

#[test]
fn a_reply_from_an_entry_past_the_end_of_the_log() {
    let mut scenario = queue_of_three();
    let mut records = scenario.history.records.iter_mut();
    records
        .find(|r| r.reply == Reply::Released)
        .unwrap()
        .log_index = Some(1_000);
    scenario.breaks(&[Check::Durability]);
}

#[test]
fn a_grant_without_a_log_index() {
    let mut scenario = queue_of_three();
    scenario.record("c").log_index = None;
    scenario.breaks(&[Check::Durability]);
}
