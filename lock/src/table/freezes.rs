//! Reads of freezes.

use super::{LockTable, TableView};
use crate::freeze::{FreezeId, FreezeRecord, FreezeView};
use crate::names::{Resource, TenantId};

fn view(id: &FreezeId, record: &FreezeRecord, now_ms: u64) -> Option<FreezeView> {
    let freeze = record.freeze.as_ref()?;
    (freeze.until_ms >= now_ms).then(|| freeze.view(&id.target, now_ms))
}

impl LockTable {
    /// Returns the freezes of a tenant, first those of prefixes and then those of keys, each in byte
    /// order. There are at most [`crate::limits::FREEZES_PER_TENANT_MAX`].
    pub fn freezes(&self, tenant: &TenantId) -> impl Iterator<Item = FreezeView> {
        let records = self.state.freezes.of_tenant(tenant);
        records.filter_map(|(id, record)| view(id, record, self.now_ms()))
    }

    /// Returns the freeze that covers a lock; if there are several, the one that ends last.
    pub fn freeze_of(&self, resource: &Resource) -> Option<FreezeView> {
        let covering = self.state.freezes.covering(resource);
        let (id, record) =
            covering.max_by_key(|(_, record)| Some(record.freeze.as_ref()?.until_ms))?;
        view(id, record, self.now_ms())
    }
}

impl TableView {
    /// Returns the freezes of all tenants, ordered by tenant.
    pub fn freezes(&self) -> impl Iterator<Item = (&TenantId, FreezeView)> {
        let records = self.freezes.iter();
        records.filter_map(|(id, record)| Some((&id.tenant, view(id, record, self.now_ms())?)))
    }
}
