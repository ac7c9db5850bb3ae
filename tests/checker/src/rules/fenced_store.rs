//! X: a fenced store accepts no token below its high-water mark, and rejects no current holder.

use std::collections::HashMap;

use super::describe;
use crate::check::Check;
use crate::history::Write;
use crate::history::grants::Grant;
use crate::verdict::Violation;

pub(super) fn check(grants: &[Grant<'_>], writes: &[Write]) -> Vec<Violation> {
    let mut violations = accepted_below_the_highest(writes);
    let mut held: HashMap<(&str, &str, u64), Vec<&Grant<'_>>> = HashMap::new();
    for grant in grants {
        held.entry((grant.key, grant.uuid, grant.token))
            .or_default()
            .push(grant);
    }
    for write in writes.iter().filter(|write| !write.accepted) {
        let modes = held.get(&(write.key.as_str(), write.uuid.as_str(), write.token));
        let was_held =
            |grant: &&&Grant<'_>| grant.acked < write.at && write.at < grant.believed_until;
        if let Some(grant) = modes.into_iter().flatten().find(was_held) {
            let what = format!(
                "the store rejected the current holder: {}; {}",
                describe::write(write),
                describe::grant(grant)
            );
            violations.push(Violation::new(Check::FencedStore, what));
        }
    }
    violations
}

fn accepted_below_the_highest(writes: &[Write]) -> Vec<Violation> {
    let mut accepted: Vec<&Write> = writes.iter().filter(|write| write.accepted).collect();
    // Writes at the same time have no known order, so assume increasing tokens.
    accepted.sort_unstable_by_key(|write| (&write.key, write.at, write.token));
    let mut violations = Vec::new();
    let mut highest: Option<&Write> = None;
    for write in accepted {
        let last = highest.filter(|last| last.key == write.key);
        if let Some(last) = last.filter(|last| last.mark() > write.token) {
            let what = format!(
                "the store accepted a lower token: {} after {}",
                describe::write(write),
                describe::write(last)
            );
            violations.push(Violation::new(Check::FencedStore, what));
        } else if last.is_none_or(|last| last.mark() < write.mark()) {
            highest = Some(write);
        }
    }
    violations
}
