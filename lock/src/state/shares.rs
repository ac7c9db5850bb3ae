//! Per-tenant usage of a cluster-wide capacity limit.

use std::collections::BTreeMap;

use crate::names::IdentityId;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Shares {
    all: usize,
    of_identity: BTreeMap<IdentityId, usize>,
}

impl Shares {
    pub(super) fn change(&mut self, identity: &IdentityId, removed: usize, added: usize) {
        if removed == added {
            return;
        }
        self.all = self.all - removed + added;
        if let Some(own) = self.of_identity.get_mut(identity) {
            *own = *own - removed + added;
            if *own == 0 {
                self.of_identity.remove(identity);
            }
        } else {
            self.of_identity.insert(identity.clone(), added - removed);
        }
    }

    pub(super) fn total(&self) -> usize {
        self.all
    }

    pub(super) fn largest(&self) -> usize {
        self.of_identity.values().copied().max().unwrap_or(0)
    }

    pub(super) fn own(&self, identity: &IdentityId) -> usize {
        self.of_identity.get(identity).copied().unwrap_or(0)
    }

    /// Returns `true` if a tenant's usage is at least the unused part of the total capacity `most`.
    /// One tenant can thus take at most half, and none can starve the others (Choudhury and Hahne
    /// 1998, "Dynamic queue length thresholds for shared-memory packet switches").
    pub(super) fn is_used_up(&self, identity: &IdentityId, most: usize) -> bool {
        self.all >= most / 2 && self.own(identity) >= most.saturating_sub(self.all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_identities_leave_room_for_others() {
        let mut shares = Shares::default();
        let identity =
            |number: usize| IdentityId::new(&format!("id-{number}")).expect("an identity");
        for greedy in 1..=4 {
            while !shares.is_used_up(&identity(greedy), 1_000) {
                shares.change(&identity(greedy), 0, 1);
            }
        }
        assert_eq!(shares.own(&identity(1)), 500);
        assert!(!shares.is_used_up(&identity(5), 1_000));
        shares.change(&identity(1), 500, 0);
        assert!(!shares.of_identity.contains_key(&identity(1)));
    }
}
