//! Admissions: one waiter is granted in spite of freezes, and ahead of the queue.

use evermind_lock::claim::LockMode;
use evermind_lock::command::AdmitWaiter;
use evermind_lock::freeze::{FreezeKey, Obstacle};
use evermind_lock::key_set::KeySet;
use evermind_lock::key_terms::Permission;
use evermind_lock::lock_event::{EventDetails, LockChange};
use evermind_lock::names::{Owner, Resource};
use evermind_lock::outcome::{Outcome, Refusal};

use super::commands::check_target;
use crate::records::{HeldRecord, WaiterRecord};
use crate::spec::Model;
use crate::spec::limits::FREEZES_PER_ADMISSION_MAX;
use crate::spec::multi_key::locks_of;

impl Model {
    /// The numbered steps are those of ADR 22.
    pub(in crate::spec) fn admit_waiter(
        &mut self,
        admit: &AdmitWaiter,
    ) -> Result<Outcome, Refusal> {
        // 1. Both permissions are required.
        let (lock, caller) = self.allowed(admit.caller, Permission::Force, &admit.resource)?;
        self.allowed(admit.caller, Permission::Freeze, &admit.resource)?;
        let caller = caller.as_ref();
        let check_keys =
            |keys: Option<&KeySet>| caller.map_or(Ok(()), |caller| caller.check_prefix(keys));

        // 2. No expired grant or wait may decide the outcome.
        self.clean_for_admission(&lock, admit.ticket)?;

        // 3. A repetition changes nothing.
        if let Some(held) = self.admitted_grant(&lock, admit.ticket) {
            check_keys(held.terms.named())?;
            return Ok(self.admitted(&lock, held));
        }

        // 4. The waiter and the freezes must exist, inside the caller's prefix.
        let waiter = self.waiter_at(&lock, admit.ticket);
        let waiter = waiter.ok_or(Refusal::WaiterNotFound)?;
        check_keys(waiter.terms.named())?;
        let mut named = Vec::new();
        for id in admit.freezes.iter().take(FREEZES_PER_ADMISSION_MAX) {
            let key = FreezeKey {
                tenant: lock.tenant.clone(),
                id: id.clone(),
            };
            let record = self
                .freezes
                .get(&key)
                .filter(|record| record.is_in_force(self.now_ms))
                .ok_or(Refusal::FreezeNotFound)?;
            check_target(
                caller.and_then(|caller| caller.prefix.as_ref()),
                &record.target,
            )?;
            named.push(key);
        }

        // 5. Only the named freezes and the queue are passed.
        if let Some(obstacle) = self.obstacle(&lock, waiter, &named) {
            return Err(Refusal::NotAdmissible(obstacle));
        }

        // 6. The grant is part of this entry.
        self.grant_admitted(&lock, admit.ticket, &admit.admitted_by);
        let held = self.admitted_grant(&lock, admit.ticket);
        Ok(self.admitted(&lock, held.expect("it was granted")))
    }

    fn clean_for_admission(&mut self, lock: &Resource, ticket: u64) -> Result<(), Refusal> {
        let locks = match self.waiter_at(lock, ticket) {
            Some(waiter) => locks_of(lock, &waiter.terms),
            None => vec![lock.clone()],
        };
        for each in &locks {
            self.process_grant(each);
        }
        self.clean_holders(lock);
        if self.is_behind() && self.waiter_at(lock, ticket).is_some() {
            self.process_waiter(lock, ticket);
        }
        self.check_cleanup()
    }

    /// The grant that a client holds by an admission of this ticket.
    fn admitted_grant(&self, lock: &Resource, ticket: u64) -> Option<&HeldRecord> {
        let mut all = self.holding(lock)?.held.values();
        all.find(|held| held.terms.admitted_ticket == Some(ticket))
            .filter(|held| self.last_ms(held) >= self.now_ms && !held.grant.holder.is_released())
    }

    fn admitted(&self, lock: &Resource, held: &HeldRecord) -> Outcome {
        let claim = (self.kept_under(lock), held.grant.holder.clone());
        let description = self.descriptions.get(&claim);
        Outcome::Admitted {
            fencing_token: held.grant.token,
            owner: description.and_then(|description| description.owner.clone()),
        }
    }

    fn obstacle(
        &self,
        lock: &Resource,
        waiter: &WaiterRecord,
        named: &[FreezeKey],
    ) -> Option<Obstacle> {
        let locks = locks_of(lock, &waiter.terms);
        if waiter.attached.is_empty() {
            return Some(Obstacle::Disconnected);
        }
        if !self.is_any_frozen(&locks) {
            return Some(Obstacle::NotFrozen);
        }
        let mut covering = locks.iter().flat_map(|lock| self.freezes_over(lock));
        if let Some(other) = covering.find(|key| !named.contains(key)) {
            return Some(Obstacle::Freeze(Box::new(self.freeze_view(&other))));
        }
        let has_room = |lock| self.fits(lock, waiter.terms.mode);
        let full = locks.iter().find(|lock| !has_room(lock))?;
        Some(
            match self.holding(full).and_then(|holding| holding.closed) {
                Some(_) => Obstacle::LockDelay(full.key.clone()),
                None => Obstacle::Holder(full.key.clone()),
            },
        )
    }

    fn grant_admitted(&mut self, lock: &Resource, ticket: u64, admitted_by: &Owner) {
        let first = self.waits_under(lock, ticket);
        self.spend_for(&first, ticket);
        let mut waiter = self.leave(&first, ticket).expect("it was found");
        waiter.terms.admitted_ticket = Some(ticket);
        // The grant is due now, however long the lock has been free.
        self.free_since_ms.insert(lock.clone(), self.now_ms);
        if waiter.terms.pool.is_some() {
            self.grant_member(&first, lock, &waiter, None);
        } else {
            self.grant(&first, &waiter, None);
        }
        for granted in locks_of(lock, &waiter.terms) {
            let details = Box::new(EventDetails::Admission(admitted_by.clone()));
            self.tell_of(granted, LockChange::Admitted(self.tokens), Some(details));
        }
    }

    /// The kinds of the current grant with this fencing token, as parts of coverage names.
    pub fn kinds_of_grant(&self, token: u64) -> Vec<&'static str> {
        let mut holdings = self.holdings.values();
        let Some(HeldRecord { grant, terms }) =
            holdings.find_map(|holding| holding.held.get(&token))
        else {
            return Vec::new();
        };
        let mut kinds = vec![match terms.mode {
            _ if terms.keys.is_some() => "of several keys",
            _ if terms.pool.is_some() => "of a pool",
            LockMode::Exclusive => "of an exclusive lock",
            LockMode::Shared => "of a shared lock",
            LockMode::Permits { .. } => "of permits",
        }];
        kinds.extend(terms.session.map(|_| "in a session"));
        kinds.extend(grant.is_long().then_some("of a long lock"));
        kinds
    }
}
