//! Round-robin orders, which depend only on the log index.

use std::collections::BTreeSet;

use evermind_lock::names::TenantId;

use crate::spec::limits::TURNS_MAX;

/// The tenants that a queue contributes to a round.
pub(in crate::spec) fn earliest_tenants<'a>(
    queue: impl Iterator<Item = &'a TenantId>,
) -> BTreeSet<TenantId> {
    let mut seen = BTreeSet::new();
    let earliest = queue.filter(|tenant| seen.insert(*tenant));
    earliest.take(TURNS_MAX).cloned().collect()
}

/// The item whose position is `turn`, modulo their number.
pub(in crate::spec) fn in_turn<T>(
    mut items: impl ExactSizeIterator<Item = T>,
    turn: u64,
) -> Option<T> {
    let position = turn.checked_rem(items.len() as u64)?;
    items.nth(usize::try_from(position).expect("below the length"))
}

/// The members of a round, starting with the one whose `turn` it is.
pub(super) fn rotated<T>(members: impl IntoIterator<Item = T>, turn: u64) -> Vec<T> {
    let mut round: Vec<_> = members.into_iter().collect();
    let first = in_turn(0..round.len(), turn).unwrap_or(0);
    round.rotate_left(first);
    round
}
