//! An ordered copy-on-write map from the names of locks to values: one tree for each tenant.
//!
//! A search inside a tenant's tree compares only keys, and an entry does not repeat its tenant.

use std::ops::Bound;

use triomphe::Arc;

use super::AdaptiveMap;
use crate::names::{Key, Resource, TenantId};

/// Maximum entries or children of a node. Nodes must be narrow: one log entry can copy the paths to
/// 2,000 keys, and each reference count that a copy increments is a cache miss.
pub(crate) const WIDTH: usize = 24;

type Keys<V> = AdaptiveMap<Key, V, WIDTH>;

/// A map ordered by tenant and key. Clones share memory, and a change copies one path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ResourceMap<V> {
    /// The tenants that have entries.
    tenants: AdaptiveMap<TenantId, Arc<Keys<V>>, WIDTH>,
    len: usize,
}

impl<V: Clone> ResourceMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, resource: &Resource) -> Option<&V> {
        self.tenants.get(&resource.tenant)?.get(&resource.key)
    }

    /// Calls `change` with the stored name and its value, or with `resource` and a default value if
    /// the name is absent. `change` returns a result, and `true` to keep the entry. Returns that
    /// result, whether the entry existed before the call, and whether it exists afterwards.
    pub(crate) fn alter<T>(
        &mut self,
        resource: &Resource,
        change: impl FnOnce(Resource, &mut V) -> (T, bool),
    ) -> (T, bool, bool)
    where
        V: Default,
    {
        let (changed, before, after) = self.change_keys(&resource.tenant, |tenant, keys| {
            keys.alter(&resource.key, |key, value| {
                change(named(tenant, key), value)
            })
        });
        self.len = self.len + usize::from(after) - usize::from(before);
        (changed, before, after)
    }

    pub(crate) fn insert(&mut self, Resource { tenant, key }: Resource, value: V) -> Option<V> {
        let before = self.change_keys(&tenant, |_, keys| keys.insert(key, value));
        self.len += usize::from(before.is_none());
        before
    }

    fn change_keys<T>(
        &mut self,
        tenant: &TenantId,
        change: impl FnOnce(&TenantId, &mut Keys<V>) -> T,
    ) -> T {
        let (changed, ..) = self.tenants.alter(tenant, |tenant, keys| {
            let keys = Arc::make_mut(keys);
            (change(tenant, keys), !keys.is_empty())
        });
        changed
    }

    /// Returns all entries in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Resource, &V)> {
        self.filter(|_| true)
    }

    /// Returns the entries whose values satisfy `is_wanted`, in order. Does not read the other keys.
    pub(crate) fn filter(
        &self,
        is_wanted: impl Fn(&V) -> bool + Copy,
    ) -> impl Iterator<Item = (Resource, &V)> {
        self.tenants.iter().flat_map(move |(tenant, keys)| {
            let wanted = keys.iter().filter(move |(_, value)| is_wanted(value));
            wanted.map(move |(key, value)| (named(tenant, key), value))
        })
    }

    /// Returns the entries of one tenant from `start` on, in order.
    pub(crate) fn of_tenant<'a>(
        &'a self,
        tenant: &TenantId,
        start: Bound<&Key>,
    ) -> impl Iterator<Item = (&'a Key, &'a V)> + use<'a, V> {
        let entries = self.tenants.get(tenant).map(|keys| keys.iter_from(start));
        entries.into_iter().flatten()
    }

    /// Consumes the map. Frees each node once read, so that writes to a clone need not copy it.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = (Resource, V)> {
        self.tenants.into_entries().flat_map(|(tenant, keys)| {
            let entries = Arc::unwrap_or_clone(keys).into_entries();
            entries.map(move |(key, value)| {
                let tenant = tenant.clone();
                (Resource { tenant, key }, value)
            })
        })
    }

    /// Returns the number of entries that are not stored at the same address in `other`.
    #[cfg(test)]
    pub(crate) fn unshared_with(&self, other: &Self) -> usize {
        let is_shared = |(resource, value): &(Resource, &V)| {
            (other.get(resource)).is_some_and(|other| std::ptr::eq(*value, other))
        };
        self.iter().filter(|entry| !is_shared(entry)).count()
    }
}

fn named(tenant: &TenantId, key: &Key) -> Resource {
    Resource {
        tenant: tenant.clone(),
        key: key.clone(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn name((tenant, key): (u8, u8)) -> Resource {
        Resource {
            tenant: TenantId::new(&tenant.to_string()).unwrap(),
            key: Key::new(&key.to_string()).unwrap(),
        }
    }

    fn names() -> impl Strategy<Value = Resource> {
        // One tenant has many keys, and the others keep losing their only key.
        prop_oneof![(Just(0), any::<u8>()), (1..60_u8, Just(0))].prop_map(name)
    }

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(
            steps in prop::collection::vec((names(), any::<u8>(), 0..4), 0..400),
            start in names(),
        ) {
            let (mut map, mut tree) = (ResourceMap::default(), BTreeMap::new());
            let mut earlier = (map.clone(), tree.clone());
            for (resource, to, kind) in steps {
                let stays = kind > 0;
                let before = if stays { tree.insert(resource.clone(), to) } else { tree.remove(&resource) };
                if kind == 1 {
                    prop_assert_eq!(map.insert(resource, to), before);
                } else {
                    let change = |_, value: &mut u8| (std::mem::replace(value, to), stays);
                    let altered = (before.unwrap_or_default(), before.is_some(), stays);
                    prop_assert_eq!(map.alter(&resource, change), altered);
                }
                if to < 4 {
                    earlier = (map.clone(), tree.clone());
                }
            }
            for (map, tree) in [earlier, (map, tree)] {
                prop_assert_eq!((map.len(), map.get(&start)), (tree.len(), tree.get(&start)));
                prop_assert!(map.tenants.iter().all(|(_, keys)| !keys.is_empty()));
                let own = tree.range(&start..).take_while(|(name, _)| name.tenant == start.tenant);
                let found = map.of_tenant(&start.tenant, Bound::Included(&start.key));
                prop_assert!(found.eq(own.map(|(name, value)| (&name.key, value))));
                prop_assert!(map.iter().map(|(name, value)| (name, *value)).eq(tree.clone()));
                prop_assert!(map.into_entries().eq(tree));
            }
        }
    }
}
