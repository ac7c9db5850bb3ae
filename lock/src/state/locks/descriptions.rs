//! The owner labels and metadata of holders and waiters.

use crate::collections::{CowMap, HashKey};
use crate::description::{ClaimId, Description};
use crate::ensure::ensure;
use crate::limits::{DESCRIPTION_BYTES_MAX, DESCRIPTION_BYTES_PER_TENANT_MAX};
use crate::names::{Holder, Resource, TenantId};
use crate::outcome::Limit;
use crate::state::changed::Changed;
use crate::state::tenant_usage::TenantUsage;

/// The owner labels and metadata of all holders and waiters. Stored apart from the locks, so that
/// unlabelled locks use no extra memory and the record of a long queue stays small.
#[derive(Debug)]
pub(crate) struct Descriptions {
    records: CowMap<ClaimId, Description>,
    /// The total bytes of owner labels and metadata per tenant. Derived from the records.
    bytes: TenantUsage,
    pub(crate) changed: Changed<ClaimId>,
}

impl Descriptions {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key))
    }

    pub(crate) fn restore(records: CowMap<ClaimId, Description>) -> Self {
        Self {
            bytes: bytes(&records),
            records,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<ClaimId, Description> {
        &self.records
    }

    pub(crate) fn limit(&self, resource: &Resource, new: &Description) -> Option<Limit> {
        if new.is_empty() {
            return None;
        }
        self.limit_for_bytes(&resource.tenant, new.bytes(resource))
    }

    /// Returns the limit that descriptions of `new_bytes` in total would exceed, if any.
    pub(crate) fn limit_for_bytes(&self, tenant: &TenantId, new_bytes: usize) -> Option<Limit> {
        if new_bytes == 0 {
            return None;
        }
        let is_full = !self
            .bytes
            .has_room(tenant, new_bytes, DESCRIPTION_BYTES_MAX)
            || self.bytes.own(tenant) + new_bytes > DESCRIPTION_BYTES_PER_TENANT_MAX;
        is_full.then_some(Limit::Descriptions)
    }

    pub(crate) fn add(&mut self, resource: &Resource, holder: &Holder, new: &Description) {
        self.remove(resource, holder);
        let id = ClaimId::new(resource, holder);
        self.bytes.change(&resource.tenant, 0, new.bytes(resource));
        self.records.insert(id.clone(), new.clone());
        self.changed.added(id);
    }

    /// Returns the owner label and metadata of a holder or waiter. For a multi-key grant or wait,
    /// `resource` must be the lock of the first key.
    pub(crate) fn get(&self, resource: &Resource, holder: &Holder) -> Option<&Description> {
        // Most clusters have none: skip the hashing.
        if self.records.len() == 0 {
            return None;
        }
        self.records.get(&ClaimId::new(resource, holder))
    }

    pub(crate) fn remove(&mut self, resource: &Resource, holder: &Holder) {
        if self.records.len() == 0 {
            return;
        }
        let id = ClaimId::new(resource, holder);
        let Some(old) = self.records.remove(&id) else {
            return;
        };
        self.changed.dropped(id);
        self.bytes.change(&resource.tenant, old.bytes(resource), 0);
    }

    /// Moves a description to another key. Drops it if that key is longer and a limit is reached.
    pub(crate) fn move_to(&mut self, from: &Resource, to: &Resource, holder: &Holder) {
        let Some(description) = self.get(from, holder).cloned() else {
            return;
        };
        self.remove(from, holder);
        if description.bytes(to) <= description.bytes(from)
            || self.limit(to, &description).is_none()
        {
            self.add(to, holder, &description);
        }
    }

    /// Gives the description of `holder`, if it has one, to the placeholder that replaces it.
    pub(crate) fn pass_to(&mut self, lead: &Resource, holder: &Holder, placeholder: &Holder) {
        if let Some(description) = self.get(lead, holder).cloned() {
            self.remove(lead, holder);
            self.add(lead, placeholder, &description);
        }
    }

    pub(crate) fn is_index_consistent(&self) -> bool {
        bytes(&self.records) == self.bytes
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(
            self.bytes.total() <= DESCRIPTION_BYTES_MAX
                && self.bytes.largest() <= DESCRIPTION_BYTES_PER_TENANT_MAX,
            "lock descriptions exceed the total or per-tenant size limit"
        );
        ensure!(
            self.records
                .iter()
                .all(|(_, description)| !description.is_empty()),
            "a stored description is empty"
        );
        Ok(())
    }
}

fn bytes(records: &CowMap<ClaimId, Description>) -> TenantUsage {
    let mut bytes = TenantUsage::default();
    for (id, description) in records.iter() {
        bytes.change(&id.resource.tenant, 0, description.bytes(&id.resource));
    }
    bytes
}
