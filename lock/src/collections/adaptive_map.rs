//! An ordered map that is a sorted list while it is small, and a copy-on-write B+ tree of such
//! lists once it is large.
//!
//! A clone shares all nodes but the root, and a change copies only the path to its entry. So the
//! first change after a snapshot costs about the same in a map of any size. The nodes have hardly
//! any unused capacity, whereas a `BTreeMap` leaves a third to a half of its memory unused.

#[cfg(test)]
mod tests;

use std::ops::Bound;
use std::slice;

use serde::de::Error;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use triomphe::Arc;

/// The number of entries by which a leaf's capacity grows. The capacity shrinks when twice this
/// number of slots are unused.
const ROOM: usize = 4;

/// An ordered map whose nodes have at most `WIDTH` entries or children.
#[derive(Debug, Clone)]
pub(crate) enum AdaptiveMap<K, V, const WIDTH: usize = 32> {
    List(Vec<(K, V)>),
    Tree {
        /// The child maps, each with a separator key. All children are non-empty and have the same
        /// depth. A separator is at most its child's first key, and greater than all keys of
        /// earlier children. The first child's separator is exempt from this rule.
        children: Vec<(K, Arc<Self>)>,
        /// The number of entries in all children.
        len: usize,
    },
}

impl<K, V, const WIDTH: usize> Default for AdaptiveMap<K, V, WIDTH> {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

impl<K: Ord + Clone, V: Clone, const WIDTH: usize> AdaptiveMap<K, V, WIDTH> {
    /// Builds a map in linear time. The keys must be in strictly ascending order.
    pub(crate) fn from_sorted(entries: &[(K, V)]) -> Self {
        debug_assert!(entries.is_sorted_by(|(a, _), (b, _)| a < b));
        let leaf = |list: &[(K, V)]| (list[0].0.clone(), Arc::new(Self::List(list.to_vec())));
        let parent = |children: &[(K, Arc<Self>)]| {
            let len = children.iter().map(|(_, child)| child.len()).sum();
            let (key, children) = (children[0].0.clone(), children.to_vec());
            (key, Arc::new(Self::Tree { children, len }))
        };
        let mut level: Vec<_> = entries.chunks(WIDTH).map(leaf).collect();
        while level.len() > 1 {
            level = level.chunks(WIDTH).map(parent).collect();
        }
        let root = level.pop().map(|(_, root)| Arc::unwrap_or_clone(root));
        root.unwrap_or_default()
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            Self::List(list) => {
                let at = find(list, key).ok()?;
                Some(&mut list[at].1)
            }
            Self::Tree { children, .. } => {
                let at = child_of(children, key);
                Arc::make_mut(&mut children[at].1).get_mut(key)
            }
        }
    }

    #[allow(
        clippy::needless_pass_by_value,
        reason = "the signature of a standard map"
    )]
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.edit(&key, |list, found| match found {
            Ok(at) => Some(std::mem::replace(&mut list[at].1, value)),
            Err(at) => {
                add(list, at, (key.clone(), value));
                None
            }
        })
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.edit(key, |list, found| Some(take(list, found.ok()?)))
    }

    /// Calls `change` with the stored key and its value, or with `key` and a default value if the
    /// key is absent. `change` returns a result, and `true` to keep the entry. Returns that result,
    /// whether the key existed before the call, and whether it exists afterwards.
    pub(crate) fn alter<T>(
        &mut self,
        key: &K,
        change: impl FnOnce(&K, &mut V) -> (T, bool),
    ) -> (T, bool, bool)
    where
        V: Default,
    {
        self.edit(key, |list, found| match found {
            Ok(at) => {
                let (key, value) = &mut list[at];
                let (changed, stays) = change(key, value);
                if !stays {
                    take(list, at);
                }
                (changed, true, stays)
            }
            Err(at) => {
                let mut value = V::default();
                let (changed, stays) = change(key, &mut value);
                if stays {
                    add(list, at, (key.clone(), value));
                }
                (changed, false, stays)
            }
        })
    }

    /// Consumes the map, and returns its entries in order. Lets go of each node once it is read, so
    /// that writes to a clone need not copy that node.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = (K, V)> {
        let mut unread = vec![Arc::new(self)];
        let lists = std::iter::from_fn(move || {
            loop {
                match Arc::unwrap_or_clone(unread.pop()?) {
                    Self::List(list) => return Some(list),
                    Self::Tree { children, .. } => {
                        unread.extend(children.into_iter().rev().map(|(_, child)| child));
                    }
                }
            }
        });
        lists.flatten()
    }

    /// Calls `keep` on every entry in order, and removes those for which it returns `false`.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.retain_below(&mut keep);
        self.balance_root();
    }

    fn retain_below(&mut self, keep: &mut impl FnMut(&K, &mut V) -> bool) {
        match self {
            Self::List(list) => {
                list.retain_mut(|(key, value)| keep(key, value));
                shrink(list);
            }
            Self::Tree { children, len } => {
                for (_, child) in children.iter_mut() {
                    Arc::make_mut(child).retain_below(keep);
                }
                children.retain(|(_, child)| !child.is_empty());
                shrink(children);
                for at in (1..children.len()).rev() {
                    Self::merge_if_small(children, at);
                }
                *len = children.iter().map(|(_, child)| child.len()).sum();
            }
        }
    }

    /// Calls `change` with the leaf in which `key` belongs, and the result of a binary search for
    /// `key` in that leaf. `change` may add or remove that key.
    #[inline]
    fn edit<T>(
        &mut self,
        key: &K,
        change: impl FnOnce(&mut Vec<(K, V)>, Result<usize, usize>) -> T,
    ) -> T {
        match self {
            Self::List(list) if list.len() < WIDTH => {
                let found = find(list, key);
                change(list, found)
            }
            _ => {
                let changed = self.edit_below(key, change);
                self.balance_root();
                changed
            }
        }
    }

    fn edit_below<T>(
        &mut self,
        key: &K,
        change: impl FnOnce(&mut Vec<(K, V)>, Result<usize, usize>) -> T,
    ) -> T {
        let (children, len) = match self {
            Self::List(list) => {
                let found = find(list, key);
                return change(list, found);
            }
            Self::Tree { children, len } => (children, len),
        };
        let at = child_of(children, key);
        let child = Arc::make_mut(&mut children[at].1);
        let before = child.len();
        let changed = child.edit_below(key, change);
        *len = *len + child.len() - before;
        if child.width() > WIDTH {
            let second_half = child.split();
            add(children, at + 1, second_half);
        } else if child.is_empty() {
            take(children, at);
        } else if child.len() < before && child.width() < WIDTH / 2 {
            Self::merge_if_small(children, at + 1);
            Self::merge_if_small(children, at);
        }
        changed
    }

    /// Adds a level if the root is too wide, and removes levels that have one child.
    fn balance_root(&mut self) {
        if self.width() > WIDTH {
            let len = self.len();
            let (key, second) = self.split();
            let first = (key.clone(), Arc::new(std::mem::take(self)));
            let children = vec![first, (key, second)];
            *self = Self::Tree { children, len };
        }
        while let Self::Tree { children, .. } = self
            && children.len() < 2
        {
            let only = children.pop().map(|(_, only)| Arc::unwrap_or_clone(only));
            *self = only.unwrap_or_default();
        }
    }

    fn width(&self) -> usize {
        match self {
            Self::List(list) => list.len(),
            Self::Tree { children, .. } => children.len(),
        }
    }

    /// Splits this node in two. Returns the separator key and a new node with the second half.
    fn split(&mut self) -> (K, Arc<Self>) {
        let (key, second) = match self {
            Self::List(list) => {
                let list = second_half(list);
                (list[0].0.clone(), Self::List(list))
            }
            Self::Tree { children, len } => {
                let (children, all) = (second_half(children), len);
                let len = children.iter().map(|(_, child)| child.len()).sum();
                *all -= len;
                (children[0].0.clone(), Self::Tree { children, len })
            }
        };
        (key, Arc::new(second))
    }

    /// Merges the child at index `at` into its left sibling, if both exist and together fill at
    /// most half a node.
    fn merge_if_small(siblings: &mut Vec<(K, Arc<Self>)>, at: usize) {
        if at == 0
            || at >= siblings.len()
            || siblings[at - 1].1.width() + siblings[at].1.width() > WIDTH / 2
        {
            return;
        }
        let (key, second) = siblings.remove(at);
        shrink(siblings);
        let first = Arc::make_mut(&mut siblings[at - 1].1);
        match (first, Arc::unwrap_or_clone(second)) {
            (Self::List(list), Self::List(more)) => list.extend(more),
            (
                Self::Tree { children, len },
                Self::Tree {
                    children: mut more,
                    len: added,
                },
            ) => {
                more[0].0 = key;
                children.extend(more);
                *len += added;
            }
            _ => unreachable!("siblings have equal depth"),
        }
    }
}

#[inline]
fn find<K: Ord, V>(list: &[(K, V)], key: &K) -> Result<usize, usize> {
    list.binary_search_by(|(k, _)| k.cmp(key))
}

/// Returns the position of the child that a key belongs in.
#[inline]
fn child_of<K: Ord, C>(children: &[(K, C)], key: &K) -> usize {
    children[1..].partition_point(|(first, _)| first <= key)
}

fn add<T>(list: &mut Vec<T>, at: usize, item: T) {
    if list.len() == list.capacity() {
        // Most holder lists, queues and clients have one entry.
        list.reserve_exact(list.len().clamp(1, ROOM));
    }
    list.insert(at, item);
}

fn take<K, V>(list: &mut Vec<(K, V)>, at: usize) -> V {
    let (_, value) = list.remove(at);
    shrink(list);
    value
}

fn second_half<T>(list: &mut Vec<T>) -> Vec<T> {
    let second = list.split_off(list.len() / 2);
    list.shrink_to_fit();
    second
}

fn shrink<T>(list: &mut Vec<T>) {
    if list.capacity() - list.len() >= 2 * ROOM {
        list.shrink_to(list.len() + ROOM);
    }
}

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
