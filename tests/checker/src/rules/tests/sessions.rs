//! M, K1 and K2 with sessions.

use super::*;
use crate::history::Forced;
use crate::history::script::Span;
use crate::history::sessions::{OpenSession, SessionOp};

fn open(forced: &[u64]) -> Reply {
    Reply::SessionOpen(OpenSession {
        name: "ses_1".to_owned(),
        expires_in_ms: 101,
        forced_count: forced.len() as u64,
        forced: forced.to_vec(),
    })
}

fn ask(script: Script, op: SessionOp, span: Span, reply: Reply) -> Script {
    script.on("").add(Op::Session(op), "s", span, reply).on("k")
}

/// A session of 100 ms with one lock, which is kept alive until 150 ms.
fn kept(max_hold_ms: Option<u64>) -> Script {
    let script = ask(
        Script::new(),
        SessionOp::Open { ttl_ms: 101 },
        (0, 1),
        open(&[]),
    );
    let script = script.grant("a", (2, 3), 1, 98).with(|details| {
        (details.options.session, details.options.max_hold_ms) =
            (Some("s".to_owned()), max_hold_ms);
    });
    ask(script, SessionOp::KeepAlive, (50, 51), open(&[]))
}

#[test]
fn a_belief_follows_keep_alives_until_max_hold_or_a_close() {
    let until = |script: Script| believed(&script, ClockBound::EXACT)[0].1;
    assert_eq!(until(kept(None)), ms(150));
    assert_eq!(until(kept(Some(121))), ms(122));
    assert_eq!(
        until(ask(kept(None), SessionOp::Close, (60, 70), Reply::Unknown)),
        ms(60)
    );
}

#[test]
fn a_session_neither_expires_early_nor_returns() {
    let gone_at = |at_ms| {
        let gone = refused(404, "session_not_found");
        ask(kept(None), SessionOp::KeepAlive, (140, at_ms), gone)
    };
    passes(&gone_at(150));
    assert_eq!(broken(&gone_at(149)), [Check::SessionLifetime]);
    let closed = ask(kept(None), SessionOp::Close, (60, 61), Reply::SessionClosed);
    let revived = ask(closed, SessionOp::KeepAlive, (62, 63), open(&[]));
    assert_eq!(broken(&revived), [Check::SessionLifetime]);
}

#[test]
fn a_listing_has_every_open_session() {
    let listed = |span| {
        ask(
            kept(None),
            SessionOp::List,
            span,
            Reply::Sessions([].into()),
        )
    };
    passes(&listed((140, 150)));
    assert_eq!(broken(&listed((140, 149))), [Check::SessionLifetime]);
}

#[test]
fn a_keep_alive_reports_exactly_the_forced_releases() {
    let reports = |confirmed_ms, forced| {
        let mut script = ask(kept(None), SessionOp::KeepAlive, (70, 71), open(forced));
        script.history.forced.push(Forced {
            key: "k".to_owned(),
            token: 1,
            is_immediate: false,
            at: ms(60),
            confirmed: Some(ms(confirmed_ms)),
        });
        broken(&script)
    };
    assert_eq!(reports(69, &[1]), []);
    assert_eq!(reports(70, &[]), []);
    assert_eq!(reports(69, &[]), [Check::ForcedReleaseReport]);
    assert_eq!(reports(69, &[1, 2]), [Check::ForcedReleaseReport]);
}

#[test]
fn only_an_immediate_forced_release_or_close_excuses_an_overlap() {
    let rival = |script: Script, at_ms| script.grant("b", (at_ms, at_ms + 1), 2, 100);
    let released = |is_immediate| {
        // The keep-alive reports the forced release, and so does not renew the lock.
        let mut script = ask(kept(None), SessionOp::KeepAlive, (70, 71), open(&[1]));
        script.history.forced.push(Forced {
            key: "k".to_owned(),
            token: 1,
            is_immediate,
            at: ms(60),
            confirmed: Some(ms(61)),
        });
        script
    };
    let closed = |is_immediate| {
        let name = "ses_1".to_owned();
        let close = SessionOp::ForceClose { name, is_immediate };
        ask(kept(None), close, (60, 61), Reply::SessionClosed)
    };
    for forced in [&released as &dyn Fn(bool) -> Script, &closed] {
        passes(&rival(forced(true), 80));
        passes(&rival(forced(false), 155));
        assert!(broken(&rival(forced(false), 140)).contains(&Check::MutualExclusion));
    }
}
