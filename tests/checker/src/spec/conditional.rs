//! Conditional updates of locks that have a value.

use evermind_lock::claim::LockMode;
use evermind_lock::command::{Description, LeaseChange, OpId};
use evermind_lock::conditional::{Compared, Conditional, Effect, Expected, Put, When};
use evermind_lock::lock_event::{LockChange, LockUse};
use evermind_lock::names::{Holder, LockValue, Resource};
use evermind_lock::outcome::{Missing, Refusal};

use super::Model;
use super::acquire::{Attempt, Terms};
use super::licences::Caller;
use super::limits::{FROZEN_LEFT_MS, LEASE_MS_MAX, LONG_LEASE_MS_MAX, NO_EXPIRY};
use crate::records::{HeldRecord, OptionsRecord};

impl Model {
    pub(super) fn conditional(
        &mut self,
        operation: OpId,
        action: &Conditional,
    ) -> Result<Compared, Refusal> {
        let caller = self.authorize(action.caller, &action.keys)?;
        let keys = action.keys.as_slice().iter();
        let locks: Vec<_> = keys.map(|key| caller.lock(key)).collect();
        if self.is_behind() {
            for lock in &locks {
                self.process_grant(lock);
            }
            self.check_blockers(&locks, LockMode::Exclusive)?;
        }
        let equal: Vec<_> = locks
            .iter()
            .filter_map(|lock| Some((lock, self.equal(lock, &action.expected)?.clone())))
            .collect();
        let absent = locks.iter().filter(|lock| self.is_absent(lock)).count();
        let left_ms = |lock| match self.seen_by_others(lock) {
            Some((_, end_ms)) => self.until(end_ms),
            None if self.is_frozen(lock) => FROZEN_LEFT_MS,
            None => 0,
        };
        let mut found = Compared {
            absent: count(absent),
            equal: count(equal.len()),
            different: count(locks.len() - absent - equal.len()),
            left_ms: locks.iter().map(left_ms).min().unwrap_or_default(),
            ..Compared::default()
        };
        let all_equal = equal.len() == locks.len();
        let all_expire = (equal.iter()).all(|(_, held)| held.grant.expires_ms != NO_EXPIRY);
        let change = match action.effect {
            Effect::Read => {
                let first = self.equal(&locks[0], &action.expected);
                found.value = first.and_then(|held| held.terms.value.clone());
                return Ok(found);
            }
            Effect::Put(ref put) => {
                found.changed = self.put(operation, &caller, &locks, put, &found)?;
                return Ok(found);
            }
            Effect::Release => {
                for (lock, held) in equal {
                    self.end_grant(lock, held.grant.token, LockChange::Released);
                }
                found.changed = found.equal;
                return Ok(found);
            }
            Effect::SetLease(ms) if all_equal => LeaseChange::Set(ms),
            Effect::ResetLease(ms) if all_equal && all_expire => LeaseChange::Set(ms),
            Effect::AddToLease(ms) if all_equal && all_expire => LeaseChange::Add(ms),
            Effect::SetLease(_) | Effect::ResetLease(_) | Effect::AddToLease(_) => {
                return Ok(found);
            }
        };
        // No lease changes if one is refused.
        for (_, held) in &equal {
            self.changed_ms(held, change, caller.may_lease_long)?;
        }
        for (lock, held) in &equal {
            self.extend_lease(lock, &held.grant.holder, change, caller.may_lease_long)?;
        }
        found.changed = found.equal;
        Ok(found)
    }

    /// The grant of a lock, if it has one of the expected values.
    fn equal(&self, lock: &Resource, expected: &Expected) -> Option<&HeldRecord> {
        let held = self.live_holder(lock)?;
        let value = held.terms.value.as_ref()?.as_bytes();
        let is_equal = match expected {
            Expected::Any => true,
            Expected::Value(whole) => value == whole.as_bytes(),
            Expected::Prefix(start) => value.starts_with(start.as_bytes()),
        };
        is_equal.then_some(held)
    }

    /// Returns `true` if an exclusive acquire would be granted.
    fn is_absent(&self, lock: &Resource) -> bool {
        self.is_available(lock, LockMode::Exclusive)
            && self.check_kind(lock, LockMode::Exclusive).is_ok()
    }

    /// Returns the number of keys that it has changed.
    fn put(
        &mut self,
        operation: OpId,
        caller: &Caller,
        locks: &[Resource],
        put: &Put,
        found: &Compared,
    ) -> Result<u32, Refusal> {
        let lease_ms = put.lease_ms.max(1);
        if lease_ms > LONG_LEASE_MS_MAX && lease_ms != NO_EXPIRY {
            return Err(Refusal::ExtendPastLimit { left_ms: 0 });
        }
        if lease_ms > LEASE_MS_MAX && !caller.may_lease_long {
            return Err(Refusal::Forbidden(Missing::LongLease));
        }
        let key_count = count(locks.len());
        let (fitting, is_attempt) = match put.when {
            When::Absent => (found.absent, true),
            When::Equal => (found.equal, false),
            When::AbsentOrEqual => (found.absent + found.equal, found.equal < key_count),
        };
        if put.when != When::Equal {
            self.check_hold_off()?;
        }
        if is_attempt {
            self.check_quota(caller.licence, (key_count, 0))?;
        }
        let says = Description {
            owner: put.owner.clone(),
            metadata: None,
        };
        let applies = fitting == key_count;
        if applies && let Some(limit) = self.put_limit(locks, &put.value, &says) {
            return Err(Refusal::LimitReached(limit));
        }
        if is_attempt {
            self.charge(caller.licence, key_count);
        }
        if !applies {
            for lock in locks.iter().filter(|_| is_attempt) {
                self.tell_of(lock.clone(), LockChange::Used(LockUse::RefusedAtOnce), None);
            }
            return Ok(0);
        }
        for lock in locks {
            if let Some(holder) = self.replace_value(lock, &put.value) {
                self.extend_lease(
                    lock,
                    &holder,
                    LeaseChange::Set(lease_ms),
                    caller.may_lease_long,
                )?;
            } else {
                self.grant_value(operation, caller, lock, put, &says);
            }
        }
        Ok(key_count)
    }

    /// Gives a lock's grant a new value, and returns its holder; `None` if the lock is free.
    fn replace_value(&mut self, lock: &Resource, value: &LockValue) -> Option<Holder> {
        let held = self.holdings.get_mut(lock)?.held.values_mut().next()?;
        held.terms.value = Some(value.clone());
        Some(held.grant.holder.clone())
    }

    /// Grants a free lock as an acquire does, to a holder that no client can name.
    fn grant_value(
        &mut self,
        operation: OpId,
        caller: &Caller,
        lock: &Resource,
        put: &Put,
        says: &Description,
    ) {
        let terms = Terms {
            lease_ms: put.lease_ms.max(1),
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
                value: Some(put.value.clone()),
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

fn count(keys: usize) -> u32 {
    u32::try_from(keys).expect("at most 64 keys")
}
