//! The terms of an acquire request: its keys, mode, lifetime and options.

use serde::{Deserialize, Serialize};

use crate::description::Description;
use crate::ids::SessionId;
use crate::key_set::{KeySet, LockKeys};
use crate::limits::{LEASE_MS_MAX, LOCK_DELAY_MS_MAX, LONG_LEASE_MS_MAX, NO_EXPIRY, PERMITS_MAX};
use crate::names::LockValue;

/// The mode in which a holder has a lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockMode {
    /// The lock has a single holder.
    #[default]
    Exclusive,
    /// The lock can have several shared holders (readers).
    Shared,
    /// The holder takes permits from a semaphore.
    Permits {
        /// Permits that this holder takes: 1 to `limit`.
        permits: u32,
        /// Total permits of the semaphore: 1 to [`crate::limits::PERMITS_MAX`].
        limit: u32,
    },
}

impl LockMode {
    /// Returns the semaphore's total permits; `None` for an exclusive or shared lock.
    pub fn limit(self) -> Option<u32> {
        match self {
            Self::Exclusive | Self::Shared => None,
            Self::Permits { limit, .. } => Some(limit),
        }
    }

    /// Returns `true` if this mode requests more permits than the semaphore's limit, which can
    /// happen after the limit is lowered.
    pub(crate) fn is_above_limit(self) -> bool {
        self.limit().is_some_and(|limit| self.permits() > limit)
    }

    /// Replaces the total permits of a semaphore mode. Other modes are returned unchanged.
    #[must_use]
    pub(crate) fn with_limit(self, limit: u32) -> Self {
        match self {
            Self::Permits { permits, .. } => Self::Permits { permits, limit },
            lock => lock,
        }
    }

    /// Returns the semaphore permits that this holder takes; 0 for an exclusive or shared lock.
    pub fn permits(self) -> u32 {
        match self {
            Self::Exclusive | Self::Shared => 0,
            Self::Permits { permits, .. } => permits,
        }
    }
}

/// The lifetime of a grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// The grant expires unless it is extended.
    Lease {
        /// The lease duration in ms, counted from the grant: 1 to [`LEASE_MS_MAX`]. For a long lock,
        /// up to [`LONG_LEASE_MS_MAX`], or [`NO_EXPIRY`].
        ms: u64,
    },
    /// The grant lasts as long as this session, and cannot be extended.
    Session(SessionId),
}

impl Lifetime {
    /// Returns `Session` if `session` is set, and otherwise a lease of `lease_ms`.
    pub fn new(lease_ms: u64, session: Option<SessionId>) -> Self {
        session.map_or(Self::Lease { ms: lease_ms }, Self::Session)
    }

    /// Returns the lease in ms. For a session, returns a placeholder of 10 s (the API's default),
    /// which is stored but does not affect expiry.
    pub fn lease_ms(self) -> u64 {
        match self {
            Self::Lease { ms } => ms,
            Self::Session(_) => 10_000,
        }
    }

    /// Returns the session, or `None` for a lease.
    pub fn session(self) -> Option<SessionId> {
        match self {
            Self::Lease { .. } => None,
            Self::Session(id) => Some(id),
        }
    }
}

/// The locks that an acquire requests, with their mode, lifetime and options. Values that are out
/// of range are clamped when the command is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The keys. Unless they are a pool, they are granted together or not at all.
    pub keys: LockKeys,
    /// True if exactly one of the keys is granted (`anyOf` in the API). Only for several keys.
    pub is_pool: bool,
    /// True if every API key with [`crate::key_terms::Permission::Hold`] may force-release the
    /// grant. Only for an exclusive lease.
    pub is_hold: bool,
    /// The lock mode. A request for several keys is always exclusive.
    pub mode: LockMode,
    /// The lifetime of the grant: a fixed lease, or as long as a session.
    pub lifetime: Lifetime,
    /// Maximum time for which the lock may be held, including all extensions, in ms. At least the
    /// lease, and at most [`LONG_LEASE_MS_MAX`]. Not for a lease without expiry.
    pub max_hold_ms: Option<u64>,
    /// Time for which nobody gets the lock after the lease expires, in ms: up to
    /// [`LOCK_DELAY_MS_MAX`]. Only for exclusive single-key locks. A release has no delay.
    pub lock_delay_ms: u64,
    /// The owner label and metadata shown to other clients.
    pub description: Description,
}

impl Claim {
    /// Returns a request for an exclusive lock with a lease of `lease_ms` and no other options.
    #[inline]
    pub fn exclusive(keys: impl Into<LockKeys>, lease_ms: u64) -> Self {
        Self {
            keys: keys.into(),
            is_pool: false,
            is_hold: false,
            mode: LockMode::Exclusive,
            lifetime: Lifetime::Lease { ms: lease_ms },
            max_hold_ms: None,
            lock_delay_ms: 0,
            description: Description::default(),
        }
    }

    /// Returns `true` if the request uses several keys, a non-exclusive mode, a session, a maximum
    /// hold time or a lock delay, or is a hold. The owner label and metadata are ignored.
    #[inline]
    pub fn has_options(&self) -> bool {
        self.keys.set().is_some()
            || self.mode != LockMode::Exclusive
            || self.lifetime.session().is_some()
            || self.max_hold_ms.is_some()
            || self.lock_delay_ms > 0
            || self.is_hold
    }

    /// Returns `true` for an exclusive lease on one key, without further options, owner label or
    /// metadata. Such a request has a shorter layout.
    #[inline]
    pub fn is_plain(&self) -> bool {
        !self.has_options() && self.description.is_empty()
    }

    /// Returns the members if the request is for any one key of a pool.
    pub fn pool(&self) -> Option<&KeySet> {
        self.keys.set().filter(|_| self.is_pool)
    }

    /// Returns the number of keys that a grant locks, and that each attempt is charged for.
    pub fn granted_count(&self) -> u32 {
        if self.is_pool { 1 } else { self.keys.count() }
    }

    /// Returns `true` for a hold or a long lock, which need [`crate::key_terms::Permission::Hold`].
    pub fn is_lasting(&self) -> bool {
        self.is_hold || self.lifetime.lease_ms() > LEASE_MS_MAX
    }

    pub(crate) fn clamp(&mut self) {
        self.is_pool = self.pool().is_some();
        if self.keys.set().is_some() {
            self.mode = LockMode::Exclusive;
        } else if let LockMode::Permits { permits, limit } = &mut self.mode {
            *limit = (*limit).clamp(1, PERMITS_MAX);
            *permits = (*permits).clamp(1, *limit);
        }
        let is_exclusive = self.mode == LockMode::Exclusive;
        self.is_hold &= is_exclusive && self.lifetime.session().is_none();
        let shortest_ms = match &mut self.lifetime {
            Lifetime::Lease { ms: NO_EXPIRY } if is_exclusive => {
                self.max_hold_ms = None;
                NO_EXPIRY
            }
            Lifetime::Lease { ms } => {
                let max_ms = if is_exclusive {
                    LONG_LEASE_MS_MAX
                } else {
                    LEASE_MS_MAX
                };
                *ms = (*ms).clamp(1, max_ms);
                *ms
            }
            Lifetime::Session(_) => 1,
        };
        if let Some(ms) = &mut self.max_hold_ms {
            *ms = (*ms).clamp(shortest_ms, LONG_LEASE_MS_MAX);
        }
        let has_delay = is_exclusive && self.granted_count() == 1;
        let delay_ms_max = if has_delay { LOCK_DELAY_MS_MAX } else { 0 };
        self.lock_delay_ms = self.lock_delay_ms.min(delay_ms_max);
    }

    pub(crate) fn options(&self) -> ClaimOptions {
        ClaimOptions {
            mode: self.mode,
            max_hold_ms: self.max_hold_ms,
            lock_delay_ms: self.lock_delay_ms,
            session: self.lifetime.session(),
            keys: self.keys.set().filter(|_| !self.is_pool).cloned(),
            pool: self.pool().cloned(),
            is_hold: self.is_hold,
            value: None,
        }
    }
}

/// The acquire options that a queue entry or a grant stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClaimOptions {
    /// The lock mode. Changes only on a downgrade or when the semaphore's limit is changed.
    pub(crate) mode: LockMode,
    pub(crate) max_hold_ms: Option<u64>,
    pub(crate) lock_delay_ms: u64,
    pub(crate) session: Option<SessionId>,
    /// The keys of a multi-key request.
    pub(crate) keys: Option<KeySet>,
    /// The members of a pool. The waiter is in the queue of each, and the grant locks one.
    pub(crate) pool: Option<KeySet>,
    pub(crate) is_hold: bool,
    /// The value of a grant that a conditional action has made.
    pub(crate) value: Option<LockValue>,
}

pub(crate) static NO_OPTIONS: ClaimOptions = ClaimOptions {
    mode: LockMode::Exclusive,
    max_hold_ms: None,
    lock_delay_ms: 0,
    session: None,
    keys: None,
    pool: None,
    is_hold: false,
    value: None,
};

impl ClaimOptions {
    /// Returns all keys of a multi-key request, or all members of a pool.
    #[inline]
    pub(crate) fn requested_keys(&self) -> Option<&KeySet> {
        self.keys.as_ref().or(self.pool.as_ref())
    }

    /// Returns `true` if `claim` differs from these options at most in its mode and lock delay.
    pub(crate) fn has_scope_of(&self, claim: &Claim) -> bool {
        self.requested_keys() == claim.keys.set()
            && self.pool.is_some() == claim.is_pool
            && self.is_hold == claim.is_hold
            && self.session == claim.lifetime.session()
            && self.max_hold_ms == claim.max_hold_ms
    }
}
