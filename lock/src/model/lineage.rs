//! The clusters that a cluster has succeeded, by a restore, a recovery or a new bootstrap.

use serde::{Deserialize, Serialize};

use crate::limits::FENCING_TOKEN_MAX;

/// The most ancestors that a cluster records. Older ones are forgotten.
pub const ANCESTORS_MAX: usize = 16;
/// The most ancestors in one list from an operator. Two lists and a backup's cluster always fit.
pub const GIVEN_ANCESTORS_MAX: usize = 7;
/// The number of fencing tokens that an ancestor is assumed to have granted at most, if the date
/// gives no bound: 10,000 a second for three years.
const TOKENS_ASSUMED: u64 = 1 << 40;

/// Returns the first 32 bits of a cluster's random id, by which clients and operators name it.
pub fn short_id([a, b, c, d, ..]: [u8; 16]) -> u32 {
    u32::from_be_bytes([a, b, c, d])
}

/// A cluster that another cluster has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    /// The cluster's [`short_id`].
    pub id: u32,
    /// The cluster's first fencing token; 0 if it is unknown.
    pub first_token: u64,
    /// True if an operator has named the cluster with `--supersede`. Only then do its nodes stop
    /// although they have a leader.
    pub is_named: bool,
}

/// The origin of a cluster. It is set when the cluster is created, and never changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// Up to [`ANCESTORS_MAX`] ancestors. The first is the one whose state was restored, if any.
    pub ancestors: Vec<Ancestor>,
    /// True for the rehearsal of a restore, which has no ancestors, peers or old API keys.
    pub is_drill: bool,
}

impl Lineage {
    /// The lineage of a rehearsal.
    pub const DRILL: Self = Self {
        ancestors: Vec::new(),
        is_drill: true,
    };

    /// Returns a lineage with the first [`ANCESTORS_MAX`] different `ancestors`.
    pub fn new(ancestors: impl IntoIterator<Item = Ancestor>) -> Self {
        let mut lineage = Self::default();
        for new in ancestors {
            if let Some(known) = lineage
                .ancestors
                .iter_mut()
                .find(|known| known.id == new.id)
            {
                known.is_named |= new.is_named;
                known.first_token = known.first_token.max(new.first_token);
            } else if lineage.ancestors.len() < ANCESTORS_MAX {
                lineage.ancestors.push(new);
            }
        }
        lineage
    }

    /// Returns the lineage of a cluster that is restored from the cluster `parent`, which has this
    /// lineage. `given` are the ancestors that the operator adds.
    #[must_use]
    pub fn of_successor(&self, parent: [u8; 16], given: &[Ancestor]) -> Self {
        let parent = Ancestor {
            id: short_id(parent),
            first_token: 0,
            is_named: false,
        };
        Self::new([&[parent], given, &self.ancestors].concat())
    }

    /// Returns `true` for a cluster from a plain bootstrap.
    pub fn is_empty(&self) -> bool {
        self.ancestors.is_empty() && !self.is_drill
    }

    /// Returns the entry of `cluster`, if it is an ancestor.
    pub fn ancestor(&self, cluster: [u8; 16]) -> Option<&Ancestor> {
        self.ancestors
            .iter()
            .find(|ancestor| ancestor.id == short_id(cluster))
    }

    /// Returns `true` if an operator has named `cluster` as superseded.
    pub fn names(&self, cluster: [u8; 16]) -> bool {
        self.ancestor(cluster)
            .is_some_and(|ancestor| ancestor.is_named)
    }

    /// Raises `floor`, a first fencing token that is derived from the date, above the tokens of
    /// any ancestor that began later than that date because a clock was wrong. Returns `None` if
    /// less than half of all tokens would be left.
    pub fn token_floor(&self, floor: u64) -> Option<u64> {
        let firsts = self.ancestors.iter().map(|ancestor| ancestor.first_token);
        let ahead = firsts.max().filter(|first| *first >= floor);
        let floor = ahead.map_or(floor, |first| first.saturating_add(TOKENS_ASSUMED));
        (floor < FENCING_TOKEN_MAX / 2).then_some(floor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_keeps_its_newest_ancestors_and_starts_above_them() {
        let old = (1..=20).fold(Lineage::default(), |old, n| old.of_successor([n; 16], &[]));
        let named = Ancestor {
            id: short_id([21; 16]),
            first_token: 500,
            is_named: true,
        };
        let new = old.of_successor([21; 16], &[named]);
        assert_eq!(new.ancestors[0], named);
        assert!(new.ancestor([6; 16]).is_some() && !new.names([6; 16]));
        assert!(new.ancestor([5; 16]).is_none());
        assert_eq!(new.token_floor(501), Some(501));
        assert_eq!(new.token_floor(500), Some(500 + TOKENS_ASSUMED));
        assert_eq!(new.token_floor(FENCING_TOKEN_MAX / 2), None);
    }
}
