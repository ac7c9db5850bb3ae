//! Removes the expired grants and waits that a command's outcome depends on.
//!
//! If an acquire finds an expired lease that the [backlog](super::backlog) has not reached yet, it
//! must not be refused because of that lease. So a command first cleans up its own locks, within a
//! separate cleanup budget. This file also cancels the waits of API keys that have expired.

use super::Transition;
use crate::claim::Claim;
use crate::ids::{KeyId, OpId};
use crate::limits::EXPIRED_KEYS_PER_UNIT;
use crate::lock_event::{Forced, LockChange, SessionEnd};
use crate::names::{Holder, Key, Resource};
use crate::outcome::{Limit, Refusal, RevokeReason};
use crate::session::Session;
use crate::state::State;
use crate::state::accounts::revocations::Revocation;

/// From this number of expired API keys on, one pass over all keys that have waiting requests
/// replaces a lookup for each. Both give the same result.
const MERGED_KEYS_MIN: usize = 1_024;

impl State {
    /// Resolves a lock key within the API key's tenant; `None` if the API key is unknown.
    pub(crate) fn resource(&self, caller: KeyId, key: &Key) -> Option<Resource> {
        Some(Resource {
            tenant: self.accounts.tenant_of(caller)?.clone(),
            key: key.clone(),
        })
    }
}

impl Transition<'_> {
    /// Refuses the command if cleanup has not yet removed all expired grants and waits that could
    /// affect the command's outcome.
    pub(crate) fn check_cleanup(&self) -> Result<(), Refusal> {
        if self.is_cleanup_pending {
            return Err(Refusal::LimitReached(Limit::Cleanup));
        }
        Ok(())
    }

    /// Refuses an acquire that is compatible with a lock's current holders, if the first waiter in
    /// the lock's queue has expired but is not yet removed.
    pub(crate) fn check_queues(&self, lead: &Resource, claim: &Claim) -> Result<(), Refusal> {
        let is_blocked = |resource: &Resource| {
            let lock = self.state.locks.get(resource);
            let lock = lock.filter(|lock| lock.grants.has_room_for(claim.options.mode));
            let first = lock.and_then(|lock| lock.queue.first_attached());
            first.is_some_and(|ticket| self.is_overdue(resource, ticket))
        };
        if lead.each(claim.options.keys.set()).any(|r| is_blocked(&r)) {
            return Err(Refusal::LimitReached(Limit::Cleanup));
        }
        Ok(())
    }

    /// Processes the overdue expiries of a lock and of `holder`'s queue entry, so that a command
    /// sees their current state. If the lock becomes free, grants it to the next waiter.
    pub(crate) fn expire_due(&mut self, caller: KeyId, key: &Key, holder: &Holder) {
        if !self.state.has_backlog() {
            return;
        }
        if let Some(resource) = self.state.resource(caller, key) {
            self.expire_due_holder(&resource, holder);
        }
    }

    pub(crate) fn expire_due_holder(&mut self, resource: &Resource, holder: &Holder) {
        // A shared lock may have more expired grants than the cleanup budget allows. The holder's
        // own grant matters most to the command, so it comes first.
        let member = self.state.granted_member(resource, holder);
        let held = member.as_ref().unwrap_or(resource);
        if let Some(lock) = self.state.locks.get(held)
            && let Some(own) = lock.grants.of(holder)
            && self.state.end_ms(lock, own) < self.now_ms()
        {
            self.clean_grant(held, own.fencing_token);
        }
        self.expire_due_lock(resource, |t| t.expire_due_wait_of(resource, holder));
    }

    /// Applies overdue expiries to the queue entry of one request, and to the grants of its lock.
    pub(crate) fn expire_due_request(&mut self, resource: &Resource, operation: OpId) {
        if !self.state.has_backlog() {
            return;
        }
        self.expire_due_lock(resource, |t| {
            let attachments = &t.state.attachments;
            let wait = attachments.get(operation);
            let wait = wait.or_else(|| attachments.detached(operation));
            if let Some((resource, ticket)) = wait.cloned() {
                t.expire_due_wait(&resource, ticket);
            }
        });
    }

    /// Removes a lock's expired grants, and calls `expire_wait` to expire one of the lock's waits.
    fn expire_due_lock(&mut self, resource: &Resource, expire_wait: impl FnOnce(&mut Self)) {
        // If both the lease and the wait have expired, the lock may have become free in time for
        // the waiter. So the grants come first. The removal of the wait can in turn unblock the
        // next waiter.
        self.expire_due_grants(resource);
        expire_wait(self);
        self.expire_due_grants(resource);
    }

    /// Applies overdue expiries to a holder's queue entry, if it has one.
    pub(crate) fn expire_due_wait_of(&mut self, resource: &Resource, holder: &Holder) {
        let lock = self.state.locks.get(resource);
        let Some(waiter) = lock.and_then(|lock| lock.queue.of(holder)) else {
            return;
        };
        let ticket = waiter.ticket;
        let key_count = waiter.key_count();
        // A multi-key request can find a different multi-key wait of its uuid on each of its keys.
        // Cleaning up all of those could take long, so such waits are charged to the cleanup
        // budget.
        if key_count == 1 || self.is_overdue(resource, ticket) && self.try_spend_cleanup(key_count)
        {
            self.expire_due_wait(resource, ticket);
        }
    }

    /// Removes a lock's expired freezes and leases. Also removes grants whose sessions have ended, oldest
    /// first, stopping at the first live grant. Then grants the lock if it is free.
    pub(crate) fn expire_due_grants(&mut self, resource: &Resource) {
        self.expire_due_freezes(resource);
        while let Some(token) = self.first_expired_grant(resource)
            && self.clean_grant(resource, token)
        {}
        self.grant_next(resource, None);
    }

    /// Removes a lock's grants whose sessions have ended. This scans every holder, so call it only
    /// from a command that targets a single shared lock or semaphore.
    pub(crate) fn expire_due_shared_grants(&mut self, resource: &Resource) {
        let state = &*self.state;
        let lock = state.locks.get(resource);
        let Some(lock) = lock.filter(|_| state.has_ended_session(Some(&resource.tenant))) else {
            return;
        };
        let over = lock
            .grants
            .iter()
            .filter(|grant| state.end_ms(lock, grant) < state.now_ms);
        let tokens: Vec<_> = over.map(|grant| grant.fencing_token).collect();
        for token in tokens {
            if !self.clean_grant(resource, token) {
                break;
            }
        }
    }

    /// Returns the fencing token of a grant to remove: the first expired lease, or else the oldest
    /// grant if its session has ended.
    fn first_expired_grant(&self, resource: &Resource) -> Option<u64> {
        let lock = self.state.locks.get(resource)?;
        let now_ms = self.now_ms();
        match lock.grants.first_end() {
            Some((ends_ms, token)) if ends_ms < now_ms => Some(token),
            _ => {
                let oldest = lock.grants.iter().next()?;
                (self.state.end_ms(lock, oldest) < now_ms).then_some(oldest.fencing_token)
            }
        }
    }

    /// Removes an expired grant if the cleanup budget allows it. Returns `true` if it did.
    fn clean_grant(&mut self, resource: &Resource, fencing_token: u64) -> bool {
        let keys = self.state.locks.keys_of_grant(resource, fencing_token);
        let has_budget = self.try_spend_cleanup(keys.map_or(1, |keys| keys.count()));
        if has_budget {
            self.remove_expired_grant(resource, fencing_token);
        }
        has_budget
    }

    /// Removes a grant whose lease has expired or whose session has expired or been closed. If both
    /// apply, the lock event reports the earlier cause.
    pub(super) fn remove_expired_grant(&mut self, resource: &Resource, fencing_token: u64) {
        let lock = self.state.locks.get(resource);
        let grant = lock.and_then(|lock| lock.grants.with_token(fencing_token));
        let session = lock.zip(grant).and_then(|(lock, grant)| {
            let id = lock.grants.options_of(fencing_token).session?;
            let session = self.state.sessions.records().get(&id)?;
            (session.over_ms() <= grant.expires_at_ms).then_some(session)
        });
        let is_released = grant.is_some_and(|grant| grant.holder.is_released());
        let is_closed = session.is_some_and(|session| session.closed_ms.is_some());
        let stage = lock
            .zip(grant)
            .and_then(|(lock, grant)| lock.grants.stage_of(&grant.holder));
        let pending = stage.and_then(|stage| stage.pending.as_ref());
        // The stage has lapsed under the release, so a success was claimed too early.
        let outcome = pending.and_then(|pending| {
            let failure = pending.outcome.clone().filter(|sent| !sent.is_success);
            failure.or_else(|| stage?.lapse(self.now_ms()))
        });
        let change = match session.map(Session::end) {
            _ if is_released || pending.is_some() => LockChange::Released,
            Some(SessionEnd::Closed) => LockChange::Released,
            Some(SessionEnd::ForceClosed) => LockChange::ForceReleased,
            Some(SessionEnd::Expired) | None => LockChange::Expired,
        };
        let has_run_out = !is_released && !is_closed;
        // A lock that was released before the end of its session keeps the outcome of that release.
        let of_session = session.filter(|_| !is_released);
        let additions = of_session.map_or_default(|session| session.additions.clone());
        if let Some(session) = session.filter(|_| has_run_out) {
            // A lock delay counts from the end of the session.
            let end_ms = session.ends_ms;
            self.state.locks.end_by(resource, fencing_token, end_ms);
        }
        let (change, first_event) = (change(fencing_token), self.state.lock_events.len());
        self.remove_grant(resource, fencing_token, change, has_run_out);
        if let Some(outcome) = outcome.or(additions.outcome) {
            self.state.note_outcome(first_event, change, Some(&outcome));
        }
        if let Some(by) = additions.forced_by {
            let forced = Forced { by, reason: None };
            self.state.note_forced(first_event, fencing_token, &forced);
        }
    }

    /// Cancels the waiting requests of expired API keys, and of all API keys of expired licences.
    /// Charges this to the work budget.
    #[inline]
    pub(crate) fn revoke_expired(&mut self) {
        if self.state.accounts.has_expired(self.state.wall_ms) {
            let units = self.revoke_expired_keys() / EXPIRED_KEYS_PER_UNIT;
            self.spend_units(u32::try_from(units).unwrap_or(u32::MAX));
        }
    }

    /// Cancels the waiting requests of all expired API keys, and returns the number of those keys.
    /// A key that expires together with its licence counts twice, and the licence is the reason.
    ///
    /// The work budget does not stop this step, so it must be cheap even if every API key expires.
    #[cold]
    pub(crate) fn revoke_expired_keys(&mut self) -> usize {
        let accounts = &mut self.state.accounts;
        let wall_ms = self.state.wall_ms;
        let of_licences = accounts.take_expired_licences(wall_ms);
        let keys = accounts.take_expired_keys(wall_ms);
        let count = of_licences.len() + keys.len();
        if count < MERGED_KEYS_MIN {
            for key in of_licences {
                self.revoke(key, RevokeReason::LicenceInactive);
            }
            for key in keys {
                self.revoke(key, RevokeReason::KeyExpired);
            }
            return count;
        }
        let at_ms = self.now_ms();
        let mut of_licences = &of_licences[..];
        let mut keys = &keys[..];
        let mut revoked = Vec::with_capacity(of_licences.len().max(keys.len()));
        self.state.attachments.for_each_key(|key| {
            let reason = if skip_to(&mut of_licences, key) {
                RevokeReason::LicenceInactive
            } else if skip_to(&mut keys, key) {
                RevokeReason::KeyExpired
            } else {
                return;
            };
            revoked.push((key, Revocation { at_ms, reason }));
        });
        self.state.revocations.add_sorted(&revoked);
        count
    }

    /// Cancels an API key's waiting requests. Their removal from the queues happens later.
    pub(crate) fn revoke(&mut self, key: KeyId, reason: RevokeReason) {
        if self.state.attachments.first_of_key(key).is_some() {
            let at_ms = self.now_ms();
            let revocation = Revocation { at_ms, reason };
            self.state.revocations.add(key, revocation);
        }
    }

    /// Removes the waits of an invalidated API key, as far as the cleanup budget allows.
    pub(crate) fn clean_waits_of_key(&mut self, key: KeyId) {
        while self.state.revocations.get(key).is_some() {
            let wait = self.state.attachments.first_of_key(key);
            let locks = &self.state.locks;
            let key_count = wait.map_or(0, |(lock, ticket)| locks.key_count_of_wait(lock, *ticket));
            if !self.try_spend_cleanup(key_count) {
                return;
            }
            self.end_wait_of_key(key);
        }
    }

    /// Removes one waiting request of an invalid API key. If the key has none left, deletes the
    /// record that marks the key's waits for removal.
    pub(super) fn end_wait_of_key(&mut self, key: KeyId) {
        let wait = self.state.attachments.first_of_key(key).cloned();
        if let Some((resource, ticket)) = wait {
            self.expire_due_wait(&resource, ticket);
        } else {
            self.state.revocations.remove(key);
        }
    }
}

/// Drops the keys below `key` from a sorted list. Returns `true` if `key` is then the first.
fn skip_to(keys: &mut &[KeyId], key: KeyId) -> bool {
    while let [first, rest @ ..] = *keys {
        if *first >= key {
            return *first == key;
        }
        *keys = rest;
    }
    false
}
