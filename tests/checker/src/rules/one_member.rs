//! P1: a uuid holds one member of its pool at a time, however often it repeats the acquire.

use super::describe;
use crate::check::Check;
use crate::history::grants::Grant;
use crate::verdict::Violation;

pub(super) fn check(grants: &[Grant<'_>]) -> Vec<Violation> {
    let is_member = |grant: &&Grant<'_>| !grant.options.any_of.is_empty() && grant.was_believed();
    let mut members: Vec<_> = grants.iter().filter(is_member).collect();
    members.sort_unstable_by_key(|grant| (grant.uuid, &grant.options.any_of, grant.acked));
    let mut violations = Vec::new();
    for (first, next) in members.iter().zip(members.iter().skip(1)) {
        let is_same = first.uuid == next.uuid && first.options.any_of == next.options.any_of;
        if is_same && next.acked < first.until {
            let what = format!(
                "one uuid holds two members: {}; {}",
                describe::grant(first),
                describe::grant(next)
            );
            violations.push(Violation::new(Check::OneMember, what));
        }
    }
    violations
}
