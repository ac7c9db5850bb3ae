//! The rules across a restore.

use super::*;
use crate::history::Moment;
use crate::history::sessions::{OpenSession, SessionOp};
use crate::rules::restore::{Restore, check_restore};

/// The rules that the script violates, with a backup at 100 ms and a hold-off from 200 to 300 ms.
fn broken(script: &Script) -> Vec<Check> {
    broken_after(Some(ms(100)), script)
}

fn broken_after(backup_began: Option<Moment>, script: &Script) -> Vec<Check> {
    let restore = Restore {
        backup_began,
        started: ms(200),
        hold_off_ms: 100,
    };
    let verdict = check_restore(&script.history, &restore);
    verdict.violations.iter().map(|v| v.check).collect()
}

#[test]
fn every_acquire_in_the_hold_off_is_refused() {
    let at = |reply| broken(&Script::new().add(ACQUIRE, "a", (250, 251), reply));
    assert_eq!(at(refused(503, "restoring")), []);
    assert_eq!(at(Reply::Unknown), []);
    assert_eq!(at(refused(421, "wrong_cluster")), []);
    assert_eq!(at(refused(423, "lock_held")), [Check::Restore]);
    assert_eq!(at(granted(9, 10, 0)), [Check::Restore]);
}

#[test]
fn requests_that_the_lost_cluster_never_answered_excuse_no_later_grant() {
    let after = |lease_ms, token| {
        let script = Script::new().unanswered("b", (110, 250));
        let script = script.add(Op::Release, "b", (251, 260), Reply::Unknown);
        let script = script.grant("a", (150, 151), 5, lease_ms);
        broken(&script.grant("b", (310, 311), token, 100))
    };
    assert_eq!(after(100, 6), []);
    assert_eq!(after(200, 6), [Check::MutualExclusion]);
    assert_eq!(after(100, 4), [Check::TokenOrder]);
}

#[test]
fn a_restored_grant_does_not_lengthen_the_lease_that_its_client_gave_up() {
    let with_lease = |lease_ms| {
        let script = Script::new()
            .grant("a", (50, 51), 1, lease_ms)
            .grant("b", (125, 126), 2, 10)
            .release("a", (140, 141))
            .grant("a", (150, 151), 3, 100);
        broken(&script.extend("a", (210, 211), 1, 50))
    };
    assert_eq!(with_lease(70), []);
    assert_eq!(with_lease(80), [Check::MutualExclusion]);
}

#[test]
fn only_a_grant_from_after_the_backup_may_be_lost() {
    let lost = |granted_ms| {
        let script = Script::new().grant("a", (granted_ms, granted_ms + 1), 1, 500);
        let (extend, gone) = (
            Op::Extend { extend_by_ms: 1 },
            refused(404, "lock_not_found"),
        );
        broken(&script.add(extend, "a", (210, 211), gone))
    };
    assert_eq!(lost(50), [Check::Restore]);
    assert_eq!(lost(150), []);
}

#[test]
fn a_cluster_without_a_backup_has_no_old_leases_and_at_first_no_api_key() {
    let script = Script::new().add(ACQUIRE, "a", (250, 251), refused(401, "unauthorized"));
    assert_eq!(broken(&script), [Check::Restore]);
    assert_eq!(broken_after(None, &script), []);
    let script = Script::new().grant("a", (50, 51), 1, 500);
    let extend = Op::Extend { extend_by_ms: 1 };
    let script = script.add(extend, "a", (210, 211), refused(404, "lock_not_found"));
    assert_eq!(broken_after(None, &script), []);
    let script = script.grant("b", (310, 311), 2, 100);
    assert_eq!(broken_after(None, &script), [Check::MutualExclusion]);
}

#[test]
fn no_session_survives_a_restore() {
    let open = || Reply::SessionOpen(OpenSession::default());
    let kept = |reply| {
        let opening = Op::Session(SessionOp::Open { ttl_ms: 1_000 });
        let script = Script::new().on("").add(opening, "s", (0, 1), open());
        broken(&script.add(Op::Session(SessionOp::KeepAlive), "s", (210, 211), reply))
    };
    assert_eq!(kept(refused(404, "session_not_found")), []);
    assert_eq!(kept(open()), [Check::Restore]);
}

#[test]
fn only_a_freeze_from_after_the_backup_may_be_lost() {
    let frozen_at = |at_ms| {
        let script = Script::new().freeze((at_ms, at_ms + 1), 500);
        broken(&script.grant("a", (310, 311), 1, 100))
    };
    assert_eq!(frozen_at(50), [Check::NoGrantUnderFreeze]);
    assert_eq!(frozen_at(150), []);
    assert_eq!(frozen_at(250), [Check::NoGrantUnderFreeze]);
}
