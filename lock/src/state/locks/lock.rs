//! The state of one lock.

use super::grant::Grant;
use super::grants::Grants;
use super::queue::Queue;
use super::waiter::Waiter;
use crate::claim::{ClaimOptions, LockMode};
use crate::collections::CowMap;
use crate::ids::SessionId;
use crate::names::Resource;
use crate::outcome::Refusal;
use crate::request::RequestId;
use crate::session::Session;

/// The holders and the wait queue of one lock. The table deletes a lock that has neither.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lock {
    pub(crate) grants: Grants,
    pub(crate) queue: Queue,
}

impl Lock {
    pub(super) fn is_empty(&self) -> bool {
        self.grants.is_empty() && self.queue.is_empty()
    }

    /// Returns the lock as restored from a backup, with no waiters; `None` if it is no longer held.
    pub(crate) fn restored(
        self,
        now_ms: u64,
        sessions: &CowMap<SessionId, Session>,
    ) -> Option<Self> {
        let lock = Self {
            grants: self.grants.restored(now_ms, |id| {
                let session = sessions.get(&id);
                session.is_some_and(|session| session.over_ms() > now_ms)
            }),
            queue: Queue::default(),
        };
        (!lock.is_empty()).then_some(lock)
    }

    /// Returns the queue sequence number (ticket) of the waiter that can be granted now, if any.
    /// Disconnected waiters are skipped, but keep their queue positions.
    pub(crate) fn grantable(&self) -> Option<u64> {
        self.grantable_of(self.queue.first_attached()?)
    }

    /// Returns the ticket of the waiter that can be granted now, given the `first` connected
    /// waiter. Shared requests that were queued when a shared lock was granted may overtake
    /// `first`.
    #[inline]
    pub(super) fn grantable_of(&self, first: u64) -> Option<u64> {
        if self.grants.is_empty() {
            Some(first)
        } else if self.grants.may_be_shared() {
            self.grantable_with_holders(first)
        } else {
            None
        }
    }

    fn grantable_with_holders(&self, first: u64) -> Option<u64> {
        let mode = self.queue.at(first)?.mode();
        if self.grants.admits(mode) {
            return Some(first);
        }
        let shared = self.queue.first_shared()?;
        self.grants.is_in_phase(shared).then_some(shared)
    }

    /// Returns the session and fencing token of the oldest holder, if the lock is contended. A
    /// multi-key holder always counts as contended on its first key.
    #[inline]
    pub(super) fn contended_session(&self, resource: &Resource) -> Option<(SessionId, u64)> {
        let held = self.grants.oldest_session()?;
        let is_contended = match self.grants.keys() {
            None => self.queue.first_attached().is_some(),
            Some(keys) => keys.is_led_by(resource),
        };
        is_contended.then_some(held)
    }

    /// Returns the mode of the oldest holder, or else of the first waiter.
    pub(crate) fn mode(&self) -> Option<LockMode> {
        let first = || self.queue.iter().next().map(Waiter::mode);
        self.grants.mode().or_else(first)
    }

    /// Checks that a request matches the key's current use: a lock, or a semaphore of equal limit.
    pub(crate) fn check_kind(&self, mode: LockMode) -> Result<(), Refusal> {
        crate::mutant!(LimitNotChecked: if mode.limit().is_some() { return Ok(()) });
        match (self.mode().map(LockMode::limit), mode.limit()) {
            (None, _) => Ok(()),
            (Some(current), wanted) if current == wanted => Ok(()),
            (Some(Some(limit)), Some(_)) => Err(Refusal::LimitMismatch { limit, attempts: 0 }),
            _ => Err(Refusal::KindMismatch),
        }
    }

    /// Returns the cluster time beyond which a lease cannot be extended, if it has such a limit.
    pub(crate) fn latest_end_ms(&self, grant: &Grant) -> Option<u64> {
        let held = self.grants.holding(grant.fencing_token)?;
        held.latest_end_ms(self.queue.first_attached().is_some())
    }

    /// Returns `true` if the lock stores an idempotency key digest, which needs cluster version 2.
    pub(crate) fn lists_digest(&self) -> bool {
        let grants = self.grants.iter();
        let sole = grants.filter_map(|grant| grant.release_on_disconnect.as_ref());
        let granted = sole.flat_map(|sole| sole.names.iter());
        let waiting = self.queue.iter().flat_map(|waiter| &waiter.names);
        let mut names = granted.chain(waiting);
        names.any(|name| matches!(name, RequestId::Digest(_)))
    }

    /// Returns the stored acquire options of all holders and waiters.
    pub(crate) fn options_mut(&mut self) -> impl Iterator<Item = &mut ClaimOptions> {
        self.grants.options_mut().chain(self.queue.options_mut())
    }
}
