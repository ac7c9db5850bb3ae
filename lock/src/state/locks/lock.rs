//! The state of one lock.

use super::grant::Grant;
use super::grants::Grants;
use super::queue::Queue;
use super::waiter::Waiter;
use crate::claim::LockMode;
use crate::collections::{CowMap, ResourceMap};
use crate::ids::SessionId;
use crate::outcome::Refusal;
use crate::session::Session;

/// The holders and the wait queue of one lock. The table deletes a lock that has neither.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lock {
    pub(crate) grants: Grants,
    pub(crate) queue: Queue,
}

/// A lock in the table. Shared, so that copying a leaf during a snapshot does not copy its locks.
/// Unlike `std::sync::Arc`, this type has no weak count, so a lease fits an allocation of 128 bytes.
pub(crate) type SharedLock = triomphe::Arc<Lock>;

/// All locks that are held or waited for.
pub(crate) type LockMap = ResourceMap<SharedLock>;

const _: () = assert!(size_of::<usize>() + size_of::<Lock>() <= 128);

impl Lock {
    pub(super) fn is_empty(&self) -> bool {
        self.grants.is_empty() && self.queue.is_empty()
    }

    /// Returns `true` if the lock has no grant, no lock delay, and no connected waiter ahead of
    /// `ticket`.
    pub(crate) fn is_free_for(&self, ticket: u64) -> bool {
        let first = self.queue.first_attached();
        self.grants.is_empty() && first.is_none_or(|first| first >= ticket)
    }

    /// Returns `true` if this lock has room for a waiter, and no connected waiter has to be granted
    /// before it. Ignores the other keys of a multi-key waiter.
    pub(super) fn is_turn_of(&self, waiter: &Waiter) -> bool {
        let ticket = waiter.ticket;
        let first = self.queue.first_attached();
        let is_first = first.is_none_or(|first| first >= ticket);
        let may_overtake = || {
            !waiter.fifo && self.grants.is_in_phase(ticket) && self.queue.lets_reader_pass(ticket)
        };
        self.grants.has_room_for(waiter.mode()) && (is_first || may_overtake())
    }

    /// Returns the lock as restored from a backup, with no waiters; `None` if it is no longer held.
    pub(crate) fn restored(
        self,
        now_ms: u64,
        sessions: &CowMap<SessionId, Session>,
    ) -> Option<Self> {
        crate::mutant!(RestoreDropsLocks: return None);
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
    /// Disconnected and suspended waiters are skipped, but keep their queue positions.
    pub(crate) fn grantable(&self) -> Option<u64> {
        self.grantable_of(self.queue.first_attached()?)
    }

    /// Returns the ticket of the waiter that can be granted now. `first` is the ticket of the first
    /// connected waiter. While the lock is shared, a shared request may overtake that waiter if it
    /// was already queued when the lock was granted.
    #[inline]
    pub(super) fn grantable_of(&self, first: u64) -> Option<u64> {
        if self.queue.is_parked() {
            None
        } else if self.grants.is_empty() {
            Some(first)
        } else if self.grants.may_be_shared() {
            self.grantable_with_holders(first)
        } else {
            None
        }
    }

    fn grantable_with_holders(&self, first: u64) -> Option<u64> {
        let mode = self.queue.at(first)?.mode();
        if self.grants.has_room_for(mode) {
            return Some(first);
        }
        let shared = self.queue.first_shared()?;
        self.grants.is_in_phase(shared).then_some(shared)
    }

    /// Returns `true` if the shared waiter with this ticket may overtake the earlier waiters, as
    /// soon as the lock has room for another holder.
    pub(crate) fn lets_reader_overtake(&self, ticket: u64) -> bool {
        let holders = self.grants.holders();
        holders.is_some_and(|held| held.mode() == LockMode::Shared && ticket < held.phase_below)
            && self.queue.first_shared().is_some()
            && self.queue.attached_before(ticket, true).is_none()
    }

    /// Returns the session and fencing token of the lock's oldest holder. Returns `None` if that
    /// holder has no session, or if no connected client is waiting for the lock.
    #[inline]
    pub(crate) fn contended_session(&self) -> Option<(SessionId, u64)> {
        let held = self.grants.oldest_session()?;
        self.queue.first_attached().map(|_| held)
    }

    /// Returns the mode of the oldest holder, or else of the first waiter.
    pub(crate) fn mode(&self) -> Option<LockMode> {
        let first = || self.queue.iter().next().map(Waiter::mode);
        self.grants.mode().or_else(first)
    }

    /// Checks that a request uses the key in the same way as its current holders and waiters:
    /// either as a lock, or as a semaphore with the same limit.
    pub(crate) fn check_kind(&self, mode: LockMode) -> Result<(), Refusal> {
        crate::mutant!(LimitNotChecked: if mode.limit().is_some() { return Ok(()) });
        match (self.mode().map(LockMode::limit), mode.limit()) {
            (None, _) => Ok(()),
            (Some(current), requested) if current == requested => Ok(()),
            (Some(Some(limit)), Some(_)) => Err(Refusal::LimitMismatch { limit, attempts: 0 }),
            _ => Err(Refusal::KindMismatch),
        }
    }

    /// Returns the cluster time past which a lease cannot be extended, if the grant has a `maxHold`.
    pub(crate) fn latest_end_ms(&self, grant: &Grant) -> Option<u64> {
        crate::mutant!(MaxHoldIgnored: return None);
        self.grants.holding(grant.fencing_token)?.max_hold_end_ms()
    }

    /// Seeded bug: returns `true` if this lock is a member of the waiter's pool, but not the first.
    #[cfg(evermind_mutants)]
    pub(crate) fn is_later_member(&self, resource: &crate::names::Resource, ticket: u64) -> bool {
        let pool = self.queue.at(ticket).and_then(Waiter::pool);
        pool.is_some_and(|pool| !pool.is_led_by(resource))
    }
}
