//! The bounds of a lease: 24 h, except for long locks.

use evermind_lock::claim::{Claim, LockMode};
use evermind_lock::command::LeaseChange;
use evermind_lock::outcome::{Missing, Refusal};

use super::Model;
use super::limits::{LEASE_MS_MAX, LOCK_DELAY_MS_MAX, LONG_LEASE_MS_MAX, NO_EXPIRY, PERMITS_MAX};
use crate::records::{GrantRecord, HeldRecord, OptionsRecord};

/// A lease as in [`GrantRecord::length_ms`].
pub(super) fn length(lease_ms: u64) -> u32 {
    u32::try_from(lease_ms).unwrap_or(u32::MAX)
}

impl GrantRecord {
    pub(super) fn is_long(&self) -> bool {
        u64::from(self.length_ms) > LEASE_MS_MAX
    }
}

/// The longest lease up to `lease_ms` that a lock in this mode can have.
fn possible_ms(lease_ms: u64, mode: LockMode) -> u64 {
    match lease_ms {
        _ if mode != LockMode::Exclusive => lease_ms.min(LEASE_MS_MAX),
        NO_EXPIRY => NO_EXPIRY,
        _ => lease_ms.min(LONG_LEASE_MS_MAX),
    }
}

impl Model {
    /// The time until an expiry that has not passed.
    pub(super) fn until(&self, end_ms: u64) -> u64 {
        match end_ms {
            NO_EXPIRY => NO_EXPIRY,
            _ => end_ms - self.now_ms,
        }
    }

    /// Clamps the requested options and the lease to their limits.
    pub(super) fn within_bounds(claim: &Claim) -> (OptionsRecord, u64) {
        let mut terms = OptionsRecord::of(claim);
        if terms.named().is_some() {
            terms.mode = LockMode::Exclusive;
        }
        if let LockMode::Permits { permits, limit } = terms.mode {
            let limit = limit.clamp(1, PERMITS_MAX);
            terms.mode = LockMode::Permits {
                permits: permits.clamp(1, limit),
                limit,
            };
        }
        // A session has no use for a lease, so the default is stored.
        let asked_ms = terms.session.map_or(claim.lease_ms, |_| 10_000);
        let lease_ms = possible_ms(asked_ms.max(1), terms.mode);
        let shortest_ms = terms.session.map_or(lease_ms, |_| 1);
        terms.max_hold_ms = terms
            .max_hold_ms
            .filter(|_| lease_ms != NO_EXPIRY)
            .map(|max_ms| max_ms.max(shortest_ms).min(LONG_LEASE_MS_MAX));
        terms.lock_delay_ms = match terms.mode {
            LockMode::Exclusive if terms.keys.is_none() => {
                terms.lock_delay_ms.min(LOCK_DELAY_MS_MAX)
            }
            _ => 0,
        };
        (terms, lease_ms)
    }

    /// The remaining time of a lease after an extend.
    pub(super) fn changed_ms(
        &self,
        held: &HeldRecord,
        change: LeaseChange,
        may_lease_long: bool,
    ) -> Result<u64, Refusal> {
        let left_ms = self.until(held.grant.expires_ms);
        let is_possible = |ms: u64| possible_ms(ms, held.terms.mode) == ms;
        let is_permitted = |ms: u64| may_lease_long || ms <= LEASE_MS_MAX;
        let too_long = Refusal::ExtendPastLimit { left_ms };
        match change {
            LeaseChange::Add(_) if left_ms == NO_EXPIRY => Ok(NO_EXPIRY),
            LeaseChange::Add(by_ms) => left_ms
                .checked_add(by_ms)
                .filter(|ms| *ms != NO_EXPIRY && is_possible(*ms) && is_permitted(*ms))
                .ok_or(too_long),
            LeaseChange::Set(ms) | LeaseChange::AtLeast(ms) if !is_possible(ms) => Err(too_long),
            LeaseChange::Set(ms) | LeaseChange::AtLeast(ms) if !is_permitted(ms) => {
                Err(Refusal::Forbidden(Missing::LongLease))
            }
            LeaseChange::Set(ms) => Ok(ms.max(1)),
            LeaseChange::AtLeast(ms) => {
                let held_ms = self.now_ms - held.grant.origin.granted_ms;
                let rest_ms = held.terms.max_hold_ms.map(|max_ms| max_ms - held_ms);
                Ok(rest_ms.unwrap_or(ms).min(ms).max(left_ms))
            }
        }
    }

    /// The last ms for which a release with `after` keeps a lock closed, whatever its lease was.
    pub(super) fn closed_until_ms(
        &self,
        held: &HeldRecord,
        after_ms: u64,
        may_lease_long: bool,
    ) -> Result<u64, Refusal> {
        if after_ms > LEASE_MS_MAX {
            if held.terms.mode != LockMode::Exclusive || held.terms.session.is_some() {
                return Err(Refusal::AfterPastLimit);
            }
            if !may_lease_long {
                return Err(Refusal::Forbidden(Missing::LongLease));
            }
        }
        let granted_ms = held.grant.origin.granted_ms;
        let latest_ms = held
            .terms
            .max_hold_ms
            .map_or(u64::MAX, |ms| granted_ms + ms);
        Ok(latest_ms.min(self.now_ms + after_ms.min(LONG_LEASE_MS_MAX)))
    }

    /// Counts a grant or an extend towards the hold-off of a restore, unless it is meant to last.
    pub(super) fn note_grant(&mut self, left_ms: u64, terms: &OptionsRecord) {
        if left_ms <= LEASE_MS_MAX {
            self.note_lease(left_ms + terms.lock_delay_ms);
        }
    }
}
