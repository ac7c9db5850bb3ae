//! The store of freezes, and of the sweeps that their starts and ends leave.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::changed::Changed;
use super::locks::waiter::Waiter;
use super::tenant_usage::TenantUsage;
use crate::collections::FairQueue;
use crate::ensure::ensure;
use crate::freeze::{FreezeId, FreezeRecord, FreezeTarget, Sweep};
use crate::limits::{
    FREEZES_MAX, FREEZES_PER_TENANT_MAX, NO_EXPIRY, PREFIX_FREEZES_PER_TENANT_MAX,
};
use crate::names::{Resource, TenantId};

pub(crate) type FreezeRecords = Arc<BTreeMap<FreezeId, FreezeRecord>>;
pub(crate) type Sweeps = Arc<BTreeMap<TenantId, Sweep>>;

type Entry<'a> = (&'a FreezeId, &'a FreezeRecord);

/// The freezes of all tenants. A freeze whose time is up counts until a log entry ends it.
#[derive(Debug, Default)]
pub(crate) struct Freezes {
    records: FreezeRecords,
    /// The end of each freeze that has one.
    pub(crate) ends: FairQueue<TenantId, FreezeTarget>,
    /// The targets that wait for a sweep, by [`FreezeRecord::sweep`].
    pub(crate) unswept: FairQueue<TenantId, FreezeTarget>,
    sweeps: Sweeps,
    usage: TenantUsage,
    pub(crate) changed: Changed<FreezeId>,
    pub(crate) changed_sweeps: Changed<TenantId>,
}

fn end_ms(record: &FreezeRecord) -> Option<u64> {
    Some(record.freeze.as_ref()?.until_ms).filter(|ms| *ms != NO_EXPIRY)
}

impl Freezes {
    pub(crate) fn restore(records: FreezeRecords, sweeps: Sweeps) -> Self {
        let mut freezes = Self::default();
        for (id, record) in records.iter() {
            freezes.index(id, record);
        }
        Self {
            records,
            sweeps,
            ..freezes
        }
    }

    pub(crate) fn records(&self) -> &FreezeRecords {
        &self.records
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns `true` if the tenant has a freeze or a sweep.
    #[inline]
    pub(crate) fn has_any(&self, tenant: &TenantId) -> bool {
        !self.is_empty() && self.usage.own(tenant) > 0
    }

    #[inline]
    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        Some(self.ends.first(None)?.1)
    }

    pub(crate) fn of_tenant(&self, tenant: &TenantId) -> impl Iterator<Item = Entry<'_>> {
        let first = FreezeId {
            tenant: tenant.clone(),
            target: FreezeTarget::All,
        };
        let records = self.records.range(first..);
        records.take_while(move |(id, _)| id.tenant == *tenant)
    }

    fn prefixes(&self, tenant: &TenantId) -> impl Iterator<Item = Entry<'_>> {
        self.of_tenant(tenant)
            .take_while(|(id, _)| id.target.is_prefix())
    }

    /// Returns the records whose targets include a lock, in the order of their ids.
    pub(crate) fn covering(&self, resource: &Resource) -> impl Iterator<Item = Entry<'_>> {
        let own = self.records.get_key_value(&FreezeId {
            tenant: resource.tenant.clone(),
            target: FreezeTarget::Key(resource.key.clone()),
        });
        self.prefixes(&resource.tenant)
            .filter(|(id, _)| id.target.covers(resource.key.as_str()))
            .chain(own)
    }

    #[inline]
    pub(crate) fn is_frozen(&self, resource: &Resource) -> bool {
        self.has_any(&resource.tenant) && self.has_freeze_over(resource)
    }

    #[inline(never)]
    fn has_freeze_over(&self, resource: &Resource) -> bool {
        self.covering(resource)
            .any(|(_, record)| record.freeze.is_some())
    }

    /// Returns `true` if the limits allow a record for this target. A caller that is confined to a
    /// prefix gets only half of the tenant's limits, so that it cannot prevent a wider freeze.
    pub(crate) fn has_room_for(&self, id: &FreezeId, is_confined: bool) -> bool {
        let tenant = &id.tenant;
        let share = |limit: usize| if is_confined { limit / 2 } else { limit };
        let has_room_for_prefix =
            || self.prefixes(tenant).count() < share(PREFIX_FREEZES_PER_TENANT_MAX);
        self.records.contains_key(id)
            || self.usage.own(tenant) < share(FREEZES_PER_TENANT_MAX)
                && self.usage.has_room(tenant, 1, FREEZES_MAX)
                && (!id.target.is_prefix() || has_room_for_prefix())
    }

    /// Modifies the record of a target. Creates it if it is absent, and removes it if it has neither
    /// a freeze nor a sweep afterwards.
    pub(crate) fn change<T>(
        &mut self,
        id: &FreezeId,
        change: impl FnOnce(&mut FreezeRecord) -> T,
    ) -> T {
        let before = Arc::make_mut(&mut self.records).remove(id);
        if let Some(record) = &before {
            self.unindex(id, record);
        }
        let mut record = before.unwrap_or_default();
        let changed = change(&mut record);
        if record != FreezeRecord::default() {
            self.index(id, &record);
            Arc::make_mut(&mut self.records).insert(id.clone(), record);
        }
        self.changed.insert(id.clone());
        changed
    }

    fn index(&mut self, FreezeId { tenant, target }: &FreezeId, record: &FreezeRecord) {
        self.usage.change(tenant, 0, 1);
        if let Some(end_ms) = end_ms(record) {
            self.ends.insert(tenant, end_ms, target.clone());
        }
        if let Some(number) = record.sweep {
            self.unswept.insert(tenant, number, target.clone());
        }
    }

    fn unindex(&mut self, FreezeId { tenant, target }: &FreezeId, record: &FreezeRecord) {
        self.usage.change(tenant, 1, 0);
        if let Some(end_ms) = end_ms(record) {
            self.ends.remove(tenant, end_ms, target.clone());
        }
        if let Some(number) = record.sweep {
            self.unswept.remove(tenant, number, target.clone());
        }
    }

    pub(crate) fn sweeps(&self) -> &Sweeps {
        &self.sweeps
    }

    pub(crate) fn set_sweep(&mut self, tenant: &TenantId, sweep: Option<Sweep>) {
        let sweeps = Arc::make_mut(&mut self.sweeps);
        match sweep {
            Some(sweep) => sweeps.insert(tenant.clone(), sweep),
            None => sweeps.remove(tenant),
        };
        self.changed_sweeps.insert(tenant.clone());
    }

    /// Returns the [`FreezeRecord::sweep`] for a change in the entry `log_index`. It follows the log
    /// index, so that the tenants that have waited longest come first.
    pub(crate) fn next_sweep(&self, tenant: &TenantId, log_index: u64) -> u64 {
        let running = self.sweeps.get(tenant);
        log_index.max(running.map_or(0, |sweep| sweep.number.saturating_add(1)))
    }

    /// Returns `true` if a lock is frozen, or if its freeze has ended since `sweep` began.
    pub(crate) fn is_frozen_for(&self, sweep: &Sweep, resource: &Resource) -> bool {
        self.covering(resource)
            .any(|(_, record)| record.freeze.is_some() || record.sweep > Some(sweep.number))
    }

    /// Returns `true` if a freeze covers a lock, or a sweep has yet to reach it.
    pub(crate) fn will_unpark(&self, resource: &Resource) -> bool {
        match self.sweeps.get(&resource.tenant) {
            Some(sweep) if sweep.last_key.as_ref() >= Some(&resource.key) => {
                self.is_frozen_for(sweep, resource)
            }
            _ => self.covering(resource).next().is_some(),
        }
    }

    /// Returns `true` if a sweep has yet to reach a waiter of this tenant.
    pub(crate) fn will_sweep(&self, tenant: &TenantId, waiter: &Waiter) -> bool {
        let running = self.sweeps.get(tenant);
        let has_next = self.unswept.last_deadline(tenant) > running.map(|sweep| sweep.number);
        waiter.granted_keys().is_some()
            && (has_next || running.is_some_and(|sweep| sweep.tickets.contains(&waiter.ticket)))
    }

    pub(crate) fn is_index_consistent(&self) -> bool {
        let restored = Self::restore(Arc::clone(&self.records), Sweeps::default());
        restored.ends == self.ends
            && restored.unswept == self.unswept
            && restored.usage == self.usage
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(
            self.records.len() <= FREEZES_MAX && self.usage.largest() <= FREEZES_PER_TENANT_MAX,
            "there are too many freezes"
        );
        for record in self.records.values() {
            ensure!(
                *record != FreezeRecord::default(),
                "the record of a freeze is empty"
            );
        }
        for tenant in self.sweeps.keys() {
            ensure!(
                self.unswept.first(Some(tenant)).is_some(),
                "no freeze waits for a sweep"
            );
        }
        Ok(())
    }
}
