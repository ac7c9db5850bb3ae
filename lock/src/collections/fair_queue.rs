//! A deadline queue for each group, so that one group's backlog does not hide the other groups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// Items of type `T` with deadlines in ms, divided into groups of type `G`. The earliest item of one
/// group, and of all groups, is found in logarithmic time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FairQueue<G, T> {
    groups: BTreeMap<G, BTreeSet<(u64, T)>>,
    firsts: BTreeSet<((u64, T), G)>,
    len: usize,
}

impl<G, T> Default for FairQueue<G, T> {
    fn default() -> Self {
        Self {
            groups: BTreeMap::new(),
            firsts: BTreeSet::new(),
            len: 0,
        }
    }
}

impl<G: Ord + Clone, T: Ord + Clone> FairQueue<G, T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn contains(&self, group: &G, deadline_ms: u64, item: T) -> bool {
        let items = self.groups.get(group);
        items.is_some_and(|items| items.contains(&(deadline_ms, item)))
    }

    pub(crate) fn insert(&mut self, group: &G, deadline_ms: u64, item: T) {
        let (items, new) = (
            self.groups.entry(group.clone()).or_default(),
            (deadline_ms, item),
        );
        if items.first().is_none_or(|first| new < *first) {
            if let Some(first) = items.first() {
                self.firsts.remove(&(first.clone(), group.clone()));
            }
            self.firsts.insert((new.clone(), group.clone()));
        }
        self.len += usize::from(items.insert(new));
    }

    pub(crate) fn remove(&mut self, group: &G, deadline_ms: u64, item: T) -> bool {
        let old = (deadline_ms, item);
        let Some(items) = self.groups.get_mut(group) else {
            return false;
        };
        if !items.remove(&old) {
            return false;
        }
        self.len -= 1;
        match items.first() {
            Some(first) if *first < old => return true,
            Some(first) => drop(self.firsts.insert((first.clone(), group.clone()))),
            None => drop(self.groups.remove(group)),
        }
        self.firsts.remove(&(old, group.clone()))
    }

    /// Returns the group, deadline and value of the earliest item of `group`, or of all groups if
    /// `group` is `None`.
    #[inline]
    pub(crate) fn first(&self, group: Option<&G>) -> Option<(&G, u64, &T)> {
        let ((deadline_ms, item), group) = match group {
            None => self.firsts.first().map(|(first, group)| (first, group))?,
            Some(group) => {
                let (group, items) = self.groups.get_key_value(group)?;
                (items.first()?, group)
            }
        };
        Some((group, *deadline_ms, item))
    }

    /// Returns the earliest item, as [`Self::first`] does, but only if its deadline is before
    /// `now_ms`.
    #[inline]
    pub(crate) fn due(&self, group: Option<&G>, now_ms: u64) -> Option<(&G, u64, &T)> {
        let first = self.first(group);
        first.filter(|(_, deadline_ms, _)| *deadline_ms < now_ms)
    }

    /// Returns the items of a group, earliest first.
    pub(crate) fn items(&self, group: &G) -> impl Iterator<Item = &T> + use<'_, G, T> {
        let items = self.groups.get(group).into_iter().flatten();
        items.map(|(_, item)| item)
    }

    /// Returns the latest deadline of a group.
    pub(crate) fn last_deadline(&self, group: &G) -> Option<u64> {
        Some(self.groups.get(group)?.last()?.0)
    }

    /// Returns the lowest group above `after` that has items.
    pub(crate) fn next_group(&self, after: Option<&G>) -> Option<&G> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        Some(
            self.groups
                .range::<G, _>((from, Bound::Unbounded))
                .next()?
                .0,
        )
    }

    /// Returns up to `limit` groups that have a deadline before `now_ms`, earliest first.
    pub(crate) fn due_groups(&self, now_ms: u64, limit: usize) -> impl Iterator<Item = &G> {
        let firsts = self.firsts.iter().take(limit);
        firsts.map_while(move |((deadline_ms, _), group)| (*deadline_ms < now_ms).then_some(group))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_set(steps in prop::collection::vec((any::<bool>(), 0..3_u8, 0..6_u64, 0..2_u8), 0..200)) {
            let (mut queue, mut set) = (FairQueue::default(), BTreeSet::new());
            for (inserts, group, ms, item) in steps {
                if inserts {
                    queue.insert(&group, ms, item);
                    set.insert((ms, item, group));
                } else {
                    prop_assert_eq!(queue.remove(&group, ms, item), set.remove(&(ms, item, group)));
                }
                prop_assert_eq!(queue.len(), set.len());
                for filter in [None, Some(&group)] {
                    let first = queue.first(filter).map(|(group, ms, item)| (ms, *item, *group));
                    let mut all = set.iter().copied();
                    prop_assert_eq!(first, all.find(|(.., group)| filter.is_none_or(|w| w == group)));
                }
            }
        }
    }
}
