//! The compare-and-set on locks that have a value, and on their receipts.

use evermind_lock::claim::LockMode;
use evermind_lock::command::{Description, LeaseChange, OpId};
use evermind_lock::conditional::{Compared, Conditional, Effect, Expected, Step, TargetState};
use evermind_lock::lock_event::{LockChange, LockUse};
use evermind_lock::names::{Holder, LockValue, Resource};
use evermind_lock::outcome::{Missing, Refusal};
use evermind_lock::record::ReceiptKey;

use super::Model;
use super::acquire::{Attempt, Terms};
use super::licences::Caller;
use super::limits::{LEASE_MS_MAX, LONG_LEASE_MS_MAX, NO_EXPIRY};
use crate::records::OptionsRecord;

/// A step, its lock, and the state of its target before the effects.
type Found<'a> = (&'a Step, Resource, TargetState);

fn is_expected(step: &Step, state: &TargetState) -> bool {
    match &step.expected {
        Expected::Any => true,
        Expected::Taken => *state != TargetState::Free,
        Expected::Foreign => matches!(state, TargetState::Foreign { .. }),
        Expected::Value(own) => matches!(state, TargetState::Stored { value, .. } if value == own),
        Expected::State(expected) => expected == state,
    }
}

impl Model {
    pub(super) fn conditional(
        &mut self,
        operation: OpId,
        action: &Conditional,
    ) -> Result<Compared, Refusal> {
        let steps = action.steps.as_slice();
        let caller = self.authorize(action.caller, &steps[0].target.key.clone().into())?;
        for step in steps {
            caller.check_key(&step.target.key)?;
        }
        let of_locks = || steps.iter().filter(|step| is_lock(step));
        for step in of_locks() {
            check_leases(step, &caller)?;
        }
        if self.is_behind() {
            let locks = of_locks().map(|step| caller.lock(&step.target.key));
            let locks: Vec<_> = locks.collect();
            for lock in &locks {
                self.process_grant(lock);
            }
            self.check_blockers(&locks, LockMode::Exclusive)?;
        }
        let found: Vec<_> = steps.iter().map(|step| self.find(step, &caller)).collect();
        let is_applied = found.iter().all(|found| self.is_match(found));

        let tries: Vec<_> = found.iter().filter(|(step, ..)| is_try(step)).collect();
        let is_renewal =
            |step: &Step| matches!(step.effect, Effect::Update { .. } | Effect::Release);
        let is_attempt = (tries.iter()).any(|(step, ..)| !(is_applied && is_renewal(step)));
        let is_charged = is_attempt && !action.is_paid;
        let try_count = u32::try_from(tries.len()).expect("at most 128 steps");
        if !tries.is_empty() {
            self.check_hold_off()?;
        }
        if is_charged {
            self.check_quota(caller.licence, (try_count, 0))?;
        }
        let says = Description {
            owner: action.owner.clone(),
            metadata: None,
        };
        let effects = found.iter().filter(|(step, ..)| is_lock(step));
        let effects: Vec<_> = effects
            .map(|(step, lock, _)| (lock, &step.effect))
            .collect();
        if is_applied && let Some(limit) = self.write_limit(&effects, &says) {
            return Err(Refusal::LimitReached(limit));
        }

        if is_charged {
            self.charge(caller.licence, try_count);
        }
        if is_applied {
            self.write_all(operation, &caller, &found, &says)?;
        }
        let has_changed = is_applied && steps.iter().any(|step| step.effect != Effect::Read);
        let is_taken = tries.iter().any(|(.., state)| *state != TargetState::Free);
        if is_attempt && is_taken && !has_changed {
            for (_, lock, _) in tries {
                self.tell_of(lock.clone(), LockChange::Used(LockUse::RefusedAtOnce), None);
            }
        }
        Ok(Compared {
            is_applied,
            now_ms: self.now_ms,
            states: found.into_iter().map(|(.., state)| state).collect(),
        })
    }

    fn find<'a>(&self, step: &'a Step, caller: &Caller) -> Found<'a> {
        let lock = caller.lock(&step.target.key);
        let state = match receipt_key(step, &lock) {
            Some(key) => self.receipt_state(&key),
            None => self.target_state(&lock),
        };
        (step, lock, state)
    }

    fn target_state(&self, lock: &Resource) -> TargetState {
        if let Some(held) = self.live_holder(lock)
            && let Some(value) = &held.terms.value
        {
            return TargetState::Stored {
                fencing_token: held.grant.token,
                value: value.clone(),
                expires_at_ms: held.grant.expires_ms,
            };
        }
        if self.is_available(lock, LockMode::Exclusive)
            && self.check_kind(lock, LockMode::Exclusive).is_ok()
        {
            return TargetState::Free;
        }
        TargetState::Foreign {
            expires_at_ms: self.seen_by_others(lock).map(|(_, end_ms)| end_ms),
        }
    }

    fn is_match(&self, (step, lock, state): &Found<'_>) -> bool {
        let is_free = *state == TargetState::Free;
        let stored = match state {
            TargetState::Stored { value, .. } => Some(value),
            TargetState::Free | TargetState::Foreign { .. } => None,
        };
        let is_match = is_lock(step) && (self.connected.contains_key(lock) || self.is_frozen(lock));
        let is_allowed = match step.effect {
            Effect::Read => true,
            Effect::Create { .. } => is_free || stored.is_some() && !is_match,
            Effect::Update { .. } | Effect::Release => stored.is_some(),
            Effect::Prolong { .. } => return true,
        };
        is_expected(step, state) && is_allowed
    }

    /// Releases come last, so that no waiter gets a lock that a later step writes.
    fn write_all(
        &mut self,
        operation: OpId,
        caller: &Caller,
        found: &[Found<'_>],
        says: &Description,
    ) -> Result<(), Refusal> {
        let mut released = Vec::new();
        for (step, lock, state) in found {
            if let Some(key) = receipt_key(step, lock) {
                self.write_receipt(key, &step.effect);
                continue;
            }
            let token = token_of(state);
            match (&step.effect, token) {
                (Effect::Create { value, lease_ms }, _) => {
                    if let Some(token) = token {
                        self.end_grant(lock, token, LockChange::Released);
                    }
                    self.grant_value(operation, caller, lock, (value, *lease_ms), says);
                }
                (Effect::Update { value, lease_ms }, Some(token)) => {
                    if let Some(value) = value {
                        self.replace_value(lock, value);
                    }
                    if let Some(lease_ms) = lease_ms {
                        let (holder, change) =
                            (Holder::of_value(token), LeaseChange::Set(*lease_ms));
                        self.extend_lease(lock, &holder, change, caller.may_lease_long)?;
                    }
                }
                (&Effect::Prolong { lease_ms }, Some(token)) if is_expected(step, state) => {
                    let held = self.live_holder(lock).expect("a stored lock");
                    if self.until(held.grant.expires_ms) < lease_ms {
                        let (holder, change) =
                            (Holder::of_value(token), LeaseChange::Set(lease_ms));
                        self.extend_lease(lock, &holder, change, caller.may_lease_long)?;
                    }
                }
                (Effect::Release, Some(token)) => released.push((lock, token)),
                _ => {}
            }
        }
        for (lock, token) in released {
            self.end_grant(lock, token, LockChange::Released);
        }
        Ok(())
    }

    fn replace_value(&mut self, lock: &Resource, value: &LockValue) {
        let holding = self.holdings.get_mut(lock).expect("a stored lock");
        for held in holding.held.values_mut() {
            held.terms.value = Some(value.clone());
        }
    }

    /// Grants a free lock as an acquire does, to a holder that no client can name.
    fn grant_value(
        &mut self,
        operation: OpId,
        caller: &Caller,
        lock: &Resource,
        (value, lease_ms): (&LockValue, u64),
        says: &Description,
    ) {
        let terms = Terms {
            lease_ms: lease_ms.max(1),
            window_ms: 0,
            retry_attempts: 0,
            fifo: false,
        };
        let attempt = Attempt {
            operation,
            caller: caller.clone(),
            holder: Holder::of_value(self.tokens + 1),
            name: None,
            credit: 0,
            terms: Some(terms),
            resumed: None,
            options: OptionsRecord {
                value: Some(value.clone()),
                ..OptionsRecord::default()
            },
            description: says.clone(),
        };
        self.claim(lock, &[], &attempt.holder, says);
        let waiter = self.waiter(&attempt, terms, attempt.options.clone());
        self.grant(lock, &waiter, Some(operation));
        self.keep_on_disconnect(lock, &attempt.holder);
    }
}

fn token_of(state: &TargetState) -> Option<u64> {
    match state {
        TargetState::Stored { fencing_token, .. } => Some(*fencing_token),
        TargetState::Free | TargetState::Foreign { .. } => None,
    }
}

fn is_lock(step: &Step) -> bool {
    step.target.receipt.is_none()
}

fn is_try(step: &Step) -> bool {
    is_lock(step) && (step.try_lease_ms.is_some() || matches!(step.effect, Effect::Create { .. }))
}

fn receipt_key(step: &Step, lock: &Resource) -> Option<ReceiptKey> {
    let id = step.target.receipt?;
    let resource = lock.clone();
    Some(ReceiptKey { resource, id })
}

/// A try needs the permission for its lease, also if the lock is held.
fn check_leases(step: &Step, caller: &Caller) -> Result<(), Refusal> {
    for lease_ms in [step.effect.lease_ms(), step.try_lease_ms]
        .into_iter()
        .flatten()
    {
        if lease_ms > LONG_LEASE_MS_MAX && lease_ms != NO_EXPIRY {
            return Err(Refusal::ExtendPastLimit { left_ms: 0 });
        }
        if lease_ms > LEASE_MS_MAX && !caller.may_lease_long {
            return Err(Refusal::Forbidden(Missing::LongLease));
        }
    }
    Ok(())
}
