//! L for `heldFor` and `apiKey`: a read describes the grant as its holder acquired it.

use std::collections::{HashMap, HashSet};

use super::describe;
use crate::check::Check;
use crate::history::clocks::ClockBound;
use crate::history::grants::Grant;
use crate::history::{History, Op, Reply};
use crate::verdict::Violation;

pub(super) fn check(
    grants: &[Grant<'_>],
    history: &History,
    clocks: ClockBound<'_>,
) -> Vec<Violation> {
    let records = &history.records;
    let by_token: HashMap<u64, &Grant<'_>> = grants.iter().map(|g| (g.token, g)).collect();
    let acquires = records
        .iter()
        .filter(|r| matches!(r.op, Op::Acquire { .. }));
    let used: HashSet<_> = acquires
        .map(|record| (record.uuid.as_str(), record.details.api_key.as_deref()))
        .collect();
    let mut violations = Vec::new();
    for record in records {
        let (Reply::Held(view), Some(holder)) = (&record.reply, &record.details.holder) else {
            continue;
        };
        let Some(grant) = by_token.get(&view.token).filter(|_| !holder.is_delayed) else {
            continue;
        };
        let has_passed = |held_ms| clocks.deadline(grant.asked, held_ms) <= record.returned;
        let is_right = holder.held_ms.is_some_and(has_passed)
            && used.contains(&(grant.uuid, holder.api_key.as_deref()))
            && (!holder.is_forced || history.forced.iter().any(|one| one.token == view.token))
            && !(holder.is_released && record.returned < grant.until);
        if !is_right {
            let what = format!(
                "a read describes the holder as {holder:?}: {}; {}",
                describe::record(record),
                describe::grant(grant)
            );
            violations.push(Violation::new(Check::Reads, what));
        }
    }
    violations
}
