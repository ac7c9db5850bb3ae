//! D1 and D2: a lock is not granted during its lock delay, or before a release with `after` ends.

use super::describe;
use crate::check::Check;
use crate::history::grants::Grant;
use crate::history::mode::Mode;
use crate::verdict::Violation;

pub(super) fn check(grants: &[Grant<'_>]) -> Vec<Violation> {
    let mut by_token: Vec<&Grant<'_>> = grants.iter().collect();
    by_token.sort_unstable_by_key(|grant| (grant.key, grant.token));
    let mut violations = Vec::new();
    for (at, grant) in by_token.iter().enumerate() {
        if grant.closed_until <= grant.believed_until {
            continue;
        }
        let mut later = by_token[at + 1..].iter().take_while(|g| g.key == grant.key);
        let excludes = |next: &&&Grant<'_>| [grant.mode, next.mode].contains(&Mode::Exclusive);
        let next = later.find(excludes);
        // Rule M reports an overlap with the holder's own interval.
        let closed = grant.believed_until..grant.closed_until;
        if let Some(next) = next.filter(|next| closed.contains(&next.acked)) {
            let check = if next.acked < grant.deadline || grant.options.lock_delay_ms == 0 {
                Check::ReleaseAfter
            } else {
                Check::LockDelay
            };
            let what = format!(
                "the lock must stay closed until {} after {}; but {}",
                describe::at(grant.closed_until),
                describe::grant(grant),
                describe::grant(next)
            );
            violations.push(Violation::new(check, what));
        }
    }
    violations
}
