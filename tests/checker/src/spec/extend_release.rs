//! Extending a lease, and releasing a lock.

use evermind_lock::command::{Extend, Idempotency, JobOutcome, KeyId, LeaseChange, Release};
use evermind_lock::key_set::{KeySet, LockKeys};
use evermind_lock::lock_event::LockChange;
use evermind_lock::names::{Holder, Resource};
use evermind_lock::outcome::{HeldReason, Outcome, Refusal};
use evermind_lock::record::OperationKind;

use super::idempotency::{Lookup, NewRequest};
use super::licences::Caller;
use super::long_locks::length;
use super::multi_key::locks_of;
use super::{Model, no};
use crate::records::{HeldRecord, KeptAnswer, KeptState};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

impl Model {
    fn check_holder(&self, resource: &Resource, holder: &Holder) -> Result<(), Refusal> {
        let held = self.check_grant(resource, holder);
        held.map_err(|refusal| self.why_forced(resource, holder).unwrap_or(refusal))
    }

    fn check_named(
        &self,
        resource: &Resource,
        holder: &Holder,
        keys: Option<&KeySet>,
    ) -> Result<(), Refusal> {
        let Some(keys) = keys else {
            return Ok(());
        };
        let mut named = keys.iter().map(|key| Resource {
            tenant: resource.tenant.clone(),
            key: key.clone(),
        });
        if named.any(|lock| self.has_others(&lock, holder, Some(keys))) {
            return Err(Refusal::NotOwner);
        }
        Ok(())
    }

    fn check_token(&self, resource: &Resource, extend: &Extend) -> Result<(), Refusal> {
        match (self.held_by(resource, &extend.holder), extend.fencing_token) {
            (Some(held), Some(token)) if held.grant.token != token => {
                Err(Refusal::GrantEnded { attempts: 0 })
            }
            _ => Ok(()),
        }
    }

    fn check_grant(&self, resource: &Resource, holder: &Holder) -> Result<(), Refusal> {
        if self.held_by(resource, holder).is_some() {
            return Ok(());
        }
        if self.live_holder(resource).is_none() && self.ticket_of(resource, holder).is_none() {
            return Err(Refusal::LockNotFound);
        }
        Err(Refusal::NotOwner)
    }

    /// Returns the caller, the lock and the slot for the outcome, or the outcome if it is already known.
    fn begin(
        &mut self,
        (caller, holder): (KeyId, &Holder),
        keys: &LockKeys,
        operation: OperationKind,
        idempotency: Option<&Idempotency>,
    ) -> Result<(Caller, Resource, Option<NewRequest>), Outcome> {
        self.process_due_for(caller, keys.first(), holder);
        let caller = self.authorize(caller, keys).map_err(no)?;
        let mut resource = caller.lock(keys.first());
        if operation == OperationKind::Release {
            resource = self.own_lock(&resource, holder);
            caller.check_key(&resource.key).map_err(no)?;
        }
        let own = self.terms_of(&resource, holder);
        let holds = self.held_by(&resource, holder).is_some();
        let named = own.and_then(|terms| {
            if holds {
                terms.keys.as_ref()
            } else {
                terms.named()
            }
        });
        caller.check_prefix(named).map_err(no)?;
        let lookup = self
            .look_up(&caller, operation, own.is_some(), idempotency)
            .map_err(no)?;
        let new = match lookup {
            Lookup::None => None,
            Lookup::New(new) => Some(new),
            Lookup::Known(state) => return Err(self.report(&resource, state)),
        };
        Ok((caller, resource, new))
    }

    pub(super) fn extend(&mut self, extend: &Extend) -> Outcome {
        if let Err(refusal) = self.check_start(extend) {
            return no(refusal);
        }
        let outcome = self.extend_once(extend);
        let request = extend.stage.as_ref();
        let request = request.filter(|request| request.step.terms().is_some());
        match (&outcome, request, self.tenant_of(extend.caller)) {
            (Outcome::Extended { .. }, Some(request), Ok(tenant)) => {
                let key = extend.keys.first().clone();
                self.report_stage((&Resource { tenant, key }, &extend.holder), request)
            }
            _ => outcome,
        }
    }

    fn extend_once(&mut self, extend: &Extend) -> Outcome {
        let keys = extend.keys.set();
        let (client, idempotency) = ((extend.caller, &extend.holder), extend.idempotency.as_ref());
        let begun = self.begin(client, &extend.keys, OperationKind::Extend, idempotency);
        let (caller, resource, new) = match begun {
            Ok(begun) => begun,
            Err(outcome) => return outcome,
        };
        let extended = self
            .check_named(&resource, &extend.holder, keys)
            .and_then(|()| self.check_token(&resource, extend))
            .and_then(|()| {
                let (holder, may_lease_long) = (&extend.holder, caller.may_lease_long);
                match &extend.stage {
                    Some(stage) => {
                        self.extend_stage((&resource, holder), stage, extend.change, may_lease_long)
                    }
                    None => self.extend_lease(&resource, holder, extend.change, may_lease_long),
                }
            });
        if let Some(new) = new {
            let answer = match &extended {
                Ok((token, _)) => KeptAnswer::Extended { token: *token },
                Err(refusal) => KeptAnswer::Refused(refusal.clone()),
            };
            self.keep_answer(&new, answer);
        }
        match extended {
            Ok((fencing_token, expires_in_ms)) => Outcome::Extended {
                fencing_token,
                expires_in_ms,
            },
            Err(refusal) => no(refusal),
        }
    }

    /// Returns the fencing token, and the rest of the lease.
    pub(super) fn extend_lease(
        &mut self,
        resource: &Resource,
        holder: &Holder,
        change: LeaseChange,
        may_lease_long: bool,
    ) -> Result<(u64, u64), Refusal> {
        let held = self.extendable(resource, holder)?;
        if held.pending().is_some() {
            return Err(Refusal::GrantEnded { attempts: 0 });
        }
        let left_ms = self.requested_ms(&held, change, may_lease_long)?;
        let left_ms = self.outlast_stage(&held, left_ms);
        Ok(self.set_lease(resource, &held, left_ms))
    }

    /// The grant of a uuid, if it has a lease of its own.
    pub(super) fn extendable(
        &self,
        resource: &Resource,
        holder: &Holder,
    ) -> Result<HeldRecord, Refusal> {
        self.check_holder(resource, holder)?;
        let held = self.held_by(resource, holder);
        let held = held.ok_or(Refusal::LockNotFound)?;
        if held.terms.session.is_some() {
            return Err(Refusal::SessionLock);
        }
        Ok(held.clone())
    }

    /// The remaining time that an extend requests, if `maxHold` allows it.
    pub(super) fn requested_ms(
        &self,
        held: &HeldRecord,
        change: LeaseChange,
        may_lease_long: bool,
    ) -> Result<u64, Refusal> {
        let now_ms = self.now_ms;
        let left_ms = self.changed_ms(held, change, may_lease_long)?;
        let (before_ms, expires_ms) = (held.grant.expires_ms, now_ms.saturating_add(left_ms));
        // A lease can always be shortened.
        let latest = (held.terms.max_hold_ms)
            .map(|max_ms| held.grant.origin.granted_ms + max_ms)
            .filter(|_| expires_ms >= before_ms);
        if let Some(latest_ms) = latest.filter(|ms| expires_ms > *ms) {
            return Err(Refusal::MaxHold {
                left_ms: before_ms - now_ms,
                extendable_ms: latest_ms.saturating_sub(before_ms),
            });
        }
        Ok(left_ms)
    }

    /// Sets the remaining time of a grant. Returns the fencing token, and that time.
    pub(super) fn set_lease(
        &mut self,
        resource: &Resource,
        held: &HeldRecord,
        left_ms: u64,
    ) -> (u64, u64) {
        let (holder, terms) = (&held.grant.holder, &held.terms);
        let expires_ms = self.now_ms.saturating_add(left_ms);
        let grant = self.grant_mut(resource, holder).expect("it is held");
        grant.expires_ms = expires_ms;
        grant.release_on_disconnect = None;
        grant.length_ms = length(left_ms);
        let token = grant.token;
        self.note_grant(left_ms, terms);
        self.tell(
            &locks_of(resource, terms),
            holder,
            terms.mode,
            LockChange::Extended(token),
        );
        self.schedule(&self.kept_under(resource));
        (token, left_ms)
    }

    /// Tracks the longest lease: a restored cluster must wait for leases missing from its backup.
    pub(super) fn note_lease(&mut self, left_ms: u64) {
        let longest = self.leases_by_day.entry(self.now_ms / DAY_MS).or_default();
        *longest = left_ms.max(*longest);
    }

    pub(super) fn longest_on(&self, day: u64) -> u64 {
        self.leases_by_day.get(&day).copied().unwrap_or_default()
    }

    pub(super) fn release(&mut self, release: &Release) -> Outcome {
        let keys = release.keys.set();
        let (client, idempotency) = (
            (release.caller, &release.holder),
            release.idempotency.as_ref(),
        );
        let begun = self.begin(client, &release.keys, OperationKind::Release, idempotency);
        let (caller, resource, new) = match begun {
            Ok(begun) => begun,
            Err(outcome) => return outcome,
        };
        let granted_keys = self
            .held_by(&resource, &release.holder)
            .filter(|held| held.terms.keys.is_some() || held.terms.pool.is_some())
            .map(|held| locks_of(&resource, &held.terms));
        let answer = self
            .check_named(&resource, &release.holder, keys)
            .and_then(|()| self.release_lock(&resource, release, caller.may_lease_long))
            .unwrap_or_else(KeptAnswer::Refused);
        if let Some(new) = new {
            self.keep_answer(&new, answer.clone());
        }
        let mut outcome = self.report(&resource, KeptState::Done(answer));
        // Only the response to the first request names the keys.
        if let Outcome::Released { keys } | Outcome::ReleaseDeferred { keys, .. } = &mut outcome {
            keys.extend(granted_keys.into_iter().flatten().map(|lock| lock.key));
        }
        outcome
    }

    fn release_lock(
        &mut self,
        resource: &Resource,
        release: &Release,
        may_lease_long: bool,
    ) -> Result<KeptAnswer, Refusal> {
        let holder = &release.holder;
        if let Some(ticket) = self.ticket_of(resource, holder) {
            if release.fencing_token.is_some() {
                return Err(Refusal::GrantEnded { attempts: 0 });
            }
            self.end_wait(resource, ticket, HeldReason::ReleasedWhileWaiting);
            return Ok(KeptAnswer::WaitCancelled);
        }
        self.check_holder(resource, holder)?;
        let held = self.held_by(resource, holder).cloned();
        let held = held.ok_or(Refusal::LockNotFound)?;
        if release
            .fencing_token
            .is_some_and(|named| named != held.grant.token)
        {
            return Err(Refusal::GrantEnded { attempts: 0 });
        }
        let until_ms = (release.after_ms > 0)
            .then(|| self.closed_until_ms(&held, release.after_ms, may_lease_long))
            .transpose()?;
        if held.terms.stage.is_some() {
            return self.release_with_stage(resource, &held, release, until_ms);
        }
        Ok(self.release_grant(resource, &held, until_ms, release.outcome.as_ref()))
    }

    /// Ends a grant for its client. The lock stays closed until `until_ms`, if that is given.
    pub(super) fn release_grant(
        &mut self,
        resource: &Resource,
        held: &HeldRecord,
        until_ms: Option<u64>,
        outcome: Option<&JobOutcome>,
    ) -> KeptAnswer {
        let (holder, token) = (&held.grant.holder, held.grant.token);
        let locks = locks_of(resource, &held.terms);
        let first_event = self.lock_events.len();
        let answer = if let Some(until_ms) = until_ms {
            let held_ms = Some(self.now_ms - held.grant.origin.granted_ms);
            let change = LockChange::ReleaseDeferred(token);
            for event in self.tell(&locks, holder, held.terms.mode, change) {
                event.held_ms = held_ms;
            }
            if let Some(outcome) = outcome.filter(|_| self.cluster_version >= 6) {
                self.tell_outcome(resource, held, outcome);
            }
            self.release_later(resource, holder, Holder::released, until_ms);
            KeptAnswer::ReleaseDeferred { until_ms }
        } else {
            self.end_grant(resource, token, LockChange::Released);
            KeptAnswer::Released
        };
        for event in &mut self.lock_events[first_event..][..locks.len()] {
            event.outcome = outcome.cloned();
        }
        answer
    }

    /// Passes a grant to an anonymous holder, whose lease ends at `until_ms`.
    pub(super) fn release_later(
        &mut self,
        resource: &Resource,
        holder: &Holder,
        anonymous: fn(u64) -> Holder,
        until_ms: u64,
    ) {
        let (first, now_ms) = (self.kept_under(resource), self.now_ms);
        let Some(grant) = self.grant_mut(resource, holder) else {
            return;
        };
        let anonymous = anonymous(grant.token);
        grant.holder = anonymous.clone();
        grant.expires_ms = until_ms;
        grant.length_ms = length(grant.expires_ms - now_ms);
        grant.release_on_disconnect = None;
        if let Some(says) = self.descriptions.remove(&(first.clone(), holder.clone())) {
            self.descriptions.insert((first.clone(), anonymous), says);
        }
        self.schedule(&first);
    }

    /// The outcome of an extend or a release. A retry reports the time that remains now.
    fn report(&self, resource: &Resource, state: KeptState) -> Outcome {
        let KeptState::Done(answer) = state else {
            return Outcome::Stale;
        };
        match answer {
            KeptAnswer::Extended { token } => match self.left_ms(resource, token) {
                Some(expires_in_ms) => Outcome::Extended {
                    fencing_token: token,
                    expires_in_ms,
                },
                None => no(Refusal::GrantEnded { attempts: 0 }),
            },
            KeptAnswer::Released => Outcome::Released { keys: Vec::new() },
            KeptAnswer::WaitCancelled => Outcome::WaitCancelled,
            KeptAnswer::ReleaseDeferred { until_ms } => Outcome::ReleaseDeferred {
                closed_ms: until_ms.saturating_sub(self.now_ms),
                keys: Vec::new(),
            },
            KeptAnswer::Refused(refusal) => no(refusal),
            KeptAnswer::Granted { .. } | KeptAnswer::SessionOpened(_) => Outcome::Stale,
        }
    }
}
