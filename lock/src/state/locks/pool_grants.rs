//! Finds the member that was granted from a pool. Derived from the locks.

use std::collections::BTreeMap;

use super::grant::SoleRequest;
use super::lock::Lock;
use crate::description::ClaimId;
use crate::ids::OpId;
use crate::key_set::KeySet;
use crate::names::{Holder, Key, Resource};

/// An index of the grants that were made from pools. A retry, a release or a disconnect needs it,
/// because its client may not know which member it got.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolGrants {
    /// The granted key, by the holder and each member of the pool.
    by_member: BTreeMap<ClaimId, Key>,
    /// The granted lock, by the request whose disconnect releases it.
    by_request: BTreeMap<OpId, Resource>,
}

/// The entries that one lock has in [`PoolGrants`].
pub(super) struct PoolGrant {
    pub(super) pool: KeySet,
    holder: Holder,
    request: Option<OpId>,
}

impl PoolGrant {
    #[inline]
    pub(super) fn of(lock: &Lock) -> Option<Self> {
        let held = lock.grants.first()?;
        let pool = held.options.keys.pool()?;
        let grant = &held.grant;
        (!grant.holder.is_released()).then(|| Self {
            pool: pool.clone(),
            holder: grant.holder.clone(),
            request: grant
                .release_on_disconnect
                .as_ref()
                .map(SoleRequest::operation),
        })
    }

    fn ids(&self, granted: &Resource) -> impl Iterator<Item = ClaimId> {
        self.pool.iter().map(|member| ClaimId {
            resource: granted.with_key(member),
            holder: self.holder.clone(),
        })
    }
}

impl PoolGrants {
    pub(super) fn is_empty(&self) -> bool {
        self.by_member.is_empty()
    }

    /// Returns the lock that `holder` got from a pool to which `member` belongs.
    #[inline]
    pub(crate) fn of_holder(&self, member: &Resource, holder: &Holder) -> Option<Resource> {
        if self.is_empty() {
            return None;
        }
        let granted = self.by_member.get(&ClaimId::new(member, holder))?;
        Some(member.with_key(granted))
    }

    /// Returns the lock from a pool that a disconnect of this request releases.
    pub(crate) fn of_request(&self, operation: OpId) -> Option<Resource> {
        self.by_request.get(&operation).cloned()
    }

    /// Updates the index after one change of the lock `granted`. A change never replaces a grant
    /// with another.
    pub(super) fn change(
        &mut self,
        granted: &Resource,
        before: Option<&PoolGrant>,
        after: Option<&PoolGrant>,
    ) {
        if let Some(request) = before.and_then(|grant| grant.request) {
            self.by_request.remove(&request);
        }
        if let Some(request) = after.and_then(|grant| grant.request) {
            self.by_request.insert(request, granted.clone());
        }
        match (before, after) {
            (None, Some(new)) => self
                .by_member
                .extend(new.ids(granted).map(|id| (id, granted.key.clone()))),
            (Some(old), None) => {
                for id in old.ids(granted) {
                    self.by_member.remove(&id);
                }
            }
            _ => {}
        }
    }
}
