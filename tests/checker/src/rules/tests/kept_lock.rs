use super::*;

/// Returns `true` if KL accepts this reply to a renewal for 500 ms. The grant lasts until 100 ms.
fn accepts(sent_ms: u64, max_hold_ms: Option<u64>, reply: Reply) -> bool {
    let renew = Op::Renew {
        at_least_ms: 500,
        token: 1,
    };
    let script = Script::new()
        .grant("a", (0, 10), 1, 100)
        .with(|details| details.options.max_hold_ms = max_hold_ms)
        .add(renew, "a", (sent_ms, sent_ms + 10), reply)
        .entry(2);
    !broken(&script).contains(&Check::KeptLock)
}

fn extended(token: u64, expires_in_ms: u64) -> Reply {
    Reply::Extended {
        token,
        expires_in_ms,
    }
}

#[test]
fn a_live_grant_is_refused_only_for_a_listed_reason() {
    for code in [
        "max_hold",
        "quota_exceeded",
        "limit_reached",
        "restoring",
        "forbidden",
        "lock_not_found",
    ] {
        assert!(!accepts(50, None, refused(409, code)), "{code}");
    }
    assert!(accepts(50, None, refused(401, "unauthorized")));
    assert!(accepts(50, None, refused(503, "no_leader")));
    assert!(accepts(95, None, refused(404, "lock_not_found")));
}

#[test]
fn only_max_hold_gives_less_than_the_requested_lease() {
    assert!(accepts(50, None, extended(1, 500)));
    assert!(!accepts(50, None, extended(1, 499)));
    assert!(accepts(50, Some(300), extended(1, 245)));
    assert!(!accepts(50, Some(300), extended(1, 200)));
}

#[test]
fn a_renewal_extends_no_other_grant() {
    assert!(!accepts(200, None, extended(2, 500)));
}

#[test]
fn another_api_key_may_lack_the_permission() {
    let renew = Op::Renew {
        at_least_ms: 500,
        token: 1,
    };
    let script = Script::new()
        .grant("a", (0, 10), 1, 100)
        .add(renew, "a", (50, 60), refused(403, "forbidden"))
        .with(|details| details.api_key = Some("key_2".to_owned()));
    passes(&script);
}
