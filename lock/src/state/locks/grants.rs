//! Every lease on one resource.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::grant::{Grant, SoleRequest};
use super::holders::{Holders, HoldersRecord, TermedGrant};
use crate::claim::{ClaimTerms, Share};
use crate::ids::{OpId, SessionId};
use crate::key_set::KeySet;
use crate::names::Holder;

/// Every lease on one resource.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Grants {
    /// It is free.
    #[default]
    None,
    /// The holder of a lock without terms of its own, as nearly all are. Takes no more memory than an `Option`.
    One(Grant),
    /// All others.
    Termed(Arc<Holders>),
    /// The lock has no holder, and stays closed until this cluster time. With the fencing token of the lease that has
    /// expired.
    Delayed(u64, u64),
}

impl Serialize for Grants {
    /// Only locks without terms are serialised with this: see [`crate::state::locks::lock::TermedLock`].
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::None => None::<&Grant>.serialize(serializer),
            Self::One(grant) => Some(grant).serialize(serializer),
            Self::Termed(_) | Self::Delayed(..) => {
                Err(serde::ser::Error::custom("it has a format of its own"))
            }
        }
    }
}

impl<'de> Deserialize<'de> for Grants {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let grant = Option::<Grant>::deserialize(deserializer)?;
        Ok(grant.map_or(Self::None, Self::One))
    }
}

impl Grants {
    /// Whether nothing is left to keep.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::None)
    }

    /// Whether one more holder fits beside those there are.
    pub(crate) fn admits(&self, share: Share) -> bool {
        match self {
            Self::None => true,
            Self::One(_) | Self::Delayed(..) => false,
            Self::Termed(holders) => holders.admits(share),
        }
    }

    #[inline]
    fn holders(&self) -> Option<&Holders> {
        match self {
            Self::Termed(holders) => Some(holders),
            _ => None,
        }
    }

    fn one(&self) -> Option<&Grant> {
        match self {
            Self::One(grant) => Some(grant),
            _ => None,
        }
    }

    /// Oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Grant> {
        let termed = self.holders().into_iter().flat_map(Holders::iter);
        let termed = termed.map(|held| &held.grant);
        self.one().into_iter().chain(termed)
    }

    pub(crate) fn of(&self, holder: &Holder) -> Option<&Grant> {
        match self {
            Self::One(grant) => (grant.holder == *holder).then_some(grant),
            Self::Termed(holders) => holders.of(holder).map(|held| &held.grant),
            Self::None | Self::Delayed(..) => None,
        }
    }

    pub(crate) fn with_token(&self, fencing_token: u64) -> Option<&Grant> {
        match self {
            Self::One(grant) => (grant.fencing_token == fencing_token).then_some(grant),
            Self::Termed(holders) => Some(&holders.with_token(fencing_token)?.grant),
            Self::None | Self::Delayed(..) => None,
        }
    }

    /// The grant with this token, if it has terms of its own.
    pub(crate) fn termed(&self, fencing_token: u64) -> Option<&TermedGrant> {
        self.holders()?.with_token(fencing_token)
    }

    /// The oldest grant, if it has terms of its own.
    pub(super) fn first(&self) -> Option<&TermedGrant> {
        self.holders()?.iter().next()
    }

    /// The keys that the holder has locked together; `None` if it is only this one.
    #[inline]
    pub(crate) fn keys(&self) -> Option<&KeySet> {
        self.first()?.terms.keys.as_ref()
    }

    /// The session of the grant with this token.
    pub(crate) fn session_of(&self, fencing_token: u64) -> Option<SessionId> {
        self.termed(fencing_token)?.terms.session
    }

    /// What a grant takes of the resource.
    pub(crate) fn share_of(&self, fencing_token: u64) -> Share {
        let termed = self.termed(fencing_token);
        termed.map_or(Share::Exclusive, |held| held.terms.share)
    }

    /// What the oldest holder takes. All holders are of one kind.
    pub(crate) fn share(&self) -> Option<Share> {
        match self {
            Self::None => None,
            Self::One(_) | Self::Delayed(..) => Some(Share::Exclusive),
            Self::Termed(holders) => Some(holders.share()),
        }
    }

    /// The permits of a semaphore that are held.
    pub(crate) fn permits(&self) -> u64 {
        self.holders().map_or(0, Holders::permits)
    }

    /// What a store that checks fencing tokens must compare with: see `docs/spec.md`.
    pub(crate) fn fence_from(&self) -> Option<u64> {
        match self {
            Self::One(grant) => Some(grant.fencing_token),
            Self::Termed(holders) => Some(holders.fence_from()),
            Self::None | Self::Delayed(..) => None,
        }
    }

    /// What others see of the holders: the fencing token of the oldest, and the end of its lease. A lock that nobody gets
    /// yet after an expired lease looks held.
    /// `end_ms`: the last ms of a grant.
    pub(crate) fn shown(&self, now_ms: u64, end_ms: impl Fn(&Grant) -> u64) -> Option<(u64, u64)> {
        if let Self::Delayed(until_ms, token) = self {
            return (*until_ms >= now_ms).then_some((*token, *until_ms));
        }
        let mut ends = self
            .iter()
            .map(|grant| (grant.fencing_token, end_ms(grant)));
        ends.find(|(_, end_ms)| *end_ms >= now_ms)
    }

    /// Whether a shared request with this ticket may pass an exclusive one that waits before it.
    pub(super) fn is_in_phase(&self, ticket: u64) -> bool {
        (self.holders()).is_some_and(|holders| holders.is_in_phase(ticket))
    }

    /// The grant that is released if the client of this acquire disconnects.
    pub(crate) fn released_by(&self, operation: OpId) -> Option<(&Grant, &SoleRequest)> {
        let mut sole = self
            .iter()
            .filter_map(|grant| Some((grant, grant.release_on_disconnect.as_ref()?)));
        sole.find(|(_, request)| request.operation() == operation)
    }

    /// The first end of a lease, or that of the delay after it, with the fencing token.
    pub(crate) fn first_end(&self) -> Option<(u64, u64)> {
        match self {
            Self::None => None,
            Self::One(grant) => Some((grant.expires_at_ms, grant.fencing_token)),
            Self::Termed(holders) => {
                let first = &holders.first_to_expire()?.grant;
                // The others end with their sessions.
                (first.expires_at_ms < u64::MAX)
                    .then_some((first.expires_at_ms, first.fencing_token))
            }
            Self::Delayed(until_ms, token) => Some((*until_ms, *token)),
        }
    }

    /// The live grants after a restore. Each lease starts again with its full length. `is_live`: whether a session goes on.
    pub(super) fn restored(self, now_ms: u64, is_live: impl Fn(SessionId) -> bool) -> Self {
        let renewed = |grant: Grant| Grant {
            expires_at_ms: now_ms.saturating_add(grant.length_ms.into()),
            release_on_disconnect: None,
            ..grant
        };
        match self {
            Self::One(grant) if !grant.is_expired(now_ms) => Self::One(renewed(grant)),
            Self::Termed(holders) => {
                let mut record = HoldersRecord::from(&*holders);
                record.grants.retain(|held| {
                    !held.grant.is_expired(now_ms) && held.terms.session.is_none_or(&is_live)
                });
                for held in &mut record.grants {
                    let expires_at_ms = held.grant.expires_at_ms;
                    held.grant = renewed(held.grant.clone());
                    if held.terms.session.is_some() {
                        held.grant.expires_at_ms = expires_at_ms;
                    }
                    held.granted_ms = now_ms;
                }
                if record.grants.is_empty() {
                    return Self::None;
                }
                Self::Termed(Arc::new(record.into()))
            }
            Self::Delayed(until_ms, _) if until_ms >= now_ms => self,
            Self::None | Self::One(_) | Self::Delayed(..) => Self::None,
        }
    }

    /// How many count towards the bounds on locks. A lock that nobody gets yet counts: whoever waits for it will get it.
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::None => 0,
            Self::One(_) | Self::Delayed(..) => 1,
            Self::Termed(holders) => holders.len(),
        }
    }

    /// The session and the token of the oldest holder.
    #[inline]
    pub(super) fn oldest_session(&self) -> Option<(SessionId, u64)> {
        let oldest = self.first()?;
        Some((oldest.terms.session?, oldest.grant.fencing_token))
    }

    /// Changes the grant of a holder. The holder and its token must stay.
    pub(super) fn change(&mut self, holder: &Holder, change: impl FnOnce(&mut Grant)) {
        match self {
            Self::One(grant) if grant.holder == *holder => change(grant),
            Self::Termed(holders) => {
                Arc::make_mut(holders).change(holder, |held| change(&mut held.grant));
            }
            Self::None | Self::One(_) | Self::Delayed(..) => {}
        }
    }

    /// # Panics
    /// If the grant is not admitted: two holders of an exclusive lock must never exist.
    pub(super) fn add(&mut self, grant: Grant) {
        assert!(self.is_empty(), "a second grant on a held resource");
        *self = Self::One(grant);
    }

    /// Adds a grant with terms. `next_ticket`: of the next request that waits.
    ///
    /// # Panics
    /// As [`add`](Self::add).
    pub(super) fn add_termed(&mut self, grant: TermedGrant, next_ticket: u64) {
        assert!(
            self.admits(grant.terms.share),
            "a grant that does not fit beside the others"
        );
        if let Self::Termed(holders) = self {
            Arc::make_mut(holders).insert(grant);
        } else {
            *self = Self::Termed(Arc::new(Holders::first(grant, next_ticket)));
        }
    }

    /// Makes an exclusive holder a shared one.
    pub(super) fn downgrade(&mut self, now_ms: u64, next_ticket: u64) {
        let mut held = match std::mem::take(self) {
            Self::One(grant) => TermedGrant {
                lease_ms: grant.length_ms.into(),
                terms: ClaimTerms::default(),
                granted_ms: now_ms,
                grant,
            },
            Self::Termed(holders) => {
                let mut record = HoldersRecord::from(&*holders);
                record.grants.remove(0)
            }
            other => {
                *self = other;
                return;
            }
        };
        held.terms.share = Share::Shared;
        held.terms.lock_delay_ms = 0;
        *self = Self::Termed(Arc::new(Holders::first(held, next_ticket)));
    }

    /// See [`Holders::set_limit`].
    pub(super) fn set_limit(&mut self, limit: u32) {
        if let Self::Termed(holders) = self {
            Arc::make_mut(holders).set_limit(limit);
        }
    }

    /// Removes a grant, and returns its holder. `expired_ms`: cluster time if its lease has expired. Then the lock may
    /// stay closed for a while.
    pub(super) fn remove(
        &mut self,
        fencing_token: u64,
        expired_ms: Option<u64>,
    ) -> Option<(Holder, Share)> {
        match self {
            Self::One(grant) if grant.fencing_token == fencing_token => {
                let holder = grant.holder.clone();
                *self = Self::None;
                Some((holder, Share::Exclusive))
            }
            Self::Termed(holders) => {
                let holders = Arc::make_mut(holders);
                let TermedGrant { grant, terms, .. } = holders.remove(fencing_token)?;
                if holders.is_empty() {
                    let until_ms = grant.expires_at_ms.saturating_add(terms.lock_delay_ms);
                    crate::mutant!(DelayAfterRelease: let expired_ms = expired_ms.or(Some(0)));
                    let is_delayed = terms.lock_delay_ms > 0
                        && expired_ms.is_some_and(|now_ms| until_ms >= now_ms);
                    *self = if is_delayed {
                        Self::Delayed(until_ms, fencing_token)
                    } else {
                        Self::None
                    };
                }
                Some((grant.holder, terms.share))
            }
            Self::None | Self::One(_) | Self::Delayed(..) => None,
        }
    }

    /// Ends the delay after the lease with this token. Returns whether there was one.
    pub(super) fn end_delay(&mut self, fencing_token: u64) -> bool {
        let is_it = matches!(self, Self::Delayed(_, token) if *token == fencing_token);
        if is_it {
            *self = Self::None;
        }
        is_it
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.holders().map_or(Ok(()), Holders::check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_lock_takes_no_memory_for_the_other_kinds() {
        assert_eq!(size_of::<Grants>(), size_of::<Option<Grant>>());
    }
}
