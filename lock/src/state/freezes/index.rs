//! The indexes of the freezes.

use std::collections::BTreeMap;

use crate::collections::FairQueue;
use crate::freeze::{FreezeKey, FreezeRecord, FreezeTarget};
use crate::limits::{FREEZES_MAX, FREEZES_PER_TENANT_MAX, NO_EXPIRY};
use crate::names::{FreezeId, TenantId};
use crate::state::tenant_usage::TenantUsage;

pub(crate) type Entry<'a> = (&'a FreezeId, &'a FreezeRecord);

/// A tombstone is only in `tombstones` and `tombstone_usage`, so it costs a grant nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// Copies of the records, which save a lookup for each prefix that a key is compared with.
    by_target: BTreeMap<(TenantId, FreezeTarget, FreezeId), FreezeRecord>,
    /// The end of each freeze that has one.
    pub(crate) ends: FairQueue<TenantId, FreezeId>,
    /// The records that wait for a sweep, by [`FreezeRecord::sweep`].
    pub(crate) unswept: FairQueue<TenantId, FreezeId>,
    pub(super) usage: TenantUsage,
    tombstones: FairQueue<TenantId, FreezeId>,
    pub(super) tombstone_usage: TenantUsage,
}

fn end_ms(record: &FreezeRecord) -> Option<u64> {
    Some(record.freeze()?.until_ms).filter(|ms| *ms != NO_EXPIRY)
}

impl Index {
    pub(super) fn of(records: &BTreeMap<FreezeKey, FreezeRecord>) -> Self {
        let mut index = Self::default();
        for (key, record) in records {
            index.add(key, record);
        }
        index
    }

    /// Returns the records of all tenants, by tenant, target and id.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&TenantId, Entry<'_>)> {
        let entries = self.by_target.iter();
        entries.map(|((tenant, _, id), record)| (tenant, (id, record)))
    }

    fn starting_at(
        &self,
        tenant: &TenantId,
        target: FreezeTarget,
    ) -> impl Iterator<Item = Entry<'_>> {
        self.by_target
            .range((tenant.clone(), target, FreezeId::lowest())..)
            .take_while(move |((own, ..), _)| own == tenant)
            .map(|((.., id), record)| (id, record))
    }

    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> impl Iterator<Item = Entry<'_>> {
        self.starting_at(tenant, FreezeTarget::All)
    }

    pub(super) fn of_prefixes(&self, tenant: &TenantId) -> impl Iterator<Item = Entry<'_>> {
        self.of_tenant(tenant)
            .take_while(|(_, record)| record.target.is_prefix())
    }

    pub(crate) fn of_target(
        &self,
        tenant: &TenantId,
        target: FreezeTarget,
    ) -> impl Iterator<Item = Entry<'_>> {
        self.starting_at(tenant, target.clone())
            .take_while(move |(_, record)| record.target == target)
    }

    /// Returns the tombstone to delete, if the last one of `tenant` has exceeded a limit.
    pub(super) fn excess_tombstone(&self, tenant: &TenantId) -> Option<FreezeKey> {
        let (tenant, _, id) = if self.tombstone_usage.own(tenant) > FREEZES_PER_TENANT_MAX {
            self.tombstones.first(Some(tenant))?
        } else if self.tombstone_usage.total() > FREEZES_MAX {
            self.tombstones.first(None)?
        } else {
            return None;
        };
        Some(FreezeKey {
            tenant: tenant.clone(),
            id: id.clone(),
        })
    }

    pub(super) fn add(&mut self, FreezeKey { tenant, id }: &FreezeKey, record: &FreezeRecord) {
        if let Some(ended_ms) = record.tombstone_ms() {
            self.tombstone_usage.change(tenant, 0, 1);
            self.tombstones.insert(tenant, ended_ms, id.clone());
            return;
        }
        self.usage.change(tenant, 0, 1);
        let position = (tenant.clone(), record.target.clone(), id.clone());
        self.by_target.insert(position, record.clone());
        if let Some(end_ms) = end_ms(record) {
            self.ends.insert(tenant, end_ms, id.clone());
        }
        if let Some(number) = record.sweep {
            self.unswept.insert(tenant, number, id.clone());
        }
    }

    pub(super) fn remove(&mut self, FreezeKey { tenant, id }: &FreezeKey, record: &FreezeRecord) {
        if let Some(ended_ms) = record.tombstone_ms() {
            self.tombstone_usage.change(tenant, 1, 0);
            self.tombstones.remove(tenant, ended_ms, id.clone());
            return;
        }
        self.usage.change(tenant, 1, 0);
        let position = (tenant.clone(), record.target.clone(), id.clone());
        self.by_target.remove(&position);
        if let Some(end_ms) = end_ms(record) {
            self.ends.remove(tenant, end_ms, id.clone());
        }
        if let Some(number) = record.sweep {
            self.unswept.remove(tenant, number, id.clone());
        }
    }
}
