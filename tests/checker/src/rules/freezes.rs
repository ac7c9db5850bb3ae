//! Z, from responses alone: while a freeze covers a key, that key gets no new grant, except by an
//! admission that names the freeze.

use std::collections::BTreeMap;

use super::describe;
use crate::check::Check;
use crate::history::clocks::ClockBound;
use crate::history::freezes::admissions::passed_freezes;
use crate::history::freezes::periods::{Period, is_frozen};
use crate::history::grants::Grant;
use crate::history::{History, Moment, Op, Record, Reply};
use crate::verdict::{Verdict, Violation};

/// `certain` has the periods in which a freeze was certainly in force.
pub(super) fn check(
    grants: &[Grant<'_>],
    history: &History,
    certain: &[Period<'_>],
    clocks: ClockBound<'_>,
    verdict: &mut Verdict,
) {
    if certain.is_empty() {
        return;
    }
    let mut found = Vec::new();
    let earliest = earliest(grants, &history.records, clocks);
    for grant in grants {
        let from = earliest[&grant.token];
        let span = (from, grant.acked);
        let suffices = |passed: &[String]| {
            let mut others = certain.to_vec();
            others.retain(|period| !passed.iter().any(|id| period.call.op.id() == Some(id)));
            !is_frozen(&others, grant.key, span)
        };
        let lock = (grant.key, grant.options);
        let mut admissions = passed_freezes(history, lock, grant.token, grant.acked);
        if is_frozen(certain, grant.key, span) && !admissions.any(suffices) {
            let (grant, from) = (describe::grant(grant), describe::at(from));
            found.push(format!("{grant}, and not granted before {from}"));
        }
    }
    for call in history.redis.iter().flatten() {
        let span = (call.invoked, call.returned);
        if call.op.tried().is_none() || !call.keys().any(|key| is_frozen(certain, key, span)) {
            continue;
        }
        if call.is_new_grant() {
            found.push(describe::redis_call(call));
        } else if call.reply.is_decided() && !call.is_acquired() {
            verdict.count_reached("freeze refuses a Redis client");
        }
    }
    for grant in found {
        let what = format!("a frozen lock was granted: {grant}");
        let violation = Violation::new(Check::NoGrantUnderFreeze, what);
        verdict.violations.push(violation);
    }
}

/// The earliest time at which each fencing token can have been granted.
///
/// A request that was queued before a freeze began is granted long after it was sent. The time
/// that it has waited shows that, and so does the request of any lower token.
fn earliest(
    grants: &[Grant<'_>],
    records: &[Record],
    clocks: ClockBound<'_>,
) -> BTreeMap<u64, Moment> {
    let asked = grants.iter().map(|grant| (grant.token, grant.asked));
    let waited = records.iter().filter_map(|record| {
        let Reply::Granted {
            token,
            expires_in_ms,
            waited_ms,
            ..
        } = record.reply
        else {
            return None;
        };
        // A resumed request can report a longer wait, but then also a shorter lease.
        let is_new = matches!(record.op, Op::Acquire { lease_ms, .. } if lease_ms == expires_in_ms);
        (is_new && waited_ms > 0).then(|| (token, clocks.deadline(record.invoked, waited_ms)))
    });
    let mut bounds: Vec<_> = asked.chain(waited).collect();
    bounds.sort_unstable();
    let mut earliest = BTreeMap::new();
    let mut latest = Moment::default();
    for (token, moment) in bounds {
        latest = latest.max(moment);
        earliest.insert(token, latest);
    }
    earliest
}
