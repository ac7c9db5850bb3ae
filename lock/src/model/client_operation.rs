//! Client sequence numbers for deduplication (Ongaro's Raft thesis, section 6.3).

use serde::{Deserialize, Serialize};

use crate::ids::ClientId;
use crate::limits::{CLIENT_SEQUENCE_MAX, SETTLED_RANGES_MAX};

/// The client id and sequence number by which an operation is deduplicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOperation {
    /// The id of the client that sent the operation.
    pub client: ClientId,
    /// The operation's sequence number for this client: 1 to [`CLIENT_SEQUENCE_MAX`].
    pub sequence: u64,
    /// The operations that the client has acknowledged or abandoned. They are never applied again,
    /// and their outcomes are deleted.
    pub settled: Settled,
    /// The cluster time at which a node received the request, in ms. Set only if the request is
    /// allowed to create the deduplication record of a new client. The record is not created if the
    /// request is older than [`crate::limits::CLIENT_OPENING_MS`].
    pub opened_ms: Option<u64>,
    /// True if this is the client's last operation.
    pub closes: bool,
}

/// The sequence numbers that a client has acknowledged or abandoned: all numbers below a threshold,
/// plus some ranges above the threshold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settled {
    below: u64,
    /// Inclusive ranges of sequence numbers above `below`: sorted, with adjacent ranges merged.
    ranges: Vec<(u64, u64)>,
}

impl Default for Settled {
    fn default() -> Self {
        Self {
            below: 1,
            ranges: Vec::new(),
        }
    }
}

impl Settled {
    /// Creates the set of all sequence numbers below `below`, plus the inclusive `ranges`. Returns
    /// `None` if a number is outside 1 to [`CLIENT_SEQUENCE_MAX`], a range is empty, or there are
    /// more than [`SETTLED_RANGES_MAX`] ranges.
    pub fn new(below: u64, ranges: &[(u64, u64)]) -> Option<Self> {
        let is_range = |(first, last): &(u64, u64)| {
            (1..=CLIENT_SEQUENCE_MAX).contains(first)
                && (*first..=CLIENT_SEQUENCE_MAX).contains(last)
        };
        let is_valid = (1..=CLIENT_SEQUENCE_MAX).contains(&below)
            && ranges.len() <= SETTLED_RANGES_MAX
            && ranges.iter().all(is_range);
        is_valid.then(|| {
            let mut settled = Self {
                below,
                ranges: ranges.to_vec(),
            };
            settled.normalise();
            settled
        })
    }

    /// Returns `true` if the client has acknowledged or abandoned this sequence number.
    pub fn contains(&self, sequence: u64) -> bool {
        let mut ranges = self.ranges.iter();
        sequence < self.below || ranges.any(|(first, last)| (*first..=*last).contains(&sequence))
    }

    /// Returns the acknowledged or abandoned sequence numbers as a threshold (all lower numbers)
    /// and a list of inclusive ranges above it.
    pub fn parts(&self) -> (u64, &[(u64, u64)]) {
        (self.below, &self.ranges)
    }

    pub(crate) fn below(mark: u64) -> Self {
        Self {
            below: mark,
            ranges: Vec::new(),
        }
    }

    /// Merges `other` into this set, and returns `true` if the set grew. If the union would have
    /// too many ranges, ignores the ranges of `other` and adds only the numbers below its
    /// threshold.
    pub(crate) fn merge(&mut self, other: &Self) -> bool {
        // The usual case: one operation after the other.
        let mark = self.below.max(other.below);
        if other.ranges.is_empty() && (self.ranges.is_empty() || mark == self.below) {
            return std::mem::replace(&mut self.below, mark) < mark;
        }
        let mut union = self.clone();
        union.below = mark;
        union.ranges.extend(&other.ranges);
        union.normalise();
        if union.ranges.len() > SETTLED_RANGES_MAX {
            union.clone_from(self);
            union.below = mark;
            union.normalise();
        }
        let has_grown = union != *self;
        *self = union;
        has_grown
    }

    pub(crate) fn is_bounded(&self) -> bool {
        self.ranges.len() <= SETTLED_RANGES_MAX
    }

    fn normalise(&mut self) {
        self.ranges.sort_unstable();
        let mut joined: Vec<(u64, u64)> = Vec::new();
        for (first, last) in std::mem::take(&mut self.ranges) {
            if first <= self.below {
                self.below = self.below.max(last + 1);
            } else if let Some(before) = joined.last_mut().filter(|before| first <= before.1 + 1) {
                before.1 = before.1.max(last);
            } else {
                joined.push((first, last));
            }
        }
        self.ranges = joined;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn settled(below: u64, ranges: &[(u64, u64)]) -> Settled {
        Settled::new(below, ranges).expect("a set")
    }

    #[test]
    fn ranges_that_touch_are_joined() {
        assert_eq!(settled(3, &[(5, 6), (3, 3)]), settled(4, &[(5, 6)]));
        assert_eq!(settled(1, &[(9, 9), (2, 4), (5, 8)]), settled(1, &[(2, 9)]));
        assert_eq!(settled(1, &[(1, 7), (8, 8)]), settled(9, &[]));
    }

    #[test]
    fn ranges_that_do_not_fit_settle_nothing_else() {
        let pairs = |of: std::ops::Range<u64>| of.map(|n| (2 * n, 2 * n)).collect::<Vec<_>>();
        let mut set = settled(1, &pairs(1..17));
        assert!(!set.merge(&settled(1, &pairs(5..21))));
        assert_eq!(set, settled(1, &pairs(1..17)));
        assert!(set.merge(&settled(8, &pairs(5..21))));
        assert_eq!(set, settled(9, &pairs(5..21)));
    }

    #[test]
    fn impossible_sets_are_refused() {
        for (below, ranges) in [
            (0, vec![]),
            (CLIENT_SEQUENCE_MAX + 1, vec![]),
            (1, vec![(4, 3)]),
            (1, vec![(0, 3)]),
            (1, vec![(3, u64::MAX)]),
            (1, vec![(3, 3); SETTLED_RANGES_MAX + 1]),
        ] {
            assert_eq!(Settled::new(below, &ranges), None, "{below} {ranges:?}");
        }
    }

    prop_compose! {
        fn any_set()(below in 1..12_u64, ranges in proptest::collection::vec((1..20_u64, 0..4_u64), 0..5)) -> Settled {
            let ranges: Vec<_> = ranges.into_iter().map(|(first, more)| (first, first + more)).collect();
            settled(below, &ranges)
        }
    }

    proptest! {
        #[test]
        fn a_merge_is_the_union(mut a in any_set(), b in any_set()) {
            let members = |set: &Settled| (0..40).filter(|n| set.contains(*n)).collect::<BTreeSet<_>>();
            let (before, union) = (members(&a), &members(&a) | &members(&b));
            let has_grown = a.merge(&b);
            prop_assert_eq!(members(&a), union.clone());
            prop_assert_eq!(has_grown, before != union);
            // One set has one form, so that equal tables are equal.
            prop_assert!(a.ranges.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0));
            prop_assert!(a.ranges.first().is_none_or(|(first, _)| *first > a.below));
        }
    }
}
