//! K1: a session lasts as long as its replies promised, and never returns after it has ended.
//! K2: a keep-alive reports the session's locks that were force-released, and no others.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::describe;
use crate::check::Check;
use crate::history::clocks::ClockBound;
use crate::history::grants::Grant;
use crate::history::sessions::{OpenSession, Session, SessionOp, says_ended, sessions};
use crate::history::{History, Op, Record, Reply};
use crate::verdict::Violation;

pub(super) fn check(
    grants: &[Grant<'_>],
    history: &History,
    clocks: ClockBound<'_>,
) -> Vec<Violation> {
    let sessions = sessions(&history.records, clocks);
    let mut of_session: HashMap<&str, Vec<&Grant<'_>>> = HashMap::new();
    for grant in grants {
        if let Some(id) = &grant.options.session {
            of_session.entry(id).or_default().push(grant);
        }
    }
    let mut violations = Vec::new();
    for record in &history.records {
        let mut report = |check, why: Option<String>| {
            let what = why.map(|why| format!("{why}: {}", describe::record(record)));
            violations.extend(what.map(|what| Violation::new(check, what)));
        };
        if let Reply::Sessions(listed) = &record.reply {
            let wrong = sessions.values().filter_map(|s| listing(record, listed, s));
            report(Check::SessionLifetime, wrong.min());
        }
        let Some(session) = record.session().and_then(|id| sessions.get(id)) else {
            continue;
        };
        report(Check::SessionLifetime, lifetime(record, session));
        // The report is read after the decision, when the session may have ended.
        if let (Op::Session(SessionOp::KeepAlive), Reply::SessionOpen(open)) =
            (&record.op, &record.reply)
            && record.returned < session.until()
        {
            let own = of_session.get(record.uuid.as_str());
            let why = forced(record, open, own.map_or(&[], Vec::as_slice), history);
            report(Check::ForcedReleaseReport, why);
        }
    }
    violations
}

fn ended_before<'a>(record: &Record, session: &Session<'a>) -> Option<&'a Record> {
    session.ended.filter(|end| end.returned < record.invoked)
}

fn lifetime(record: &Record, session: &Session<'_>) -> Option<String> {
    match &record.reply {
        reply if says_ended(reply) => (record.returned < session.until()).then(|| {
            let until = describe::at(session.until());
            format!("the session has ended, but was promised until {until}")
        }),
        // The name is read after the decision, when the session may have ended.
        Reply::SessionOpen(open)
            if record.returned < session.until()
                && (!open.name.starts_with("ses_") || open.name != session.name) =>
        {
            Some(format!("the session's name is {:?}", session.name))
        }
        Reply::SessionOpen(open)
            if record.op == Op::Session(SessionOp::KeepAlive)
                && open.expires_in_ms != session.ttl_ms =>
        {
            Some(format!("the time to live is not {} ms", session.ttl_ms))
        }
        Reply::SessionOpen(_) | Reply::Granted { .. } => ended_before(record, session)
            .map(|end| format!("the session is open after {}", describe::record(end))),
        _ => None,
    }
}

fn listing(
    record: &Record,
    listed: &BTreeMap<String, u64>,
    session: &Session<'_>,
) -> Option<String> {
    let is_own = session.opened.key == record.key;
    let is_open = session.opened.returned < record.invoked && record.returned < session.until();
    let is_right = match listed.get(session.name) {
        Some(ttl_ms) => {
            // A session that was closed by force is listed for as long as its locks last.
            let lasts = session.closed != session.freed || ended_before(record, session).is_none();
            is_own && *ttl_ms == session.ttl_ms && lasts
        }
        None => !(is_own && is_open),
    };
    (!is_right).then(|| format!("the listing is wrong about {}", session.name))
}

fn forced(
    keep_alive: &Record,
    open: &OpenSession,
    grants: &[&Grant<'_>],
    history: &History,
) -> Option<String> {
    let of = |token| history.forced.iter().filter(move |f| f.token == token);
    let is_unexplained = |token: &&u64| !of(**token).any(|f| f.at < keep_alive.returned);
    if let Some(token) = open.forced.iter().find(is_unexplained) {
        return Some(format!("token {token} was never force-released"));
    }
    // The forced release ended the grant if nothing else could have by the time of its reply.
    let is_forced = |grant: &&&Grant<'_>| {
        let mut confirmed = of(grant.token).filter_map(|forced| forced.confirmed);
        confirmed.any(|at| at < keep_alive.invoked.min(grant.own_until))
    };
    let mut counted = HashSet::new();
    for grant in grants.iter().filter(is_forced) {
        counted.insert(grant.token);
        // The list omits a grant after its `maxHold`, or once its uuid requests the lock again.
        let is_acquire = |r: &&Record| r.uuid == grant.uuid && matches!(r.op, Op::Acquire { .. });
        let is_listed = grant.options.max_hold_ms.is_none()
            && history.records.iter().filter(is_acquire).count() == 1;
        let is_missing = is_listed && !open.forced.contains(&grant.token);
        if is_missing || open.forced_count < counted.len() as u64 {
            let grant = describe::grant(grant);
            return Some(format!("the forced release is missing of {grant}"));
        }
    }
    None
}
