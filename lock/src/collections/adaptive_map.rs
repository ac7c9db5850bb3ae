//! An ordered map that is a sorted list while it is small, and a tree once it is large.
//!
//! A tree leaves a third to a half of its memory unused, and reading or copying it jumps from node
//! to node. Adding to a list moves all entries after the new one.

use std::collections::btree_map::{self, BTreeMap, Entry};
use std::ops::{Bound, RangeBounds};
use std::slice;

/// Maximum entries in the sorted list; a larger map is a tree until it is empty again. A shard
/// averages 60 entries at 1,000,000 in total, so only adversarial keys exceed this limit.
const LIST_MAX: usize = 256;

/// The step by which the list's capacity grows, in entries. It shrinks once two steps are unused.
const ROOM: usize = 4;

#[derive(Debug)]
pub(crate) enum AdaptiveMap<K, V> {
    List(Vec<(K, V)>),
    Tree(BTreeMap<K, V>),
}

pub(crate) enum Entries<'a, K, V> {
    List(slice::Iter<'a, (K, V)>),
    Tree(btree_map::Iter<'a, K, V>),
    Range(btree_map::Range<'a, K, V>),
}

impl<'a, K, V> Iterator for Entries<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Entries::List(entries) => entries.next().map(|(key, value)| (key, value)),
            Entries::Tree(entries) => entries.next(),
            Entries::Range(entries) => entries.next(),
        }
    }
}

impl<K, V> Default for AdaptiveMap<K, V> {
    fn default() -> Self {
        AdaptiveMap::List(Vec::new())
    }
}

impl<K: Clone, V: Clone> Clone for AdaptiveMap<K, V> {
    fn clone(&self) -> Self {
        match self {
            AdaptiveMap::List(list) => AdaptiveMap::List(list.clone()),
            AdaptiveMap::Tree(tree) => AdaptiveMap::Tree(tree.clone()),
        }
    }
}

/// Compares only the entries, because equal maps can differ in representation (list or tree).
impl<K: PartialEq, V: PartialEq> PartialEq for AdaptiveMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for AdaptiveMap<K, V> {}

impl<K, V> AdaptiveMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        match self {
            AdaptiveMap::List(list) => list.len(),
            AdaptiveMap::Tree(tree) => tree.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn iter(&self) -> Entries<'_, K, V> {
        match self {
            AdaptiveMap::List(list) => Entries::List(list.iter()),
            AdaptiveMap::Tree(tree) => Entries::Tree(tree.iter()),
        }
    }
}

impl<K: Ord, V> AdaptiveMap<K, V> {
    pub(crate) fn range(&self, range: &impl RangeBounds<K>) -> Entries<'_, K, V> {
        let list = match self {
            AdaptiveMap::List(list) => list,
            AdaptiveMap::Tree(tree) => {
                let bounds = (range.start_bound(), range.end_bound());
                return Entries::Range(tree.range::<K, _>(bounds));
            }
        };
        let start = match range.start_bound() {
            Bound::Included(key) => list.partition_point(|(k, _)| k < key),
            Bound::Excluded(key) => list.partition_point(|(k, _)| k <= key),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(key) => list.partition_point(|(k, _)| k <= key),
            Bound::Excluded(key) => list.partition_point(|(k, _)| k < key),
            Bound::Unbounded => list.len(),
        };
        Entries::List(list[start..end].iter())
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        match self {
            AdaptiveMap::List(list) => Some(&list[find(list, key).ok()?].1),
            AdaptiveMap::Tree(tree) => tree.get(key),
        }
    }

    /// Returns the highest key that is less than `key`.
    pub(crate) fn last_below(&self, key: &K) -> Option<&K> {
        match self {
            AdaptiveMap::List(list) => {
                let below = list.partition_point(|(k, _)| k < key);
                Some(&list[below.checked_sub(1)?].0)
            }
            AdaptiveMap::Tree(tree) => Some(tree.range(..key).next_back()?.0),
        }
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            AdaptiveMap::List(list) => {
                let at = find(list, key).ok()?;
                Some(&mut list[at].1)
            }
            AdaptiveMap::Tree(tree) => tree.get_mut(key),
        }
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self {
            AdaptiveMap::List(list) => match find(list, &key) {
                Ok(at) => Some(std::mem::replace(&mut list[at].1, value)),
                Err(at) => {
                    self.add(at, key, value);
                    None
                }
            },
            AdaptiveMap::Tree(tree) => tree.insert(key, value),
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            AdaptiveMap::List(list) => Some(take(list, find(list, key).ok()?)),
            AdaptiveMap::Tree(tree) => {
                let removed = tree.remove(key);
                self.reset_if_empty();
                removed
            }
        }
    }

    /// Calls `change` on a key's value (the default if absent), and keeps the entry if `change`
    /// says so. Returns the result of `change`, and whether the key existed before and after.
    pub(crate) fn alter<T>(
        &mut self,
        key: &K,
        change: impl FnOnce(&mut V) -> (T, bool),
    ) -> (T, bool, bool)
    where
        K: Clone,
        V: Default,
    {
        let list = match self {
            AdaptiveMap::List(list) => list,
            AdaptiveMap::Tree(tree) => {
                let altered = alter_in_tree(tree, key, change);
                self.reset_if_empty();
                return altered;
            }
        };
        match find(list, key) {
            Ok(at) => {
                let (changed, stays) = change(&mut list[at].1);
                if !stays {
                    take(list, at);
                }
                (changed, true, stays)
            }
            Err(at) => {
                let mut value = V::default();
                let (changed, stays) = change(&mut value);
                if stays {
                    self.add(at, key.clone(), value);
                }
                (changed, false, stays)
            }
        }
    }

    fn add(&mut self, at: usize, key: K, value: V) {
        let AdaptiveMap::List(list) = self else {
            return;
        };
        if list.len() == LIST_MAX {
            let mut tree: BTreeMap<K, V> = std::mem::take(list).into_iter().collect();
            tree.insert(key, value);
            *self = AdaptiveMap::Tree(tree);
            return;
        }
        if list.len() == list.capacity() {
            list.reserve_exact(ROOM);
        }
        list.insert(at, (key, value));
    }

    fn reset_if_empty(&mut self) {
        if self.is_empty() {
            *self = Self::default();
        }
    }
}

fn find<K: Ord, V>(list: &[(K, V)], key: &K) -> Result<usize, usize> {
    list.binary_search_by(|(k, _)| k.cmp(key))
}

fn take<K, V>(list: &mut Vec<(K, V)>, at: usize) -> V {
    let (_, value) = list.remove(at);
    if list.capacity() - list.len() >= 2 * ROOM {
        list.shrink_to(list.len() + ROOM);
    }
    value
}

fn alter_in_tree<K: Ord + Clone, V: Default, T>(
    tree: &mut BTreeMap<K, V>,
    key: &K,
    change: impl FnOnce(&mut V) -> (T, bool),
) -> (T, bool, bool) {
    match tree.entry(key.clone()) {
        Entry::Occupied(mut entry) => {
            let (changed, stays) = change(entry.get_mut());
            if !stays {
                entry.remove();
            }
            (changed, true, stays)
        }
        Entry::Vacant(entry) => {
            let mut value = V::default();
            let (changed, stays) = change(&mut value);
            if stays {
                entry.insert(value);
            }
            (changed, false, stays)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Debug, Clone)]
    enum Step {
        Insert(u16, u8),
        Remove(u16),
        Alter(u16, u8, bool),
        Clear,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let key = 0..600_u16;
        let step = prop_oneof![
            6 => (key.clone(), any::<u8>()).prop_map(|(key, value)| Step::Insert(key, value)),
            2 => key.clone().prop_map(Step::Remove),
            3 => (key, any::<u8>(), any::<bool>())
                .prop_map(|(key, value, stays)| Step::Alter(key, value, stays)),
            1 => Just(Step::Clear),
        ];
        // Rarely cleared, so that many grow beyond a list.
        proptest::collection::vec(step, 0..1500).prop_map(|steps| {
            let mut left = 2;
            let keep = |step: &Step| {
                !matches!(step, Step::Clear) || {
                    left -= 1;
                    left >= 0
                }
            };
            steps.into_iter().filter(keep).collect()
        })
    }

    proptest! {
        #[test]
        fn behaves_like_a_tree(steps in steps(), from in 0..600_u16, to in 0..600_u16) {
            let mut map = AdaptiveMap::default();
            let mut tree = BTreeMap::new();
            for step in steps {
                match step {
                    Step::Insert(key, value) => {
                        prop_assert_eq!(map.insert(key, value), tree.insert(key, value));
                    }
                    Step::Remove(key) => prop_assert_eq!(map.remove(&key), tree.remove(&key)),
                    Step::Alter(key, to, stays) => {
                        let change = |value: &mut u8| {
                            let before = std::mem::replace(value, to);
                            (before, stays)
                        };
                        let before = tree.contains_key(&key);
                        let altered = (tree.get(&key).copied().unwrap_or_default(), before, stays);
                        prop_assert_eq!(map.alter(&key, change), altered);
                        if stays {
                            tree.insert(key, to);
                        } else {
                            tree.remove(&key);
                        }
                    }
                    Step::Clear => {
                        for key in std::mem::take(&mut tree).into_keys() {
                            map.remove(&key);
                        }
                        prop_assert!(matches!(map, AdaptiveMap::List(_)));
                    }
                }
            }
            prop_assert!(map.iter().eq(&tree));
            prop_assert_eq!((map.len(), map.is_empty()), (tree.len(), tree.is_empty()));
            let range = (Bound::Excluded(from.min(to)), Bound::Included(from.max(to) + 1));
            prop_assert!(map.range(&range).eq(tree.range(range)));
            prop_assert_eq!(map.get(&from), tree.get(&from));
            prop_assert_eq!(map.get_mut(&to), tree.get_mut(&to));
            // The form does not matter for equality.
            let other = match &map {
                AdaptiveMap::List(list) => AdaptiveMap::Tree(list.iter().copied().collect()),
                AdaptiveMap::Tree(tree) => AdaptiveMap::List(tree.iter().map(|(k, v)| (*k, *v)).collect()),
            };
            prop_assert!(map == other && map.clone() == other);
        }
    }

    #[test]
    fn removed_entries_give_back_their_memory() {
        let mut map: AdaptiveMap<usize, u8> = AdaptiveMap::default();
        for key in 0..LIST_MAX {
            map.insert(key, 0);
        }
        for key in 0..LIST_MAX - 10 {
            map.remove(&key);
        }
        let AdaptiveMap::List(list) = map else {
            panic!("a tree of {LIST_MAX}");
        };
        assert_eq!(list.len(), 10);
        assert!(list.capacity() < 10 + 2 * ROOM, "{}", list.capacity());
    }
}
