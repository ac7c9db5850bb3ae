//! A sharded copy-on-write map. A clone copies one pointer per group of shards. The next write
//! copies one group's pointers and one shard.

use std::hash::{BuildHasher as _, Hasher as _};
use std::sync::Arc;

use ahash::RandomState;

use super::adaptive_map::AdaptiveMap;
use super::bitmap::Bitmap;

const GROUPS: usize = Bitmap::BITS;

const SHARDS_PER_GROUP: usize = Bitmap::BITS;

/// Number of shards: about 60 entries each at 1,000,000 entries.
const SHARDS: usize = GROUPS * SHARDS_PER_GROUP;

/// Maximum number of entries that a shard stores as a single sorted list; a larger shard becomes a
/// tree of such lists. The lists must be short: one log entry can copy 2,000 of them, and each
/// reference count that a copy increments is a cache miss.
const SHARD_WIDTH: usize = 24;

type Shard<K, V> = AdaptiveMap<K, V, SHARD_WIDTH>;

/// The secret seed of the hash that maps keys to shards. Each node generates its own at startup, so
/// that clients cannot overload one shard. The results of commands do not depend on the seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HashKey(pub [u8; 16]);

impl HashKey {
    pub(crate) fn hash(self, parts: [&[u8]; 2]) -> u64 {
        let key = u128::from_le_bytes(self.0);
        #[allow(clippy::cast_possible_truncation, reason = "splits the key in half")]
        let state = RandomState::with_seeds(key as u64, (key >> 64) as u64, 0, 0);
        let mut hasher = state.build_hasher();
        for part in parts {
            hasher.write(part);
        }
        hasher.finish()
    }
}

pub(crate) trait ShardKey: Ord + Clone {
    fn shard_hash(&self, key: HashKey) -> u64;
}

/// A group of shards, whose pointers are copied together on the first write after a clone.
#[derive(Debug, Clone)]
struct Group<K, V> {
    shards: Vec<Arc<Shard<K, V>>>,
    /// The shards that have entries.
    occupied: Bitmap,
}

impl<K, V> Group<K, V> {
    fn shards(&self) -> impl Iterator<Item = &Shard<K, V>> {
        self.occupied.ones().map(|shard| &*self.shards[shard])
    }
}

/// A sharded copy-on-write map. Clones share memory until one of them is modified.
#[derive(Debug, Clone)]
pub(crate) struct CowMap<K, V> {
    hash_key: HashKey,
    groups: Vec<Arc<Group<K, V>>>,
    /// The groups that have entries. Builds with assertions iterate over every small map after each
    /// log entry, so iteration must not visit the empty groups and shards.
    occupied: Bitmap,
    len: usize,
}

/// Compares only the entries, because their assignment to shards depends on the hash key.
impl<K: ShardKey, V: Clone + PartialEq> PartialEq for CowMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len
            && self
                .iter()
                .all(|(key, value)| other.get(key) == Some(value))
    }
}

impl<K: ShardKey, V: Clone + Eq> Eq for CowMap<K, V> {}

/// The position of a shard: the index of its group, and its index in that group.
struct ShardPosition {
    group: usize,
    shard: usize,
}

impl ShardPosition {
    fn of(key: &impl ShardKey, hash_key: HashKey) -> Self {
        let hash = key.shard_hash(hash_key);
        let shard = usize::try_from(hash % SHARDS as u64).expect("a shard index fits usize");
        Self {
            group: shard / SHARDS_PER_GROUP,
            shard: shard % SHARDS_PER_GROUP,
        }
    }
}

impl<K: ShardKey, V: Clone> CowMap<K, V> {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        // All share one empty shard and one empty group until they are written to.
        let group = Arc::new(Group {
            shards: vec![Arc::default(); SHARDS_PER_GROUP],
            occupied: Bitmap::default(),
        });
        Self {
            hash_key,
            groups: vec![group; GROUPS],
            occupied: Bitmap::default(),
            len: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn hash_key(&self) -> HashKey {
        self.hash_key
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        // Every command looks into the maps of optional features, which are usually empty.
        if self.len == 0 {
            return None;
        }
        let at = ShardPosition::of(key, self.hash_key);
        self.groups[at.group].shards[at.shard].get(key)
    }

    /// Calls `change` on a shard, first copying the shard if a clone shares it. `change` returns
    /// its result and the net number of entries that it added.
    fn change<T>(
        &mut self,
        at: &ShardPosition,
        change: impl FnOnce(&mut Shard<K, V>) -> (T, isize),
    ) -> T {
        let group = Arc::make_mut(&mut self.groups[at.group]);
        let shard = Arc::make_mut(&mut group.shards[at.shard]);
        let (changed, added) = change(shard);
        group.occupied.set(at.shard, !shard.is_empty());
        self.occupied.set(at.group, !group.occupied.is_empty());
        self.len = self.len.strict_add_signed(added);
        changed
    }

    /// Returns a key's value for modification. Copies a shared shard only if the key exists.
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = ShardPosition::of(key, self.hash_key);
        let group = &self.groups[at.group];
        let shard = &group.shards[at.shard];
        if Arc::strong_count(group) > 1 || Arc::strong_count(shard) > 1 {
            shard.get(key)?;
        }
        let group = Arc::make_mut(&mut self.groups[at.group]);
        Arc::make_mut(&mut group.shards[at.shard]).get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.change(&ShardPosition::of(&key, self.hash_key), |shard| {
            let before = shard.insert(key, value);
            let added = isize::from(before.is_none());
            (before, added)
        })
    }

    /// Removes a key. Copies a shared shard only if the key exists.
    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        if self.len == 0 {
            return None;
        }
        let at = ShardPosition::of(key, self.hash_key);
        self.groups[at.group].shards[at.shard].get(key)?;
        self.change(&at, |shard| (shard.remove(key), -1))
    }

    fn shards(&self) -> impl Iterator<Item = &Shard<K, V>> {
        let groups = self.occupied.ones();
        groups.flat_map(|group| self.groups[group].shards())
    }

    /// Returns all entries, shard by shard. The order is fixed, but is not the key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.shards().flat_map(AdaptiveMap::iter)
    }

    /// Consumes the map. Frees each shard once read, so that writes to a clone need not copy it.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = (K, V)> {
        let groups = self.groups.into_iter();
        let groups = groups.filter(|group| !group.occupied.is_empty());
        let shards = groups.flat_map(|group| Arc::unwrap_or_clone(group).shards);
        shards.flat_map(|shard| {
            let entries = shard
                .iter()
                .map(|(key, value)| (key.clone(), value.clone()));
            entries.collect::<Vec<_>>()
        })
    }
}
