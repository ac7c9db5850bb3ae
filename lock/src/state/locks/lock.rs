//! One resource.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::grant::Grant;
use super::grants::Grants;
use super::holders::HoldersRecord;
use super::queue::{Queue, Waiter};
use crate::claim::{ClaimTerms, Share};
use crate::collections::CowMap;
use crate::ids::SessionId;
use crate::key_set::KeySet;
use crate::names::Resource;
use crate::outcome::Refusal;
use crate::record::Record;
use crate::request::RequestId;
use crate::session::Session;

/// The leases and the wait queue of a resource: one record, so that a command finds both at once.
/// Never both empty inside a table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    pub(crate) grants: Grants,
    pub(crate) queue: Queue,
}

/// The format of a resource whose holders or waiters have terms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermedLock {
    /// The queue, and the holder if it has no terms.
    plain: Lock,
    /// All other holders.
    holders: HoldersRecord,
    /// See [`Grants::Delayed`].
    delayed: Option<(u64, u64)>,
    /// The terms of waiters, by ticket.
    waiters: Vec<(u64, ClaimTerms)>,
}

impl TermedLock {
    /// Replaces each set of keys with an equal one. `shared`: returns the one to keep.
    pub(crate) fn share_keys(&mut self, mut shared: impl FnMut(KeySet) -> KeySet) {
        let holders = self.holders.grants.iter_mut().map(|held| &mut held.terms);
        let waiters = self.waiters.iter_mut().map(|(_, terms)| terms);
        for terms in holders.chain(waiters) {
            terms.keys = terms.keys.take().map(&mut shared);
        }
    }
}

impl Lock {
    pub(super) fn is_empty(&self) -> bool {
        self.grants.is_empty() && self.queue.is_empty()
    }

    /// The lock after a restore, without its waits; `None` if its leases have ended.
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

    /// The ticket of the next waiter to grant, if it fits beside the present holders. Waiters without a connected
    /// client keep their tickets, and are passed over.
    pub(crate) fn grantable(&self) -> Option<u64> {
        self.grantable_of(self.queue.first_attached()?)
    }

    /// The same if `first` is the first waiter with a connected client. The first one decides. If it gets a shared
    /// lock, every shared request that waits at that moment gets it too.
    #[inline]
    pub(super) fn grantable_of(&self, first: u64) -> Option<u64> {
        match &self.grants {
            Grants::None => Some(first),
            Grants::One(_) | Grants::Delayed(..) => None,
            Grants::Termed(_) => self.grantable_beside(first),
        }
    }

    fn grantable_beside(&self, first: u64) -> Option<u64> {
        let share = self.queue.at(first)?.share();
        if self.grants.admits(share) {
            return Some(first);
        }
        let shared = self.queue.first_shared()?;
        self.grants.is_in_phase(shared).then_some(shared)
    }

    /// The session and the fencing token of the oldest holder, if a client waits for the resource. A holder of several
    /// keys counts as contended, under the first of them.
    #[inline]
    pub(super) fn contended_session(&self, resource: &Resource) -> Option<(SessionId, u64)> {
        let held = self.grants.oldest_session()?;
        let is_contended = match self.grants.keys() {
            None => self.queue.first_attached().is_some(),
            Some(keys) => keys.is_led_by(resource),
        };
        is_contended.then_some(held)
    }

    /// What the oldest holder has of the resource, or else what the first waiter asks for. All others are of the same kind.
    pub(crate) fn share(&self) -> Option<Share> {
        let first = || self.queue.iter().next().map(Waiter::share);
        self.grants.share().or_else(first)
    }

    /// Checks that a request is of the same kind as the holders and the waiters.
    pub(crate) fn check_kind(&self, share: Share) -> Result<(), Refusal> {
        crate::mutant!(LimitNotChecked: if share.limit().is_some() { return Ok(()) });
        match (self.share().map(Share::limit), share.limit()) {
            (None, _) => Ok(()),
            (Some(present), wanted) if present == wanted => Ok(()),
            (Some(Some(limit)), Some(_)) => Err(Refusal::LimitMismatch { limit, attempts: 0 }),
            _ => Err(Refusal::KindMismatch),
        }
    }

    /// The cluster time past which a lease cannot be extended; `None` if there is no such bound now.
    pub(crate) fn latest_end_ms(&self, grant: &Grant) -> Option<u64> {
        let termed = self.grants.termed(grant.fencing_token)?;
        termed.latest_end_ms(self.queue.first_attached().is_some())
    }

    /// Whether a grant or a waiter lists a request by a digest, which level 1 does not know.
    pub(crate) fn lists_digest(&self) -> bool {
        let grants = self.grants.iter();
        let sole = grants.filter_map(|grant| grant.release_on_disconnect.as_ref());
        let granted = sole.flat_map(|sole| sole.names.iter());
        let waiting = self.queue.iter().flat_map(|waiter| &waiter.names);
        let mut names = granted.chain(waiting);
        names.any(|name| matches!(name, RequestId::Digest(_)))
    }

    /// Whether it has the format of [`TermedLock`], which level 1 does not know.
    fn has_terms(&self) -> bool {
        matches!(self.grants, Grants::Termed(_) | Grants::Delayed(..)) || self.queue.has_terms()
    }
}

impl From<Lock> for Record {
    fn from(lock: Lock) -> Self {
        if lock.has_terms() {
            Self::TermedLock(Box::new(lock.into()))
        } else {
            Self::Lock(lock)
        }
    }
}

impl From<Lock> for TermedLock {
    fn from(mut lock: Lock) -> Self {
        let waiters = lock.queue.iter();
        let waiters =
            waiters.filter_map(|waiter| Some((waiter.ticket, waiter.terms.as_deref()?.clone())));
        let waiters = waiters.collect();
        let mut holders = HoldersRecord::default();
        let mut delayed = None;
        match &lock.grants {
            Grants::Termed(all) => {
                holders = (&**all).into();
                lock.grants = Grants::None;
            }
            Grants::Delayed(until_ms, token) => {
                delayed = Some((*until_ms, *token));
                lock.grants = Grants::None;
            }
            Grants::None | Grants::One(_) => {}
        }
        Self {
            plain: lock,
            holders,
            delayed,
            waiters,
        }
    }
}

impl From<TermedLock> for Lock {
    fn from(record: TermedLock) -> Self {
        crate::mutant!(DelayLostOverSnapshot: let record = TermedLock { delayed: None, ..record });
        let mut lock = record.plain;
        if !record.holders.grants.is_empty() {
            lock.grants = Grants::Termed(Arc::new(record.holders.into()));
        } else if let Some((until_ms, token)) = record.delayed {
            lock.grants = Grants::Delayed(until_ms, token);
        }
        let mut waiters = Vec::from(std::mem::take(&mut lock.queue));
        // Both are in the order of their tickets.
        let mut terms = record.waiters.into_iter().peekable();
        for waiter in &mut waiters {
            let own = terms.next_if(|(ticket, _)| *ticket == waiter.ticket);
            waiter.terms = own.map(|(_, terms)| Box::new(terms));
        }
        lock.queue = waiters.into();
        lock
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::ids::{KeyId, LicenceId, OpId};
    use crate::limits::{
        ATTACHMENTS_PER_WAITER_MAX, HOLDER_BYTES_MAX, HOLDERS_PER_RESOURCE_MAX,
        IDEMPOTENCY_KEYS_PER_WAITER_MAX, KEY_SET_BYTES_MAX, KEYS_PER_REQUEST_MAX,
        WAITERS_PER_RESOURCE_MAX,
    };
    use crate::names::{Holder, IdempotencyKey, Key};
    use crate::state::locks::grant::SoleRequest;
    use crate::state::locks::holders::TermedGrant;
    use crate::state::locks::queue::WaitingRequest;

    /// `evermind_storage::codec::VALUE_BYTES_MAX`. A larger record stops every node.
    const VALUE_BYTES_MAX: usize = 128 << 20;

    fn bytes(value: &impl Serialize) -> usize {
        let config = bincode::config::standard();
        bincode::serde::encode_to_vec(value, config).unwrap().len()
    }

    #[test]
    fn a_full_queue_can_be_stored() {
        // Large numbers take the most bytes.
        let many = u64::MAX;
        let text = "x".repeat(HOLDER_BYTES_MAX);
        let operation = OpId {
            node: many,
            incarnation: many,
            sequence: many,
        };
        let name = RequestId::Key(IdempotencyKey::new(&text).unwrap());
        let names = vec![name.clone(); IDEMPOTENCY_KEYS_PER_WAITER_MAX];
        let request = WaitingRequest {
            operation,
            caller: KeyId(many),
            since_ms: many,
            generation: many,
            name: Some(name),
        };
        let holder = Holder::new(&text).unwrap();
        let waiter = Waiter {
            holder: holder.clone(),
            licence: LicenceId(many),
            ticket: many,
            joined_ms: many,
            window_ms: many,
            retry_attempts: u32::MAX,
            polled: u32::MAX,
            credit: u32::MAX,
            lease_ms: many,
            fifo: true,
            attached: vec![request.clone(); ATTACHMENTS_PER_WAITER_MAX],
            detached: vec![request; ATTACHMENTS_PER_WAITER_MAX],
            ticket_expires_ms: Some(many),
            names: names.clone(),
            terms: None,
        };
        let longest = KEY_SET_BYTES_MAX / KEYS_PER_REQUEST_MAX;
        let key = |number| Key::new(&format!("{number:0longest$}")).unwrap();
        let keys: Vec<_> = (0..KEYS_PER_REQUEST_MAX).map(key).collect();
        let keys = KeySet::try_from(keys).unwrap();
        let terms = ClaimTerms {
            share: Share::Permits {
                permits: u32::MAX,
                limit: u32::MAX,
            },
            max_hold_ms: Some(many),
            lock_delay_ms: many,
            session: Some(SessionId([0xff; 16])),
            keys: Some(keys),
        };
        let held = TermedGrant {
            grant: Grant {
                holder,
                fencing_token: many,
                expires_at_ms: many,
                release_on_disconnect: SoleRequest::new(operation, names.into()),
                fifo: true,
                attempts: u16::MAX,
                length_ms: u32::MAX,
            },
            terms: terms.clone(),
            granted_ms: many,
            lease_ms: many,
        };
        let waiters = WAITERS_PER_RESOURCE_MAX * (bytes(&waiter) + bytes(&(many, terms.clone())));
        let all = waiters + HOLDERS_PER_RESOURCE_MAX * bytes(&held);
        assert!(all < VALUE_BYTES_MAX - 1_000, "{all}");
    }
}
