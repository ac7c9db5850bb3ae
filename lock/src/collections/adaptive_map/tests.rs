use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

use proptest::prelude::*;

use super::{AdaptiveMap, ROOM};

#[derive(Debug, Clone)]
enum Step {
    Insert(u16, u8),
    Remove(u16),
    Alter(u16, u8, bool),
    /// Removes the keys in a range one by one, or all at once.
    RemoveRange(u16, u16, bool),
    Snapshot,
    /// Replaces the map with one that is built from its sorted entries.
    Rebuild,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = || 0..600_u16;
    let step = prop_oneof![
        120 => (key(), any::<u8>()).prop_map(|(key, value)| Step::Insert(key, value)),
        40 => key().prop_map(Step::Remove),
        60 => (key(), any::<u8>(), any::<bool>())
            .prop_map(|(key, value, stays)| Step::Alter(key, value, stays)),
        1 => (key(), key(), any::<bool>())
            .prop_map(|(from, len, at_once)| Step::RemoveRange(from / 2, from / 2 + len, at_once)),
        1 => Just(Step::Snapshot),
        1 => Just(Step::Rebuild),
    ];
    proptest::collection::vec(step, 0..1500)
}

proptest! {
    #[test]
    fn behaves_like_a_btree_map(steps in steps(), probes in any::<[u16; 16]>()) {
        // Narrow, so that it has several levels.
        let mut map = AdaptiveMap::<u16, u8, 6>::default();
        let (mut tree, mut versions) = (BTreeMap::new(), Vec::new());
        for step in steps {
            match step {
                Step::Insert(key, value) => {
                    prop_assert_eq!(map.insert(key, value), tree.insert(key, value));
                }
                Step::Remove(key) => prop_assert_eq!(map.remove(&key), tree.remove(&key)),
                Step::Alter(key, to, stays) => {
                    let change = |_: &u16, value: &mut u8| (std::mem::replace(value, to), stays);
                    let before = if stays { tree.insert(key, to) } else { tree.remove(&key) };
                    let altered = (before.unwrap_or_default(), before.is_some(), stays);
                    prop_assert_eq!(map.alter(&key, change), altered);
                }
                Step::RemoveRange(from, to, at_once) => {
                    tree.retain(|key, _| !(from..to).contains(key));
                    if at_once {
                        map.retain(|key, _| !(from..to).contains(key));
                    } else {
                        (from..to).for_each(|key| _ = map.remove(&key));
                    }
                }
                Step::Snapshot => versions.push((map.clone(), tree.clone())),
                Step::Rebuild => map = AdaptiveMap::from_sorted(&Vec::from_iter(tree.clone())),
            }
        }
        versions.push((map, tree));
        for (mut map, mut tree) in versions {
            prop_assert!(map.iter().eq(&tree));
            let mut listed = Vec::new();
            map.for_each_list(&mut |list| listed.extend_from_slice(list));
            prop_assert!(listed.into_iter().eq(tree.clone()));
            prop_assert_eq!((map.len(), map.is_empty()), (tree.len(), tree.is_empty()));
            prop_assert_eq!(map.first(), tree.first_key_value());
            prop_assert_eq!(map.last(), tree.last_key_value());
            for key in probes.map(|key| key % 601) {
                for start in [Bound::Included(&key), Bound::Excluded(&key)] {
                    let expected = tree.range::<u16, _>((start, Bound::Unbounded));
                    prop_assert!(map.iter_from(start).eq(expected));
                }
                let below = tree.range(..key).next_back().map(|(key, _)| key);
                prop_assert_eq!(map.last_below(&key), below);
                prop_assert_eq!(map.get(&key), tree.get(&key));
                prop_assert_eq!(map.get_mut(&key), tree.get_mut(&key));
            }
            prop_assert!(map.clone().into_entries().eq(tree.clone()));
            // The form does not matter for equality.
            prop_assert!(map == AdaptiveMap::List(tree.into_iter().collect()));
        }
    }
}

fn filled<V: Clone>(value: &V) -> AdaptiveMap<u16, V> {
    let mut map = AdaptiveMap::default();
    for key in 0..10_000 {
        map.insert(key, value.clone());
    }
    map
}

#[test]
fn a_change_after_a_clone_copies_one_list() {
    let value = Rc::new(());
    let mut map = filled(&value);
    let _snapshot = map.clone();
    map.remove(&5_000);
    assert!(Rc::strong_count(&value) <= 10_000 + 32);
}

#[test]
fn removed_entries_give_back_their_memory() {
    let (mut one_by_one, mut at_once) = (filled(&0), filled(&0));
    for key in (0..10_000).filter(|key| key % 2_000 != 0) {
        one_by_one.remove(&key);
    }
    at_once.retain(|key, _| key % 2_000 == 0);
    for map in [one_by_one, at_once] {
        assert!(capacity(&map) < map.len() * (1 + 2 * ROOM));
    }
}

fn capacity(map: &AdaptiveMap<u16, i32>) -> usize {
    match map {
        AdaptiveMap::List(list) => list.capacity(),
        AdaptiveMap::Tree { children, .. } => children.iter().map(|(_, map)| capacity(map)).sum(),
    }
}
