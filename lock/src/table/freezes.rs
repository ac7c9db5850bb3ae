//! Reads of freezes.

use std::collections::BTreeSet;

use super::{LockTable, TableView};
use crate::freeze::{FreezeKey, FreezeRecord, FreezeTarget, FreezeView};
use crate::names::{FreezeId, Resource, TenantId};
use crate::state::locks::waiter::Waiter;

fn view(id: &FreezeId, record: &FreezeRecord, now_ms: u64) -> Option<FreezeView> {
    record
        .view(id, now_ms)
        .filter(|_| record.is_in_force(now_ms))
}

impl LockTable {
    /// Returns the freezes of a tenant, first those of prefixes and then those of keys, each in byte
    /// order and then by id. There are at most [`crate::limits::FREEZES_PER_TENANT_MAX`].
    pub fn freezes(&self, tenant: &TenantId) -> impl Iterator<Item = FreezeView> {
        let records = self.state.freezes.index.of_tenant(tenant);
        records.filter_map(|(id, record)| view(id, record, self.now_ms()))
    }

    /// Returns the freezes of all tenants, ordered by tenant and then like [`Self::freezes`].
    pub fn all_freezes(&self) -> impl Iterator<Item = (&TenantId, FreezeView)> {
        let records = self.state.freezes.index.all();
        records
            .filter_map(|(tenant, (id, record))| Some((tenant, view(id, record, self.now_ms())?)))
    }

    /// Returns the target of a freeze that is in force, or whose id is still remembered.
    pub fn freeze_target(&self, key: &FreezeKey) -> Option<FreezeTarget> {
        Some(self.state.freezes.get(key, self.now_ms())?.target.clone())
    }

    /// Returns the ids of the freezes that an admission of this waiter has to name.
    pub fn freezes_of_waiter(&self, resource: &Resource, ticket: u64) -> BTreeSet<FreezeId> {
        let waiter = self.state.locks.waiter(resource, ticket);
        let mut ids = BTreeSet::new();
        for lock in resource.each(waiter.and_then(Waiter::granted_keys)) {
            let covering = self.state.freezes.covering(&lock);
            let in_force = covering.filter(|(_, record)| record.is_in_force(self.now_ms()));
            ids.extend(in_force.map(|(id, _)| id.clone()));
        }
        ids
    }

    /// Returns the freeze that covers a lock; if there are several, the one that ends last.
    pub fn freeze_of(&self, resource: &Resource) -> Option<FreezeView> {
        let covering = self.state.freezes.covering(resource);
        let (id, record) = covering.max_by_key(|(_, record)| Some(record.freeze()?.until_ms))?;
        view(id, record, self.now_ms())
    }
}

impl TableView {
    /// Returns the freezes of all tenants, ordered by tenant and id.
    pub fn freezes(&self) -> impl Iterator<Item = (&TenantId, FreezeView)> {
        let records = self.freezes.iter();
        records
            .filter_map(|(key, record)| Some((&key.tenant, view(&key.id, record, self.now_ms())?)))
    }
}
