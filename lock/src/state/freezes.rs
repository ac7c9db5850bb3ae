//! The store of freezes, and of the sweeps that their starts and ends leave.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::changed::Changed;
use super::locks::waiter::Waiter;
use super::tenant_usage::TenantUsage;
use crate::collections::FairQueue;
use crate::ensure::ensure;
use crate::freeze::{FreezeKey, FreezeRecord, FreezeState, FreezeTarget, Sweep};
use crate::limits::{
    FREEZE_TOMBSTONE_MS, FREEZES_MAX, FREEZES_PER_TARGET_MAX, FREEZES_PER_TENANT_MAX, NO_EXPIRY,
    PREFIX_FREEZES_PER_TENANT_MAX,
};
use crate::names::{FreezeId, Key, Resource, TenantId};

pub(crate) type FreezeRecords = Arc<BTreeMap<FreezeKey, FreezeRecord>>;
pub(crate) type Sweeps = Arc<BTreeMap<TenantId, Sweep>>;

/// The freezes of all tenants. A freeze whose time is up counts until a log entry ends it.
#[derive(Debug, Default)]
pub(crate) struct Freezes {
    records: FreezeRecords,
    pub(crate) index: Index,
    sweeps: Sweeps,
    pub(crate) changed: Changed<FreezeKey>,
    pub(crate) changed_sweeps: Changed<TenantId>,
}

impl Freezes {
    pub(crate) fn restore(records: FreezeRecords, sweeps: Sweeps) -> Self {
        Self {
            index: Index::of(&records),
            records,
            sweeps,
            ..Self::default()
        }
    }

    pub(crate) fn records(&self) -> &FreezeRecords {
        &self.records
    }

    /// Returns the record of a freeze, unless it is a tombstone that has served its time.
    pub(crate) fn get(&self, key: &FreezeKey, now_ms: u64) -> Option<&FreezeRecord> {
        let is_remembered = |ended_ms| now_ms.saturating_sub(ended_ms) < FREEZE_TOMBSTONE_MS;
        let record = self.records.get(key)?;
        record
            .tombstone_ms()
            .is_none_or(is_remembered)
            .then_some(record)
    }

    /// Returns `true` if the tenant has a freeze or a sweep.
    #[inline]
    pub(crate) fn has_any(&self, tenant: &TenantId) -> bool {
        self.index.usage.total() > 0 && self.index.usage.own(tenant) > 0
    }

    #[inline]
    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        Some(self.index.ends.first(None)?.1)
    }

    /// Returns the records whose targets include a lock, by target and id, without tombstones.
    pub(crate) fn covering<'a>(
        &'a self,
        resource: &'a Resource,
    ) -> impl Iterator<Item = Entry<'a>> {
        let own = FreezeTarget::Key(resource.key.clone());
        self.index
            .of_prefixes(&resource.tenant)
            .filter(|(_, record)| record.target.covers(resource.key.as_str()))
            .chain(self.index.of_target(&resource.tenant, own))
    }

    /// Returns the latest time after `since_ms` at which a freeze over a lock has ended.
    ///
    /// One log entry can ask this for thousands of locks. So it compares the key with only as many
    /// ended prefixes as a tenant may have frozen at once, the newest first.
    pub(crate) fn last_end_ms(&self, resource: &Resource, since_ms: u64) -> Option<u64> {
        let newest_first = |key: Option<Key>| {
            let at = |ms| (resource.tenant.clone(), key.clone(), ms, FreezeId::lowest());
            let ends = at(since_ms.saturating_add(1))..at(u64::MAX);
            let ended = self.index.ended.range(ends).rev();
            ended.map(|((_, _, at_ms, _), target)| (*at_ms, target))
        };
        let of_key = newest_first(Some(resource.key.clone())).next();
        let of_prefix = newest_first(None)
            .take(PREFIX_FREEZES_PER_TENANT_MAX)
            .find(|(_, target)| target.covers(resource.key.as_str()));
        of_key
            .into_iter()
            .chain(of_prefix)
            .map(|(at_ms, _)| at_ms)
            .max()
    }

    #[inline]
    pub(crate) fn is_frozen(&self, resource: &Resource) -> bool {
        self.has_any(&resource.tenant) && self.has_freeze_over(resource)
    }

    #[inline(never)]
    fn has_freeze_over(&self, resource: &Resource) -> bool {
        self.covering(resource)
            .any(|(_, record)| record.freeze().is_some())
    }

    /// Returns `true` if the limits allow another freeze of this target. A caller that is confined to
    /// a prefix gets only half of the limits, so that it cannot prevent the freezes of others.
    pub(crate) fn has_room_for(
        &self,
        tenant: &TenantId,
        target: &FreezeTarget,
        is_confined: bool,
    ) -> bool {
        let index = &self.index;
        let share = |limit: usize| if is_confined { limit / 2 } else { limit };
        let has_room_for_prefix =
            || index.of_prefixes(tenant).count() < share(PREFIX_FREEZES_PER_TENANT_MAX);
        index.usage.own(tenant) < share(FREEZES_PER_TENANT_MAX)
            && index.usage.has_room(tenant, 1, FREEZES_MAX)
            && index.of_target(tenant, target.clone()).count() < share(FREEZES_PER_TARGET_MAX)
            && (!target.is_prefix() || has_room_for_prefix())
    }

    /// Adds or replaces a record.
    pub(crate) fn put(&mut self, key: &FreezeKey, record: FreezeRecord) {
        self.remove(key);
        self.index.add(key, &record);
        Arc::make_mut(&mut self.records).insert(key.clone(), record);
    }

    fn remove(&mut self, key: &FreezeKey) {
        if let Some(record) = Arc::make_mut(&mut self.records).remove(key) {
            self.index.remove(key, &record);
        }
        self.changed.insert(key.clone());
    }

    /// Notes that a sweep has included a record. A new tombstone may replace the oldest one.
    pub(crate) fn mark_swept(&mut self, key: &FreezeKey) {
        let mut record = self.records[key].clone();
        record.sweep = None;
        self.put(key, record);
        if let Some(oldest) = self.index.excess_tombstone(&key.tenant) {
            self.remove(&oldest);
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
            .any(|(_, record)| record.freeze().is_some() || record.sweep > Some(sweep.number))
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
        let has_next = self.index.unswept.last_deadline(tenant) > running.map(|sweep| sweep.number);
        waiter.granted_keys().is_some()
            && (has_next || running.is_some_and(|sweep| sweep.tickets.contains(&waiter.ticket)))
    }

    pub(crate) fn is_index_consistent(&self) -> bool {
        Index::of(&self.records) == self.index
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        for usage in [&self.index.usage, &self.index.tombstone_usage] {
            ensure!(
                usage.total() <= FREEZES_MAX && usage.largest() <= FREEZES_PER_TENANT_MAX,
                "there are too many freezes, or tombstones of freezes"
            );
        }
        for tenant in self.sweeps.keys() {
            ensure!(
                self.index.unswept.first(Some(tenant)).is_some(),
                "no freeze waits for a sweep"
            );
        }
        Ok(())
    }
}

pub(crate) type Entry<'a> = (&'a FreezeId, &'a FreezeRecord);

/// The tenant of an ended freeze, its key unless it froze a prefix, the time of its end, and its id.
type EndedPosition = (TenantId, Option<Key>, u64, FreezeId);

/// A tombstone is only in `ended`, `tombstones` and `tombstone_usage`, so it costs a grant nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// Copies of the records, which save a lookup for each prefix that a key is compared with.
    by_target: BTreeMap<(TenantId, FreezeTarget, FreezeId), FreezeRecord>,
    /// The end of each freeze that has one.
    pub(crate) ends: FairQueue<TenantId, FreezeId>,
    /// The records that wait for a sweep, by [`FreezeRecord::sweep`].
    pub(crate) unswept: FairQueue<TenantId, FreezeId>,
    usage: TenantUsage,
    ended: BTreeMap<EndedPosition, FreezeTarget>,
    tombstones: FairQueue<TenantId, FreezeId>,
    tombstone_usage: TenantUsage,
}

fn end_ms(record: &FreezeRecord) -> Option<u64> {
    Some(record.freeze()?.until_ms).filter(|ms| *ms != NO_EXPIRY)
}

fn ended_position(
    tenant: &TenantId,
    id: &FreezeId,
    record: &FreezeRecord,
) -> Option<EndedPosition> {
    let FreezeState::Ended { at_ms } = record.state else {
        return None;
    };
    let key = match &record.target {
        FreezeTarget::Key(key) => Some(key.clone()),
        FreezeTarget::All | FreezeTarget::Prefix(_) => None,
    };
    Some((tenant.clone(), key, at_ms, id.clone()))
}

impl Index {
    fn of(records: &BTreeMap<FreezeKey, FreezeRecord>) -> Self {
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

    /// Returns the lowest tenant above `after` that has records.
    pub(crate) fn next_tenant(&self, after: Option<&TenantId>) -> Option<&TenantId> {
        let start = after.map(|tenant| (tenant.clone(), FreezeTarget::All, FreezeId::lowest()));
        let start = start.map_or(Bound::Unbounded, Bound::Included);
        let entries = self.by_target.range((start, Bound::Unbounded));
        let mut tenants = entries.map(|((tenant, ..), _)| tenant);
        tenants.find(|tenant| Some(*tenant) != after)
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

    fn of_prefixes(&self, tenant: &TenantId) -> impl Iterator<Item = Entry<'_>> {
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
    fn excess_tombstone(&self, tenant: &TenantId) -> Option<FreezeKey> {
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

    fn add(&mut self, FreezeKey { tenant, id }: &FreezeKey, record: &FreezeRecord) {
        if let Some(position) = ended_position(tenant, id, record) {
            self.ended.insert(position, record.target.clone());
        }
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

    fn remove(&mut self, FreezeKey { tenant, id }: &FreezeKey, record: &FreezeRecord) {
        if let Some(position) = ended_position(tenant, id, record) {
            self.ended.remove(&position);
        }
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
