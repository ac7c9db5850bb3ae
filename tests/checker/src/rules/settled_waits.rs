//! N: an acquire that its client has settled is never granted.

use std::collections::HashMap;

use super::describe;
use crate::check::Check;
use crate::history::grants::Grant;
use crate::history::mode::Mode;
use crate::history::{Moment, Op, Record, Reply};
use crate::verdict::Violation;

/// A grant came after the settlement if an earlier grant of the lock was still held by then.
pub(super) fn check(grants: &[Grant<'_>], records: &[Record]) -> Vec<Violation> {
    let mut settled: HashMap<&str, Moment> = HashMap::new();
    // A refused request may not have reached its client's record.
    let applied =
        |record: &&Record| !matches!(record.reply, Reply::Refused { .. } | Reply::Unknown);
    for record in records.iter().filter(applied) {
        for name in &record.details.settles {
            settled.entry(name).or_insert(record.returned);
        }
    }
    // The time by which all acquires of a uuid were settled.
    let mut abandoned: HashMap<(&str, &str), Moment> = HashMap::new();
    for record in records
        .iter()
        .filter(|r| matches!(r.op, Op::Acquire { .. }))
    {
        let at = record.idempotency.as_deref().and_then(|n| settled.get(n));
        let last = abandoned.entry((&record.key, &record.uuid)).or_default();
        *last = at.copied().unwrap_or(Moment(u64::MAX)).max(*last);
    }
    let mut violations = Vec::new();
    for grant in grants {
        let at = abandoned.get(&(grant.key, grant.uuid));
        let Some(at) = at.filter(|at| **at < grant.acked) else {
            continue;
        };
        let was_held = |other: &Grant<'_>| {
            (other.key, other.mode) == (grant.key, Mode::Exclusive)
                && other.token < grant.token
                && *at <= other.until
        };
        if grants.iter().any(was_held) {
            let what = format!(
                "a wait that was settled by {} was granted later: {}",
                describe::at(*at),
                describe::grant(grant)
            );
            violations.push(Violation::new(Check::SettledWait, what));
        }
    }
    violations
}
