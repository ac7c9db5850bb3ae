//! Lookups, iteration and the stored form of an [`AdaptiveMap`].

use std::ops::Bound;
use std::slice;

use serde::de::Error;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{AdaptiveMap, child_of, find};

/// The entries of a map, in the order of their keys. Needs no allocation.
pub(crate) struct Entries<'a, K, V, const WIDTH: usize> {
    map: &'a AdaptiveMap<K, V, WIDTH>,
    /// The remaining entries of the leaf being read.
    list: slice::Iter<'a, (K, V)>,
    /// The last key of the leaf being read, used to find the next leaf; `None` if none can follow.
    last: Option<&'a K>,
}

impl<'a, K: Ord, V, const WIDTH: usize> Iterator for Entries<'a, K, V, WIDTH> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.list.len() == 0 {
            *self = self.map.iter_from(Bound::Excluded(self.last?));
        }
        self.list.next().map(|(key, value)| (key, value))
    }
}

impl<K, V, const WIDTH: usize> AdaptiveMap<K, V, WIDTH> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::List(list) => list.len(),
            Self::Tree { len, .. } => *len,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    fn first_list(&self) -> &[(K, V)] {
        let mut node = self;
        loop {
            match node {
                Self::List(list) => return list,
                Self::Tree { children, .. } => node = &children[0].1,
            }
        }
    }

    #[inline]
    pub(crate) fn first(&self) -> Option<(&K, &V)> {
        self.first_list().first().map(|(key, value)| (key, value))
    }

    pub(crate) fn last(&self) -> Option<(&K, &V)> {
        match self {
            Self::List(list) => list.last().map(|(key, value)| (key, value)),
            Self::Tree { children, .. } => children.last()?.1.last(),
        }
    }

    #[inline]
    #[allow(clippy::iter_not_returning_iterator, reason = "it is one if `K: Ord`")]
    pub(crate) fn iter(&self) -> Entries<'_, K, V, WIDTH> {
        self.entries(self.first_list())
    }

    /// Calls `visit` with each leaf in order. Faster than [`Self::iter`], which searches for each
    /// leaf from the root.
    pub(crate) fn for_each_list(&self, visit: &mut impl FnMut(&[(K, V)])) {
        match self {
            Self::List(list) => visit(list),
            Self::Tree { children, .. } => {
                for (_, child) in children {
                    child.for_each_list(visit);
                }
            }
        }
    }

    #[inline]
    fn entries<'a>(&'a self, list: &'a [(K, V)]) -> Entries<'a, K, V, WIDTH> {
        let end = list.last().filter(|_| matches!(self, Self::Tree { .. }));
        Entries {
            map: self,
            list: list.iter(),
            last: end.map(|(key, _)| key),
        }
    }
}

impl<K: Ord, V, const WIDTH: usize> AdaptiveMap<K, V, WIDTH> {
    #[inline]
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let mut node = self;
        loop {
            match node {
                Self::List(list) => return Some(&list[find(list, key).ok()?].1),
                Self::Tree { children, .. } => node = &children[child_of(children, key)].1,
            }
        }
    }

    /// Returns the highest key that is less than `key`.
    pub(crate) fn last_below(&self, key: &K) -> Option<&K> {
        match self {
            Self::List(list) => {
                let below = list.partition_point(|(k, _)| k < key);
                Some(&list[below.checked_sub(1)?].0)
            }
            Self::Tree { children, .. } => {
                let mut candidates = children[..=child_of(children, key)].iter().rev();
                candidates.find_map(|(_, child)| child.last_below(key))
            }
        }
    }

    /// Returns the entries from `start` on.
    pub(crate) fn iter_from(&self, start: Bound<&K>) -> Entries<'_, K, V, WIDTH> {
        self.entries(self.list_from(start))
    }

    /// Returns the entries from the bound `start` to the end of the first leaf that has such
    /// entries.
    fn list_from(&self, start: Bound<&K>) -> &[(K, V)] {
        match (self, start) {
            (_, Bound::Unbounded) => self.first_list(),
            (Self::List(list), Bound::Included(key)) => {
                &list[list.partition_point(|(k, _)| k < key)..]
            }
            (Self::List(list), Bound::Excluded(key)) => {
                &list[list.partition_point(|(k, _)| k <= key)..]
            }
            (Self::Tree { children, .. }, Bound::Included(key) | Bound::Excluded(key)) => {
                let at = child_of(children, key);
                match (children[at].1.list_from(start), children.get(at + 1)) {
                    ([], Some((_, next))) => next.first_list(),
                    (list, _) => list,
                }
            }
        }
    }
}

/// Compares only the entries, because their division into lists depends on the order of changes.
impl<K: Ord, V: PartialEq, const WIDTH: usize> PartialEq for AdaptiveMap<K, V, WIDTH> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<K: Ord, V: Eq, const WIDTH: usize> Eq for AdaptiveMap<K, V, WIDTH> {}

/// A map is stored as a sorted sequence of pairs.
impl<K: Ord + Serialize, V: Serialize> Serialize for AdaptiveMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut pairs = serializer.serialize_seq(Some(self.len()))?;
        for pair in self.iter() {
            pairs.serialize_element(&pair)?;
        }
        pairs.end()
    }
}

impl<'de, K, V> Deserialize<'de> for AdaptiveMap<K, V>
where
    K: Ord + Clone + Deserialize<'de>,
    V: Clone + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let pairs = Vec::<(K, V)>::deserialize(deserializer)?;
        if !pairs.is_sorted_by(|(a, _), (b, _)| a < b) {
            return Err(D::Error::custom("the keys of a map are not sorted"));
        }
        let mut map = Self::default();
        for (key, value) in pairs {
            map.insert(key, value);
        }
        Ok(map)
    }
}
