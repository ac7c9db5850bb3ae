//! Removes expired leases and waits: before a command depends on them, otherwise in batches.

use super::Transition;
use crate::ids::{KeyId, OpId};
use crate::lock_event::LockChange;
use crate::names::{Holder, Key, Resource};
use crate::outcome::RevokeReason;
use crate::state::State;
use crate::state::accounts::revocations::Revocation;
use crate::state::locks::Due;
use crate::state::sessions::SessionClaim;

impl State {
    /// Resolves a lock key within the API key's identity; `None` if the API key is unknown.
    pub(crate) fn resource(&self, caller: KeyId, key: &Key) -> Option<Resource> {
        Some(Resource {
            identity: self.accounts.identity_of(caller)?.clone(),
            key: key.clone(),
        })
    }
}

impl Transition<'_> {
    /// Removes a lock's expired grants and the holder's expired queue entry, so that a command sees
    /// current state. If the lock becomes free, grants it to the next waiter.
    pub(crate) fn expire_due(&mut self, caller: KeyId, key: &Key, holder: &Holder) {
        if !self.state.is_behind() {
            return;
        }
        if let Some(resource) = self.state.resource(caller, key) {
            self.expire_due_holder(&resource, holder);
        }
    }

    pub(crate) fn expire_due_holder(&mut self, resource: &Resource, holder: &Holder) {
        let lock = self.state.locks.get(resource);
        let ticket = lock.and_then(|lock| Some(lock.queue.of(holder)?.ticket));
        if let Some(ticket) = ticket {
            self.expire_due_wait(resource, ticket);
        }
        // Its own lease first: a shared lock may have more expired ones than this entry can remove.
        let now_ms = self.now_ms();
        let lock = self.state.locks.get(resource);
        if let Some(lock) = lock
            && let Some(own) = lock.grants.of(holder)
            && self.state.end_ms(lock, own) < now_ms
        {
            let token = own.fencing_token;
            self.end_over(resource, token);
        }
        self.expire_due_grants(resource);
    }

    /// Removes a request's queue entry if it has expired, and the expired grants of its lock.
    pub(crate) fn expire_due_request(&mut self, resource: &Resource, operation: OpId) {
        if !self.state.is_behind() {
            return;
        }
        let attachments = &self.state.attachments;
        let wait = attachments.get(operation);
        let wait = wait.or_else(|| attachments.detached(operation));
        if let Some((resource, ticket)) = wait.cloned() {
            self.expire_due_wait(&resource, ticket);
        }
        self.expire_due_grants(resource);
    }

    /// Removes a lock's expired grants, and passes a free lock to the next waiter. The removal
    /// ignores the log entry's work budget, so that an expired grant never causes a refusal.
    pub(crate) fn expire_due_grants(&mut self, resource: &Resource) {
        while let Some(token) = self.first_over(resource) {
            self.end_over(resource, token);
        }
        self.grant_next(resource, None);
    }

    /// Returns the fencing token of a grant whose lease or session has expired.
    fn first_over(&self, resource: &Resource) -> Option<u64> {
        let grants = &self.state.locks.get(resource)?.grants;
        let now_ms = self.now_ms();
        match grants.first_end() {
            Some((ends_ms, token)) if ends_ms < now_ms => Some(token),
            _ if self.state.has_over_session() => {
                let sessions = &self.state.sessions;
                sessions.over_grant(resource, grants, now_ms)
            }
            _ => None,
        }
    }

    /// Removes a grant whose lease or session has ended. A closed session counts as a release.
    fn end_over(&mut self, resource: &Resource, fencing_token: u64) {
        // The common case: no sessions.
        if self.state.sessions.is_empty() {
            return self.end_grant(resource, fencing_token, LockChange::Expired);
        }
        let lock = self.state.locks.get(resource);
        let session = lock.and_then(|lock| {
            let grant = lock.grants.with_token(fencing_token)?;
            let id = lock.grants.options_of(fencing_token).session?;
            let session = self.state.sessions.records().get(&id)?;
            (session.over_ms() <= grant.expires_at_ms).then_some(session)
        });
        let ended = match session {
            Some(session) if session.closed_ms.is_some() => LockChange::Released,
            Some(session) => {
                // Any lock delay starts at the session's expiry.
                let end_ms = session.ends_ms;
                let locks = &mut self.state.locks;
                locks.end_by(resource, fencing_token, end_ms);
                LockChange::Expired
            }
            None => LockChange::Expired,
        };
        self.end_grant(resource, fencing_token, ended);
    }

    /// Removes expired leases, waiters and records until the log entry's work budget is used up.
    pub(crate) fn expire_all_due(&mut self) {
        // Otherwise each command of a batch would grant that many from the backlog.
        self.free_readers = 0;
        while self.budget > 0 {
            let now_ms = self.now_ms();
            let state = &*self.state;
            // Waiting clients first: the first five grant the lock to one, or end its wait. The
            // others change no outcome, and can be removed later.
            if let Some(resource) = state.locks.first_grantable() {
                let resource = resource.clone();
                self.grant_next(&resource, None);
            } else if let Some((resource, token)) = state.contended_of_session() {
                let resource = resource.clone();
                self.end_over(&resource, token);
            } else if let Some(due) = state.locks.due_contended(now_ms) {
                self.end(due);
            } else if let Some((resource, ticket)) = state.attachments.first_stale().cloned() {
                self.expire_due_wait(&resource, ticket);
            } else if let Some(key) = state.revocations.first() {
                self.end_wait_of_key(key);
            } else if state.has_over_session() {
                self.end_one_of_session();
            } else if let Some(due) = state.locks.due_uncontended(now_ms) {
                self.end(due);
            } else if let Some(work) = self.state.requests.remove_expired(now_ms) {
                let work = u32::try_from(work).unwrap_or(u32::MAX);
                self.budget = self.budget.saturating_sub(work);
            } else if self.state.forced_releases.remove_expired(now_ms) || self.end_pinned_limit() {
                self.spend();
            } else {
                return;
            }
        }
    }

    /// Removes one grant or wait of an expired or closed session.
    fn end_one_of_session(&mut self) {
        let now_ms = self.now_ms();
        let (id, claim) = self
            .state
            .sessions
            .next_over(now_ms)
            .expect("the caller found an expired or closed session");
        match claim {
            Some(SessionClaim::Grant(resource, token)) => self.end_over(&resource, token),
            Some(SessionClaim::Wait(resource, ticket)) => self.expire_due_wait(&resource, ticket),
            None => {
                self.state.remove_session(id);
                self.spend();
            }
        }
    }

    fn end(&mut self, due: Due) {
        match due {
            Due::Lease(resource, token) => self.end_over(&resource, token),
            Due::Wait(resource, ticket) => self.expire_due_wait(&resource, ticket),
        }
    }

    /// Cancels the waiting requests of expired API keys, and of all API keys of expired licences.
    pub(crate) fn revoke_expired(&mut self) {
        let wall_ms = self.state.wall_ms;
        while let Some(keys) = self.state.accounts.next_expired(wall_ms) {
            for key in keys {
                self.revoke(key, RevokeReason::LicenceInactive);
            }
        }
        while let Some(key) = self.state.accounts.next_expired_key(wall_ms) {
            self.revoke(key, RevokeReason::KeyExpired);
        }
    }

    /// Marks all waiting requests of an API key as cancelled. They are removed from queues later.
    pub(crate) fn revoke(&mut self, key: KeyId, reason: RevokeReason) {
        if self.state.attachments.first_of_key(key).is_some() {
            let at_ms = self.now_ms();
            let revocation = Revocation { at_ms, reason };
            self.state.revocations.add(key, revocation);
        }
    }

    /// Removes all waiting requests of an invalidated API key, ignoring the entry's work budget.
    pub(crate) fn end_all_waits_of_key(&mut self, key: KeyId) {
        while self.state.revocations.get(key).is_some() {
            self.end_wait_of_key(key);
        }
    }

    /// Removes one waiting request of an invalidated API key, or forgets the key if it has none.
    fn end_wait_of_key(&mut self, key: KeyId) {
        let wait = self.state.attachments.first_of_key(key).cloned();
        if let Some((resource, ticket)) = wait {
            self.expire_due_wait(&resource, ticket);
        } else {
            self.state.revocations.remove(key);
        }
    }
}
