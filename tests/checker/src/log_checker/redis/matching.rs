//! Bipartite matching by augmenting paths.

use std::collections::{BTreeMap, BTreeSet};

/// Gives as many of `wanting` as possible one of their `candidates` each. Returns the rest.
pub(in crate::log_checker) fn unmatched(
    wanting: impl Iterator<Item = usize>,
    candidates: &[Vec<usize>],
) -> Vec<usize> {
    let mut owners = BTreeMap::new();
    wanting
        .filter(|one| !assign(*one, candidates, &mut owners, &mut BTreeSet::new()))
        .collect()
}

/// Gives `one` a candidate, if need be by moving that candidate's owner to another.
fn assign(
    one: usize,
    candidates: &[Vec<usize>],
    owners: &mut BTreeMap<usize, usize>,
    tried: &mut BTreeSet<usize>,
) -> bool {
    // Failed tries look alike, so a call can have hundreds of candidates.
    if let Some(free) = candidates[one].iter().find(|at| !owners.contains_key(*at)) {
        owners.insert(*free, one);
        return true;
    }
    for candidate in &candidates[one] {
        if tried.insert(*candidate)
            && (owners.get(candidate).copied())
                .is_none_or(|owner| assign(owner, candidates, owners, tried))
        {
            owners.insert(*candidate, one);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_moves_to_make_room_but_no_candidate_serves_two() {
        let candidates = [vec![7, 8], vec![7], vec![8], vec![]];
        assert_eq!(unmatched(0..4, &candidates), [2, 3]);
    }
}
