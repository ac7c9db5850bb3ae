//! The grants and waits of one session, in the order in which they are removed when it ends.

use std::collections::{BTreeMap, BTreeSet};

use crate::claim::LockMode;
use crate::collections::CowMap;
use crate::ids::SessionId;
use crate::names::Resource;
use crate::state::locks::Due;
use crate::state::locks::lock::SharedLock;

/// A session's grant or wait. A multi-key grant or wait is identified by its first lock.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SessionClaim {
    /// The wait with this ticket.
    Wait(Resource, u64),
    /// The semaphore grant with this fencing token.
    Permits(Resource, u64),
    /// The exclusive or shared grant with this fencing token.
    Lock(Resource, u64),
}

impl SessionClaim {
    pub(crate) fn grant(resource: &Resource, fencing_token: u64, mode: LockMode) -> Self {
        match mode {
            LockMode::Permits { .. } => Self::Permits(resource.clone(), fencing_token),
            LockMode::Exclusive | LockMode::Shared => Self::Lock(resource.clone(), fencing_token),
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Claims {
    pub(super) all: BTreeSet<SessionClaim>,
    /// The session's grants that block a connected waiter, as fencing token and lock. Only a lock's
    /// oldest grant is listed. A multi-key grant is listed once for each key that has such a
    /// waiter.
    pub(super) contended: BTreeSet<(u64, Resource)>,
}

impl Claims {
    /// Collects the grants and waits of each session from `locks`. Omits sessions that have none.
    pub(super) fn of(locks: &CowMap<Resource, SharedLock>) -> BTreeMap<SessionId, Self> {
        let mut claims: BTreeMap<SessionId, Self> = BTreeMap::new();
        for (resource, lock) in locks.iter() {
            let leads = (lock.grants.keys()).is_none_or(|keys| keys.is_led_by(resource));
            let held = lock.grants.iter().filter(|_| leads).filter_map(|grant| {
                let options = lock.grants.options_of(grant.fencing_token);
                let session = options.session?;
                let claim = SessionClaim::grant(resource, grant.fencing_token, options.mode);
                Some((session, claim))
            });
            let waiting = lock.queue.iter().filter(|waiter| waiter.leads(resource));
            let waiting = waiting.filter_map(|waiter| {
                let session = waiter.session()?;
                Some((session, SessionClaim::Wait(resource.clone(), waiter.ticket)))
            });
            for (session, claim) in held.chain(waiting) {
                claims.entry(session).or_default().all.insert(claim);
            }
            if let Some((session, token)) = lock.contended_session() {
                let contended = &mut claims.entry(session).or_default().contended;
                contended.insert((token, resource.clone()));
            }
        }
        claims
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.contended.is_empty()
    }

    /// Returns `true` if removing one of these grants or waits may unblock a client. Semaphore
    /// grants always qualify, because tracking which of them have waiters would be too expensive.
    pub(super) fn are_urgent(&self) -> bool {
        !self.contended.is_empty()
            || (self.all.first()).is_some_and(|first| !matches!(first, SessionClaim::Lock(..)))
    }

    pub(super) fn has_waits(&self) -> bool {
        matches!(self.all.first(), Some(SessionClaim::Wait(..)))
    }

    /// Returns the first grant that has waiters.
    pub(super) fn first_contended(&self) -> Option<Due> {
        let (token, resource) = self.contended.first()?;
        Some(Due::Lease(resource.clone(), *token))
    }

    /// Returns the first wait, or else the first semaphore grant, or else the first other grant.
    pub(super) fn first(&self) -> Option<Due> {
        Some(match self.all.first()?.clone() {
            SessionClaim::Wait(resource, ticket) => Due::Wait(resource, ticket),
            SessionClaim::Permits(resource, token) | SessionClaim::Lock(resource, token) => {
                Due::Lease(resource, token)
            }
        })
    }
}
