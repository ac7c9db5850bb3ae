//! M: no two clients believe that they hold one lock at once, unless their modes are compatible.

use super::describe;
use crate::check::Check;
use crate::history::grants::Grant;
use crate::history::mode::Mode;
use crate::verdict::Violation;

/// `grants` in the order of [`crate::history::grants::grants`]: by key, then by the time of the
/// reply.
///
/// Two tokens for one uuid at the same time are two grants, and just as wrong.
pub(super) fn check(grants: &[Grant<'_>]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut holders: Vec<&Grant<'_>> = Vec::new();
    for grant in grants.iter().filter(|grant| grant.was_believed()) {
        holders.retain(|holder| holder.key == grant.key && grant.acked < holder.believed_until);
        if let Some(last) = conflict(&holders, grant) {
            let what = format!(
                "two clients hold one lock: {}; {}",
                describe::grant(last),
                describe::grant(grant)
            );
            violations.push(Violation::new(Check::MutualExclusion, what));
        }
        holders.push(grant);
    }
    violations
}

/// Returns a holder that is incompatible with `new`.
fn conflict<'a>(holders: &[&'a Grant<'a>], new: &Grant<'_>) -> Option<&'a Grant<'a>> {
    let mut taken = 0;
    holders
        .iter()
        .copied()
        .find(|holder| match (holder.mode, new.mode) {
            (Mode::Shared { .. }, Mode::Shared { .. }) => false,
            (Mode::Permits { permits: held, .. }, Mode::Permits { permits, limit }) => {
                taken += held;
                taken + permits > limit
            }
            _ => true,
        })
}
