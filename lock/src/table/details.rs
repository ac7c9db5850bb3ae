//! Reads the details for the response to an acquire.

use super::LockTable;
use crate::claim::{Claim, LockMode};
use crate::details::{AcquireDetails, Blocker, GrantTerms};
use crate::names::Resource;
use crate::outcome::{CurrentGrant, Granted, HeldReason, Outcome, Refusal};

impl LockTable {
    /// Returns the details for the response to an acquire of `claim`, whose first lock is
    /// `resource`. Returns `None` if there are none, as for most grants.
    ///
    /// Call this directly after the entry that reported `outcome`. A grant is found by its fencing
    /// token, so an older outcome may get fewer details, but never the details of another grant.
    pub fn acquire_details(
        &self,
        resource: &Resource,
        claim: &Claim,
        outcome: &Outcome,
    ) -> Option<Box<AcquireDetails>> {
        let mut details = AcquireDetails::default();
        let mut locks = resource.each(claim.options.keys.set());
        match outcome {
            Outcome::Granted(granted) if shows_terms(claim, granted) => {
                let member = granted.member.as_ref().map(|key| resource.with_key(key));
                let lock = member.as_ref().unwrap_or(resource);
                details.terms = self.grant_terms(lock, granted.fencing_token);
            }
            Outcome::Refused(Refusal::LockHeld {
                current: Some(current),
                ..
            }) => {
                details.blocker = locks.find_map(|lock| self.blocking_holder(&lock, *current));
            }
            // The other reasons explain the refusal better than a reservation does.
            Outcome::Refused(Refusal::LockHeld {
                reason: HeldReason::NoWait | HeldReason::WindowPassed,
                ..
            }) => {
                details.blocker = locks.find_map(|lock| {
                    let waiter = self.reservation(&lock)?;
                    let key = lock.key.clone();
                    Some(Blocker::Reservation { key, waiter })
                });
            }
            Outcome::Refused(_) => {}
            _ => return None,
        }
        if matches!(outcome, Outcome::Refused(Refusal::LockHeld { .. })) {
            let locks = resource.each(claim.options.keys.set());
            let freezes = locks.filter_map(|lock| self.freeze_of(&lock));
            details.freeze = freezes.max_by_key(|freeze| freeze.expires_in_ms);
        }
        if claim.options.mode.limit().is_some() {
            details.pinned_limit = self.state.pinned_limit(resource);
        }
        Some(Box::new(details))
    }

    fn grant_terms(&self, resource: &Resource, fencing_token: u64) -> Option<GrantTerms> {
        let grants = &self.state.locks.get(resource)?.grants;
        let grant = grants.with_token(fencing_token)?;
        let lead = resource.lead(grants.keys());
        let description = self.state.descriptions.get(&lead, &grant.holder);
        Some(GrantTerms {
            owner: description.and_then(|description| description.owner.clone()),
            fifo: grant.fifo,
            fence_from: grants.fence_from()?,
        })
    }

    /// Describes the grant `current`, if it holds `resource` or blocks it with its lock delay.
    fn blocking_holder(&self, resource: &Resource, current: CurrentGrant) -> Option<Blocker> {
        let grants = &self.state.locks.get(resource)?.grants;
        let delay = grants
            .delay()
            .filter(|(_, token)| *token == current.fencing_token);
        let description = if delay.is_some() {
            None
        } else {
            let holder = &grants.with_token(current.fencing_token)?.holder;
            let lead = resource.lead(grants.keys());
            self.state.descriptions.get(&lead, holder).cloned()
        };
        Some(Blocker::Holder {
            key: resource.key.clone(),
            description,
            delay_ms: delay.map(|_| current.expires_in_ms),
        })
    }
}

/// Returns `true` if the response shows a term that only the table has: the fencing token of a
/// group of readers, a semaphore's limit, the owner label, or the order of a wait.
fn shows_terms(claim: &Claim, granted: &Granted) -> bool {
    claim.options.mode != LockMode::Exclusive
        || claim.description.owner.is_some()
        || granted.waited_ms > 0
}
