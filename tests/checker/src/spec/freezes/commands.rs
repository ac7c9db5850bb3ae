//! Adding, changing and removing a freeze.

use evermind_lock::command::{AddFreeze, ChangeFreeze, KeyId, RemoveFreeze};
use evermind_lock::freeze::{FreezeKey, FreezeTarget};
use evermind_lock::key_terms::Permission;
use evermind_lock::lock_event::{FreezeEnd, LockChange};
use evermind_lock::names::{Key, TenantId};
use evermind_lock::outcome::{Limit, Missing, Outcome, Refusal};

use crate::records::{FreezeRecord, FreezeState, FreezeTerms};
use crate::spec::Model;
use crate::spec::limits::shares::has_room;
use crate::spec::limits::{
    FREEZE_MS_MAX, FREEZES_MAX, FREEZES_PER_TARGET_MAX, FREEZES_PER_TENANT_MAX, NO_EXPIRY,
    PREFIX_FREEZES_PER_TENANT_MAX, TOMBSTONE_MS,
};

/// Checks that a target is inside the prefix of an API key.
pub(super) fn check_target(prefix: Option<&Key>, target: &FreezeTarget) -> Result<(), Refusal> {
    if !target.text().starts_with(prefix.map_or("", Key::as_str)) {
        return Err(Refusal::Forbidden(Missing::Prefix));
    }
    Ok(())
}

fn bounded_ms(duration_ms: u64) -> u64 {
    match duration_ms {
        NO_EXPIRY => NO_EXPIRY,
        ms => ms.clamp(1, FREEZE_MS_MAX),
    }
}

impl Model {
    /// Authenticates a command. Returns the id in the caller's tenant, and the caller's prefix.
    fn authorize_freeze(
        &mut self,
        caller: Option<KeyId>,
        mut key: FreezeKey,
    ) -> Result<(FreezeKey, Option<Key>), Refusal> {
        let Some(caller) = caller else {
            return Ok((key, None));
        };
        let caller = self.caller(caller, Some((Permission::Freeze, None)))?;
        self.record_use(caller.key);
        key.tenant = caller.tenant;
        Ok((key, caller.prefix))
    }

    /// Ends a freeze if its time is up. Returns its record, unless the id is forgotten.
    fn look_up_freeze(&mut self, key: &FreezeKey) -> Option<FreezeRecord> {
        let terms = self.freezes.get(key)?.terms();
        if terms.is_some_and(|terms| terms.until_ms < self.now_ms) {
            self.end_freeze(key, FreezeEnd::Expired);
        }
        let record = &self.freezes[key];
        let is_recent = |ended_ms| self.now_ms < ended_ms + TOMBSTONE_MS;
        record
            .tombstone_ms()
            .is_none_or(is_recent)
            .then(|| record.clone())
    }

    /// Authenticates a change or a removal, and finds its record.
    fn begin_change(
        &mut self,
        caller: Option<KeyId>,
        key: FreezeKey,
    ) -> Result<(FreezeKey, FreezeRecord), Refusal> {
        let (key, prefix) = self.authorize_freeze(caller, key)?;
        let record = self.look_up_freeze(&key).ok_or(Refusal::FreezeNotFound)?;
        check_target(prefix.as_ref(), &record.target)?;
        Ok((key, record))
    }

    fn store_freeze(&mut self, key: &FreezeKey, record: FreezeRecord) -> Outcome {
        self.freezes.insert(key.clone(), record);
        self.tell_freeze(key, LockChange::Frozen);
        Outcome::Frozen(Box::new(self.freeze_view(key)))
    }

    pub(in crate::spec) fn add_freeze(&mut self, add: AddFreeze) -> Result<Outcome, Refusal> {
        let (key, prefix) = self.authorize_freeze(add.caller, add.key)?;
        check_target(prefix.as_ref(), &add.target)?;
        let duration_ms = bounded_ms(add.duration_ms);
        if let Some(known) = self.look_up_freeze(&key) {
            let terms = known.terms().ok_or(Refusal::FreezeEnded)?;
            let is_same = known.target == add.target
                && terms.owner == add.owner
                && terms.reason == add.reason
                && terms.duration_ms == duration_ms;
            if !is_same {
                return Err(Refusal::FreezeIdInUse);
            }
            return Ok(Outcome::Frozen(Box::new(self.freeze_view(&key))));
        }
        if add.is_exclusive {
            let mut others = self.freezes_of(key.tenant.as_str()).into_iter();
            if let Some(other) = others.find(|other| other.target == add.target) {
                return Err(Refusal::FreezeConflict(Box::new(other)));
            }
        }
        let divisor = if prefix.is_some() { 2 } else { 1 };
        if !self.has_room_for(&key.tenant, &add.target, divisor) {
            return Err(Refusal::LimitReached(Limit::Freezes));
        }
        let record = FreezeRecord {
            target: add.target,
            state: FreezeState::Active(FreezeTerms {
                owner: add.owner,
                reason: add.reason,
                since_ms: self.now_ms,
                duration_ms,
                until_ms: self.now_ms.saturating_add(duration_ms),
            }),
            sweep: Some(self.next_sweep(&key.tenant)),
        };
        Ok(self.store_freeze(&key, record))
    }

    fn has_room_for(&self, tenant: &TenantId, target: &FreezeTarget, divisor: usize) -> bool {
        let records = self.freezes.iter();
        let all = records.filter(|(_, record)| record.tombstone_ms().is_none());
        let own: Vec<_> = all
            .clone()
            .filter(|(key, _)| key.tenant == *tenant)
            .map(|(_, record)| &record.target)
            .collect();
        let prefixes = own.iter().filter(|other| other.is_prefix()).count();
        let same = own.iter().filter(|other| **other == target).count();
        own.len() < FREEZES_PER_TENANT_MAX / divisor
            && same < FREEZES_PER_TARGET_MAX / divisor
            && (prefixes < PREFIX_FREEZES_PER_TENANT_MAX / divisor || !target.is_prefix())
            && has_room((own.len(), all.count()), 1, FREEZES_MAX)
    }

    pub(in crate::spec) fn change_freeze(
        &mut self,
        change: ChangeFreeze,
    ) -> Result<Outcome, Refusal> {
        let (key, mut record) = self.begin_change(change.caller, change.key)?;
        let FreezeState::Active(terms) = &mut record.state else {
            return Err(Refusal::FreezeEnded);
        };
        if change.owner.is_some() {
            terms.owner = change.owner;
        }
        if let Some(reason) = change.reason {
            terms.reason = reason;
        }
        if let Some(duration_ms) = change.duration_ms.map(bounded_ms) {
            terms.duration_ms = duration_ms;
            terms.until_ms = self.now_ms.saturating_add(duration_ms);
        }
        Ok(self.store_freeze(&key, record))
    }

    pub(in crate::spec) fn remove_freeze(
        &mut self,
        remove: RemoveFreeze,
    ) -> Result<Outcome, Refusal> {
        let (key, record) = self.begin_change(remove.caller, remove.key)?;
        if record.terms().is_some() {
            self.end_freeze(&key, FreezeEnd::Removed);
        }
        Ok(Outcome::Unfrozen(record.target))
    }
}
