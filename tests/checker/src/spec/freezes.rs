//! Freezes: while a freeze covers a key, that key gets no new grant.
//!
//! `docs/internals/adr/0022-freezes.md` defines the order and the cost of each step.

mod queues;

use evermind_lock::command::{AddFreeze, KeyId, RemoveFreeze};
use evermind_lock::freeze::{FreezeId, FreezeTarget, FreezeView};
use evermind_lock::key_terms::Permission;
use evermind_lock::lock_event::{EventDetails, FreezeEnd, LockChange};
use evermind_lock::names::{Key, Resource, TenantId};
use evermind_lock::outcome::{Limit, Missing, Outcome, Refusal};
use evermind_lock::record::RecordKey;

use super::Model;
use super::limits::shares::has_room;
use super::limits::{
    FREEZE_MS_MAX, FREEZES_MAX, FREEZES_PER_TENANT_MAX, NO_EXPIRY, PREFIX_FREEZES_PER_TENANT_MAX,
};
use crate::freezes::is_over;
use crate::records::{FreezeRecord, TableRecord};

impl Model {
    /// The stored freezes, including those whose time is up.
    fn stored_freezes(&self) -> impl Iterator<Item = (&FreezeId, &FreezeRecord)> {
        let all = self.freezes.iter();
        all.filter_map(|(id, record)| Some((id, record.freeze.as_ref()?)))
    }

    fn stored_freeze(&self, id: &FreezeId) -> Option<&FreezeRecord> {
        self.freezes.get(id)?.freeze.as_ref()
    }

    /// Returns `true` if a stored freeze covers the lock, even if its time is up.
    pub fn is_frozen(&self, lock: &Resource) -> bool {
        self.stored_freezes().any(|(id, _)| is_over(id, lock))
    }

    /// The freezes that a read shows for a tenant, in the order of their targets.
    pub fn freezes_of(&self, tenant: &str) -> Vec<FreezeView> {
        self.stored_freezes()
            .filter(|(id, _)| id.tenant.as_str() == tenant)
            .filter(|(_, freeze)| freeze.until_ms >= self.now_ms)
            .map(|(id, freeze)| self.freeze_view(id, freeze))
            .collect()
    }

    /// The stored freezes whose time is up, each with its last ms, earliest first.
    pub(super) fn expired_freezes(&self) -> Vec<(u64, &FreezeId)> {
        let mut expired: Vec<_> = self
            .stored_freezes()
            .map(|(id, freeze)| (freeze.until_ms, id))
            .filter(|(until_ms, _)| *until_ms < self.now_ms)
            .collect();
        expired.sort_unstable();
        expired
    }

    pub(super) fn freeze_records(&self) -> impl Iterator<Item = (RecordKey, TableRecord)> {
        let targets = self.freezes.clone().into_iter();
        let sweeps = self.sweeps.clone().into_iter();
        targets
            .map(|(id, target)| (RecordKey::Freeze(id), TableRecord::Freeze(target)))
            .chain(sweeps.map(|(id, sweep)| (RecordKey::Sweep(id), TableRecord::Sweep(sweep))))
    }

    fn freeze_view(&self, id: &FreezeId, freeze: &FreezeRecord) -> FreezeView {
        FreezeView {
            target: id.target.clone(),
            owner: freeze.owner.clone(),
            reason: freeze.reason.clone(),
            age_ms: self.now_ms - freeze.since_ms,
            expires_in_ms: self.until(freeze.until_ms.max(self.now_ms)),
        }
    }

    fn tell_freeze(&mut self, id: &FreezeId, freeze: &FreezeRecord, change: LockChange) {
        let details = Box::new(EventDetails::Freeze(self.freeze_view(id, freeze)));
        let tenant = Resource::of_tenant(id.tenant.clone());
        self.tell_of(tenant, change, Some(details));
    }

    /// Authenticates a change, and ends the target's freeze if its time is up. Returns the target
    /// in the caller's tenant.
    fn begin_change(&mut self, key: Option<KeyId>, mut id: FreezeId) -> Result<FreezeId, Refusal> {
        if let Some(key) = key {
            let caller = self.caller(key, Some((Permission::Freeze, None)))?;
            self.record_use(key);
            let prefix = caller.prefix.as_ref().map_or("", Key::as_str);
            if !id.target.text().starts_with(prefix) {
                return Err(Refusal::Forbidden(Missing::Prefix));
            }
            id.tenant = caller.tenant;
        }
        let freeze = self.stored_freeze(&id);
        if freeze.is_some_and(|freeze| freeze.until_ms < self.now_ms) {
            self.end_freeze(&id, FreezeEnd::Expired);
        }
        Ok(id)
    }

    pub(super) fn add_freeze(&mut self, add: AddFreeze) -> Result<Outcome, Refusal> {
        let id = self.begin_change(add.caller, add.id)?;
        let replaced_since_ms = self.stored_freeze(&id).map(|freeze| freeze.since_ms);
        if replaced_since_ms.is_some() && !add.replaces {
            return Err(Refusal::AlreadyFrozen);
        }
        let terms = add.caller.and_then(|key| self.terms.get(&key));
        let divisor = 1 + usize::from(terms.is_some_and(|terms| terms.prefix.is_some()));
        if !self.freezes.contains_key(&id) && !self.has_room_for(&id.tenant, &id.target, divisor) {
            return Err(Refusal::LimitReached(Limit::Freezes));
        }
        let freeze = FreezeRecord {
            owner: add.owner,
            reason: add.reason,
            since_ms: replaced_since_ms.unwrap_or(self.now_ms),
            until_ms: match add.duration_ms {
                NO_EXPIRY => NO_EXPIRY,
                ms => self.now_ms + ms.clamp(1, FREEZE_MS_MAX),
            },
        };
        self.tell_freeze(&id, &freeze, LockChange::Frozen);
        let sweep = self.next_sweep(&id.tenant);
        let record = self.freezes.entry(id).or_default();
        record.freeze = Some(freeze);
        if replaced_since_ms.is_none() {
            record.sweep = Some(sweep);
        }
        Ok(Outcome::Done)
    }

    fn has_room_for(&self, tenant: &TenantId, target: &FreezeTarget, divisor: usize) -> bool {
        let own = self.freezes.keys().filter(|id| id.tenant == *tenant);
        let prefixes = own.clone().filter(|id| id.target.is_prefix()).count();
        let own = own.count();
        own < FREEZES_PER_TENANT_MAX / divisor
            && (prefixes < PREFIX_FREEZES_PER_TENANT_MAX / divisor || !target.is_prefix())
            && has_room((own, self.freezes.len()), 1, FREEZES_MAX)
    }

    pub(super) fn remove_freeze(&mut self, remove: RemoveFreeze) -> Result<Outcome, Refusal> {
        let id = self.begin_change(remove.caller, remove.id)?;
        self.stored_freeze(&id).ok_or(Refusal::FreezeNotFound)?;
        self.end_freeze(&id, FreezeEnd::Removed);
        Ok(Outcome::Done)
    }

    pub(super) fn end_freeze(&mut self, id: &FreezeId, why: FreezeEnd) {
        let sweep = self.next_sweep(&id.tenant);
        let record = self.freezes.get_mut(id).expect("a stored target");
        let freeze = record.freeze.take().expect("a stored freeze");
        record.sweep = Some(sweep);
        self.spend();
        self.tell_freeze(id, &freeze, LockChange::Unfrozen(why));
        let due_ms = self.now_ms.min(freeze.until_ms.saturating_add(1));
        let latest_ms = self.unfrozen_ms.entry(id.tenant.clone()).or_default();
        *latest_ms = due_ms.max(*latest_ms);
    }
}
