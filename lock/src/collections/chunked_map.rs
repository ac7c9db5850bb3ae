//! An ordered map stored as a sequence of sorted chunks, for deadlines.
//!
//! Most deadlines are appended, because leases have similar lengths. Appending leaves B-tree nodes
//! half empty, whereas this map fills each chunk completely.

use std::collections::BTreeMap;

/// A deadline and a tie-breaker for equal deadlines.
pub(crate) type At = (u64, u64);

const CHUNK_LEN: usize = 64;

/// The number of entries by which a chunk's capacity grows. The capacity shrinks when twice this
/// number of slots are unused.
const ROOM: usize = 4;

/// A map ordered by deadline. An insert or a removal costs a search and a shift within one chunk.
#[derive(Debug)]
pub(crate) struct ChunkedMap<V> {
    /// The entries, divided into non-empty chunks. Each chunk is stored under a key that is at most
    /// its first entry's key, and greater than all keys in the preceding chunks.
    chunks: BTreeMap<At, Vec<(At, V)>>,
}

impl<V> Default for ChunkedMap<V> {
    fn default() -> Self {
        Self {
            chunks: BTreeMap::new(),
        }
    }
}

/// Compares only the entries, because chunk boundaries depend on insertion order.
impl<V: PartialEq> PartialEq for ChunkedMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: Eq> Eq for ChunkedMap<V> {}

impl<V> ChunkedMap<V> {
    fn iter(&self) -> impl Iterator<Item = &(At, V)> {
        self.chunks.values().flatten()
    }

    /// Returns the entries from `start` on.
    pub(crate) fn iter_from(&self, start: At) -> impl Iterator<Item = &(At, V)> {
        let first = self.chunks.range(..=start).next_back();
        let chunks = self.chunks.range(first.map_or(start, |(at, _)| *at)..);
        let entries = chunks.flat_map(|(_, chunk)| chunk);
        entries.skip_while(move |(at, _)| *at < start)
    }

    pub(crate) fn first(&self) -> Option<(At, &V)> {
        let (_, chunk) = self.chunks.first_key_value()?;
        chunk.first().map(|(at, value)| (*at, value))
    }

    /// Adds an entry, replacing any entry with the same deadline and tie-breaker.
    pub(crate) fn insert(&mut self, at: At, value: V) {
        let Some((_, chunk)) = self.chunks.range_mut(..=at).next_back() else {
            return self.insert_between(at, value);
        };
        let place = match chunk.binary_search_by_key(&at, |(at, _)| *at) {
            Ok(place) => {
                chunk[place].1 = value;
                return;
            }
            Err(place) => place,
        };
        if chunk.len() < CHUNK_LEN {
            add(chunk, place, (at, value));
        } else if place == CHUNK_LEN {
            self.insert_between(at, value);
        } else {
            let mut behind = chunk.split_off(CHUNK_LEN / 2);
            chunk.shrink_to(CHUNK_LEN / 2 + ROOM);
            if place <= CHUNK_LEN / 2 {
                add(chunk, place, (at, value));
            } else {
                add(&mut behind, place - CHUNK_LEN / 2, (at, value));
            }
            self.chunks.insert(behind[0].0, behind);
        }
    }

    /// Inserts an entry at a chunk boundary, when the preceding chunk is full or absent.
    fn insert_between(&mut self, at: At, value: V) {
        let next = self.chunks.range(at..).next();
        let next = next.map(|(key, chunk)| (*key, chunk.len() < CHUNK_LEN));
        let mut chunk = match next {
            // The next chunk has capacity, and begins earlier from now on.
            Some((key, true)) => self.chunks.remove(&key).unwrap_or_default(),
            Some((_, false)) => Vec::new(),
            // At the end, where most entries are added.
            None => Vec::with_capacity(CHUNK_LEN),
        };
        add(&mut chunk, 0, (at, value));
        self.chunks.insert(at, chunk);
    }

    pub(crate) fn remove(&mut self, at: &At) -> Option<V> {
        let (key, chunk) = self.chunks.range_mut(..=*at).next_back()?;
        let place = chunk.binary_search_by_key(at, |(at, _)| *at).ok()?;
        let (_, value) = take(chunk, place);
        if chunk.is_empty() {
            let key = *key;
            self.chunks.remove(&key);
        }
        Some(value)
    }

    /// Removes the entries whose deadline is at most `deadline`, and returns their tie-breakers.
    /// Much cheaper than removing them one by one.
    pub(crate) fn remove_until(&mut self, deadline: u64) -> Vec<u64> {
        let mut removed = Vec::new();
        while let Some(mut first) = self.chunks.first_entry() {
            let chunk = first.get_mut();
            let count = chunk.partition_point(|(at, _)| at.0 <= deadline);
            removed.extend(chunk[..count].iter().map(|(at, _)| at.1));
            if count < chunk.len() {
                chunk.drain(..count);
                break;
            }
            first.remove();
        }
        removed
    }
}

fn add<V>(chunk: &mut Vec<(At, V)>, place: usize, entry: (At, V)) {
    if chunk.len() == chunk.capacity() {
        chunk.reserve_exact(ROOM);
    }
    chunk.insert(place, entry);
}

fn take<V>(chunk: &mut Vec<(At, V)>, place: usize) -> (At, V) {
    let entry = chunk.remove(place);
    if chunk.len() < CHUNK_LEN / 2 && chunk.capacity() - chunk.len() >= 2 * ROOM {
        chunk.shrink_to(chunk.len() + ROOM);
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Debug, Clone)]
    enum Step {
        /// Adds an entry at the end.
        Last,
        Insert(At),
        Remove(At),
        /// Removes the first entry.
        First,
        RemoveUntil(u64),
    }

    fn step() -> impl Strategy<Value = Step> {
        let at = (0..40_u64, 0..40_u64);
        prop_oneof![
            200 => Just(Step::Last),
            200 => at.clone().prop_map(Step::Insert),
            100 => at.prop_map(Step::Remove),
            50 => Just(Step::First),
            1 => (0..200_u64).prop_map(Step::RemoveUntil),
        ]
    }

    proptest! {
        #[test]
        fn behaves_like_a_tree(steps in proptest::collection::vec(step(), 0..2_000)) {
            let mut map = ChunkedMap::default();
            let mut tree = BTreeMap::new();
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Last => {
                        let at = (100 + number as u64, 0);
                        map.insert(at, number);
                        tree.insert(at, number);
                    }
                    Step::Insert(at) => {
                        map.insert(at, number);
                        tree.insert(at, number);
                    }
                    Step::Remove(at) => prop_assert_eq!(map.remove(&at), tree.remove(&at)),
                    Step::RemoveUntil(deadline) => {
                        let later = tree.split_off(&(deadline + 1, 0));
                        let removed = std::mem::replace(&mut tree, later).into_keys();
                        prop_assert!(removed.map(|at| at.1).eq(map.remove_until(deadline)));
                    }
                    Step::First => {
                        let first = map.first().map(|(at, number)| (at, *number));
                        prop_assert_eq!(first, tree.pop_first());
                        let removed = first.and_then(|(at, _)| map.remove(&at));
                        prop_assert_eq!(removed, first.map(|(_, number)| number));
                    }
                }
                prop_assert_eq!(map.first(), tree.first_key_value().map(|(at, number)| (*at, number)));
            }
            prop_assert!(map.iter().map(|(at, value)| (at, value)).eq(&tree));
            prop_assert!(map.iter_from((20, 20)).map(|(at, value)| (at, value)).eq(tree.range((20, 20)..)));
            let fits = |chunk: &Vec<_>| (1..=CHUNK_LEN).contains(&chunk.len());
            prop_assert!(map.chunks.values().all(fits));
            // The order in which the entries were added does not matter.
            let mut again = ChunkedMap::default();
            for (at, value) in tree.into_iter().rev() {
                again.insert(at, value);
            }
            prop_assert!(again == map);
        }
    }

    #[test]
    fn entries_added_in_order_fill_their_chunks() {
        let mut map = ChunkedMap::default();
        for number in 0..100 * CHUNK_LEN as u64 {
            map.insert((number, 0), ());
        }
        let chunks: Vec<_> = map.chunks.into_values().collect();
        assert_eq!(chunks.len(), 100);
        assert!(chunks.iter().all(|chunk| chunk.capacity() == CHUNK_LEN));
    }

    #[test]
    fn no_order_of_adding_wastes_memory() {
        let mut map = ChunkedMap::default();
        let entries = 100 * CHUNK_LEN as u64;
        for number in 0..CHUNK_LEN as u64 {
            map.insert((number, 0), ());
        }
        // Each between a full chunk and all entries before.
        for number in 0..entries {
            map.insert((1_000_000 - number, 0), ());
        }
        let room: usize = map.chunks.values().map(Vec::capacity).sum();
        assert!((room as u64) < 2 * entries, "room for {room}");
    }

    #[test]
    fn removed_entries_give_back_their_memory() {
        let mut map = ChunkedMap::default();
        for number in 0..10 * CHUNK_LEN as u64 {
            map.insert((number, 0), ());
        }
        for number in 0..10 * CHUNK_LEN as u64 {
            if number % 8 != 0 {
                map.remove(&(number, 0));
            }
        }
        let room: usize = map.chunks.values().map(Vec::capacity).sum();
        assert!(room < 10 * (CHUNK_LEN / 8 + 2 * ROOM), "room for {room}");
    }
}
