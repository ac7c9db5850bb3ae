//! A compact deadline queue for each group, for up to millions of entries.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use super::chunked_map::{At, ChunkedMap};

/// Values of type `V`, ordered by deadline and divided into groups of type `G`. Unlike in a
/// [`super::FairQueue`], a deadline with its tie-breaker must be unique among all groups. So values
/// are never compared or copied.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FairDeadlines<G, V> {
    /// Each group that has entries, with the position of its earliest.
    groups: BTreeMap<G, (At, ChunkedMap<V>)>,
    firsts: BTreeMap<At, G>,
}

impl<G, V> Default for FairDeadlines<G, V> {
    fn default() -> Self {
        Self {
            groups: BTreeMap::new(),
            firsts: BTreeMap::new(),
        }
    }
}

impl<G: Ord + Clone, V> FairDeadlines<G, V> {
    pub(crate) fn insert(&mut self, group: &G, at: At, value: V) {
        if let Some((first, entries)) = self.groups.get_mut(group) {
            entries.insert(at, value);
            if at >= *first {
                return;
            }
            self.firsts.remove(first);
            *first = at;
        } else {
            let mut entries = ChunkedMap::default();
            entries.insert(at, value);
            self.groups.insert(group.clone(), (at, entries));
        }
        self.firsts.insert(at, group.clone());
    }

    pub(crate) fn remove(&mut self, group: &G, at: At) {
        let Some((first, entries)) = self.groups.get_mut(group) else {
            return;
        };
        entries.remove(&at);
        if at != *first {
            return;
        }
        if let (Some(group), Some((next, _))) = (self.firsts.remove(&at), entries.first()) {
            *first = next;
            self.firsts.insert(next, group);
        } else {
            self.groups.remove(group);
        }
    }

    #[inline]
    pub(crate) fn first_deadline_ms(&self) -> Option<u64> {
        self.firsts.first_key_value().map(|(at, _)| at.0)
    }

    /// Returns the earliest entry of `group`, or of all groups if `group` is `None`, if its
    /// deadline is before `now_ms`.
    #[inline]
    pub(crate) fn due<'a>(
        &'a self,
        group: Option<&'a G>,
        now_ms: u64,
    ) -> Option<(&'a G, At, &'a V)> {
        let (_, earliest) = self
            .firsts
            .first_key_value()
            .filter(|(at, _)| at.0 < now_ms)?;
        let group = group.unwrap_or(earliest);
        let (at, value) = self.groups.get(group)?.1.first()?;
        (at.0 < now_ms).then_some((group, at, value))
    }

    /// Returns the groups in `range` that have entries, in order, each with its entries.
    pub(crate) fn groups(
        &self,
        range: impl RangeBounds<G>,
    ) -> impl Iterator<Item = (&G, &ChunkedMap<V>)> {
        let groups = self.groups.range(range);
        groups.map(|(group, (_, entries))| (group, entries))
    }

    /// Returns up to `limit` groups that have a deadline before `now_ms`, earliest first.
    pub(crate) fn due_groups(&self, now_ms: u64, limit: usize) -> impl Iterator<Item = &G> {
        let firsts = self.firsts.iter().take(limit);
        firsts.map_while(move |(at, group)| (at.0 < now_ms).then_some(group))
    }

    /// Returns `true` if more than `count` groups have a deadline before `now_ms`.
    #[inline]
    pub(crate) fn has_more_due_groups(&self, count: usize, now_ms: u64) -> bool {
        self.firsts.len() > count
            && self
                .firsts
                .keys()
                .nth(count)
                .is_some_and(|at| at.0 < now_ms)
    }
}
