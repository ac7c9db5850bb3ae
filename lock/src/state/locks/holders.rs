//! The holders of a shared lock, of a semaphore, or of an exclusive lock with options.

use std::collections::{BTreeMap, BTreeSet};

use super::grant::Grant;
use crate::claim::{ClaimOptions, LockMode};
use crate::ensure::ensure;
use crate::limits::{HOLDERS_PER_RESOURCE_MAX, MAX_HOLD_LEASES, MAX_HOLD_MS_MIN, PERMITS_MAX};
use crate::names::Holder;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holding {
    pub(crate) grant: Grant,
    pub(crate) options: ClaimOptions,
    /// Cluster time of the grant.
    pub(crate) granted_ms: u64,
    /// The lease that the acquire requested.
    pub(crate) lease_ms: u64,
}

impl Holding {
    /// Returns the cluster time beyond which the lease cannot be extended, if any.
    ///
    /// Without this limit, shared holders that keep extending could starve an exclusive request.
    pub(crate) fn latest_end_ms(&self, has_waiters: bool) -> Option<u64> {
        let max_ms = match (self.options.max_hold_ms, self.options.mode) {
            (Some(max_ms), _) => max_ms,
            (None, LockMode::Exclusive) => return None,
            (None, _) if !has_waiters => return None,
            (None, _) => (self.lease_ms.saturating_mul(MAX_HOLD_LEASES)).max(MAX_HOLD_MS_MIN),
        };
        Some(self.granted_ms.saturating_add(max_ms))
    }
}

/// The holders of one lock or semaphore. Never empty while stored in a lock.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Holders {
    by_token: BTreeMap<u64, Holding>,
    /// Shared requests with a lower queue sequence number may overtake exclusive requests, because
    /// they were already waiting when the lock was granted to its first current holder.
    pub(crate) phase_below: u64,
    /// The fencing token of the first grant since the resource was free.
    pub(crate) fence_from: u64,
    /// An index from holder id to fencing token.
    tokens: BTreeMap<Holder, u64>,
    /// An index of lease expiries, with their fencing tokens.
    ends: BTreeSet<(u64, u64)>,
    permits: u64,
}

impl Holders {
    pub(crate) fn new(
        all: impl IntoIterator<Item = Holding>,
        phase_below: u64,
        fence_from: u64,
    ) -> Self {
        let mut holders = Self {
            phase_below,
            fence_from,
            ..Self::default()
        };
        for held in all {
            holders.insert(held);
        }
        holders
    }

    /// Returns `true` if a request in this mode is compatible with the current holders.
    pub(super) fn admits(&self, mode: LockMode) -> bool {
        let fits = match (self.mode(), mode) {
            (LockMode::Shared, LockMode::Shared) => true,
            (LockMode::Permits { limit, .. }, LockMode::Permits { permits, .. }) => {
                crate::mutant!(OnePermitTooMany: let limit = limit + 1);
                self.permits + u64::from(permits) <= u64::from(limit)
            }
            _ => false,
        };
        fits && self.by_token.len() < HOLDERS_PER_RESOURCE_MAX
    }

    /// Returns the lock mode of the oldest holder.
    pub(super) fn mode(&self) -> LockMode {
        let first = self.by_token.first_key_value();
        first.map_or(LockMode::Exclusive, |(_, held)| held.options.mode)
    }

    /// Returns `true` if the shared request at this queue position may overtake exclusive requests.
    pub(super) fn is_in_phase(&self, ticket: u64) -> bool {
        ticket < self.phase_below && self.admits(LockMode::Shared)
    }

    pub(super) fn permits(&self) -> u64 {
        self.permits
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Holding> {
        self.by_token.values()
    }

    pub(super) fn of(&self, holder: &Holder) -> Option<&Holding> {
        self.with_token(*self.tokens.get(holder)?)
    }

    pub(super) fn with_token(&self, fencing_token: u64) -> Option<&Holding> {
        self.by_token.get(&fencing_token)
    }

    pub(super) fn first_to_expire(&self) -> Option<&Holding> {
        self.with_token(self.ends.first()?.1)
    }

    pub(super) fn insert(&mut self, grant: Holding) {
        let token = grant.grant.fencing_token;
        self.tokens.insert(grant.grant.holder.clone(), token);
        self.ends.insert((grant.grant.expires_at_ms, token));
        self.permits += u64::from(grant.options.mode.permits());
        self.by_token.insert(token, grant);
    }

    pub(super) fn remove(&mut self, fencing_token: u64) -> Option<Holding> {
        let removed = self.by_token.remove(&fencing_token)?;
        self.tokens.remove(&removed.grant.holder);
        self.ends
            .remove(&(removed.grant.expires_at_ms, fencing_token));
        self.permits -= u64::from(removed.options.mode.permits());
        Some(removed)
    }

    pub(super) fn len(&self) -> usize {
        self.by_token.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_token.is_empty()
    }

    /// Modifies a holder's grant. `change` must not alter the holder or the token.
    pub(super) fn change(&mut self, holder: &Holder, change: impl FnOnce(&mut Holding)) {
        if let Some(token) = self.tokens.get(holder).copied()
            && let Some(mut held) = self.remove(token)
        {
            change(&mut held);
            self.insert(held);
        }
    }

    /// Returns the options of every holder. The caller must not change the permits.
    pub(super) fn options_mut(&mut self) -> impl Iterator<Item = &mut ClaimOptions> {
        self.by_token.values_mut().map(|held| &mut held.options)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let mode = self.mode();
        let kinds_agree = (self.by_token.values()).all(|held| {
            held.options.mode.limit() == mode.limit()
                && (self.by_token.len() == 1 || held.options.mode != LockMode::Exclusive)
        });
        ensure!(kinds_agree, "a lock's holders have conflicting modes");
        ensure!(
            mode.limit().is_none_or(|limit| limit <= PERMITS_MAX),
            "a semaphore has too many permits"
        );
        ensure!(
            !self.is_empty() && self.by_token.len() <= HOLDERS_PER_RESOURCE_MAX,
            "a held lock has no holders, or too many"
        );
        Ok(())
    }
}
