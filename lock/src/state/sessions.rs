//! The sessions, with their grants and waits.

use std::collections::BTreeMap;
use std::ops::Bound;

use self::claims::Claims;
pub(crate) use self::claims::SessionClaim;
use super::changed::Changed;
use super::locks::grant::Grant;
use super::locks::grants::Grants;
use super::locks::lock::SharedLock;
use super::locks::{Contention, Due};
use super::tenant_usage::TenantUsage;
use crate::collections::{CowMap, FairQueue, HashKey};
use crate::ensure::ensure;
use crate::ids::{KeyId, SessionId};
use crate::limits::{
    CLAIMS_PER_SESSION_MAX, SESSION_TEXT_BYTES_MAX, SESSIONS_MAX, SESSIONS_PER_TENANT_MAX,
};
use crate::names::{Resource, TenantId};
use crate::outcome::{Limit, Refusal};
use crate::session::Session;

mod claims;

/// All sessions. An expired or closed session is kept until its grants and waits are removed, which
/// can take several log entries.
#[derive(Debug)]
pub(crate) struct Sessions {
    records: CowMap<SessionId, Session>,
    pub(crate) changed: Changed<SessionId>,
    pub(crate) index: Index,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// All sessions, ordered by the last cluster time (in ms) at which each has nothing to clean up.
    pub(crate) ends: FairQueue<TenantId, SessionId>,
    /// The sessions in `ends` whose cleanup may unblock a waiting client.
    pub(crate) urgent: FairQueue<TenantId, SessionId>,
    by_number: BTreeMap<(TenantId, u64), SessionId>,
    claims: BTreeMap<SessionId, Claims>,
    of_tenant: TenantUsage,
    of_api_key: TenantUsage<KeyId>,
    text_bytes: TenantUsage,
}

impl Index {
    /// Returns `true` if a session was closed by force, and its waits are not all removed yet.
    fn has_forced_waits(&self, id: SessionId, session: &Session) -> bool {
        session.forced_ms.is_some() && self.claims.get(&id).is_some_and(Claims::has_waits)
    }

    fn last_ms(&self, id: SessionId, session: &Session) -> u64 {
        let over_ms = if self.has_forced_waits(id, session) {
            session.waits_over_ms()
        } else {
            session.over_ms()
        };
        over_ms.saturating_sub(1)
    }

    fn add(&mut self, id: SessionId, session: &Session) {
        self.count(session, 0, 1);
        self.by_number
            .insert((session.tenant.clone(), session.number), id);
        self.schedule(id, session);
    }

    fn schedule(&mut self, id: SessionId, session: &Session) {
        let last_ms = self.last_ms(id, session);
        self.ends.insert(&session.tenant, last_ms, id);
        if self.claims.get(&id).is_some_and(Claims::are_urgent) {
            self.urgent.insert(&session.tenant, last_ms, id);
        }
    }

    fn unschedule(&mut self, id: SessionId, session: &Session) {
        let last_ms = self.last_ms(id, session);
        self.ends.remove(&session.tenant, last_ms, id);
        self.urgent.remove(&session.tenant, last_ms, id);
    }

    fn count(&mut self, session: &Session, removed: usize, added: usize) {
        let tenant = &session.tenant;
        let bytes = session.description.text_bytes();
        self.of_tenant.change(tenant, removed, added);
        self.of_api_key.change(&session.api_key, removed, added);
        self.text_bytes
            .change(tenant, removed * bytes, added * bytes);
    }
}

impl Sessions {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key), &CowMap::new(hash_key))
    }

    pub(crate) fn restore(
        records: CowMap<SessionId, Session>,
        locks: &CowMap<Resource, SharedLock>,
    ) -> Self {
        let mut index = Index {
            claims: Claims::of(locks),
            ..Index::default()
        };
        for (id, session) in records.iter() {
            index.add(*id, session);
        }
        Self {
            records,
            changed: Changed::default(),
            index,
        }
    }

    pub(crate) fn records(&self) -> &CowMap<SessionId, Session> {
        &self.records
    }

    /// Returns `true` if there are no sessions, so that callers can skip all session checks.
    pub(crate) fn is_empty(&self) -> bool {
        self.index.ends.is_empty()
    }

    /// Returns a session of this tenant that has neither expired nor been closed.
    pub(crate) fn live(&self, id: SessionId, tenant: &TenantId, now_ms: u64) -> Option<&Session> {
        let session = self.records.get(&id)?;
        (session.tenant == *tenant && session.over_ms() > now_ms).then_some(session)
    }

    /// Returns a live session that can still be kept alive and acquire locks.
    pub(crate) fn usable(
        &self,
        id: SessionId,
        tenant: &TenantId,
        now_ms: u64,
    ) -> Result<&Session, Refusal> {
        let session = self.live(id, tenant, now_ms);
        let session = session.filter(|session| !session.runs_out);
        session.ok_or(Refusal::SessionNotFound { attempts: 0 })
    }

    pub(crate) fn with_number(&self, tenant: TenantId, number: u64) -> Option<SessionId> {
        self.index.by_number.get(&(tenant, number)).copied()
    }

    /// Returns the sessions that follow the cursor `after`, ordered by tenant and session number.
    /// Each comes with its count of grants and waits.
    pub(crate) fn after(
        &self,
        after: Option<(TenantId, u64)>,
    ) -> impl Iterator<Item = (&Session, usize)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let ids = self.index.by_number.range((from, Bound::Unbounded));
        ids.filter_map(|(_, id)| Some((self.records.get(id)?, self.claim_count(*id))))
    }

    /// Returns the cluster time from which a session counts as expired or closed, in ms.
    pub(crate) fn over_ms(&self, id: SessionId) -> u64 {
        over_ms(&self.records, id)
    }

    /// Returns the cluster time from which the waits of a session count as ended, in ms.
    pub(crate) fn waits_over_ms(&self, id: SessionId) -> u64 {
        self.records.get(&id).map_or(0, Session::waits_over_ms)
    }

    pub(crate) fn end_ms(&self, grants: &Grants, grant: &Grant) -> u64 {
        if self.is_empty() {
            grant.expires_at_ms
        } else {
            end_ms(&self.records, grants, grant)
        }
    }

    /// Returns the limit that a new session would exceed, if any. An API key that is restricted to
    /// a prefix gets only part of its tenant's session limit, to leave room for other API keys.
    pub(crate) fn limit(&self, new: &Session, has_prefix: bool) -> Option<Limit> {
        let index = &self.index;
        let tenant = &new.tenant;
        let left = SESSIONS_PER_TENANT_MAX.saturating_sub(index.of_tenant.own(tenant));
        let bytes = new.description.text_bytes();
        if left == 0
            || !index.of_tenant.has_room(tenant, 1, SESSIONS_MAX)
            || bytes > 0
                && !index
                    .text_bytes
                    .has_room(tenant, bytes, SESSION_TEXT_BYTES_MAX)
        {
            Some(Limit::Sessions)
        } else if has_prefix && index.of_api_key.own(&new.api_key) >= left {
            Some(Limit::SessionsPerApiKey)
        } else {
            None
        }
    }

    pub(crate) fn insert(&mut self, id: SessionId, session: Session) {
        self.index.add(id, &session);
        self.records.insert(id, session);
        self.changed.insert(id);
    }

    /// Modifies a session. `change` must not alter its tenant, number, API key or description.
    pub(crate) fn change(&mut self, id: SessionId, change: impl FnOnce(&mut Session)) {
        if let Some(session) = self.records.get_mut(&id) {
            self.index.unschedule(id, session);
            change(session);
            self.index.schedule(id, session);
            self.changed.insert(id);
        }
    }

    pub(super) fn remove(&mut self, id: SessionId) -> Option<Session> {
        let session = self.records.remove(&id)?;
        self.index.unschedule(id, &session);
        self.index.count(&session, 1, 0);
        self.index
            .by_number
            .remove(&(session.tenant.clone(), session.number));
        self.changed.insert(id);
        Some(session)
    }

    /// Returns the next grant or wait to remove from an expired or closed session; `None` if none
    /// is left. The order is: grants that have waiters, waits, semaphore grants, and all other grants.
    pub(crate) fn next_claim(&self, id: SessionId) -> Option<Due> {
        let claims = self.index.claims.get(&id)?;
        // After a forced close, the grants may outlast the waits.
        if self.index.has_forced_waits(id, self.records.get(&id)?) {
            return claims.first();
        }
        claims.first_contended().or_else(|| claims.first())
    }

    /// Returns a session's claims of the same kind as `from`, starting there. Each is its first lock
    /// with its ticket or fencing token.
    pub(crate) fn claims_from(
        &self,
        id: SessionId,
        from: SessionClaim,
    ) -> impl Iterator<Item = (&Resource, u64)> {
        let kind = std::mem::discriminant(&from);
        let claims = self
            .index
            .claims
            .get(&id)
            .map(|claims| claims.all.range(from..));
        let claims = claims.into_iter().flatten();
        let of_kind = claims.take_while(move |claim| std::mem::discriminant(*claim) == kind);
        of_kind.map(|claim| match claim {
            SessionClaim::Wait(resource, number)
            | SessionClaim::Permits(resource, number)
            | SessionClaim::Lock(resource, number) => (resource, *number),
        })
    }

    pub(crate) fn claim_count(&self, id: SessionId) -> usize {
        let claims = self.index.claims.get(&id);
        claims.map_or(0, |claims| claims.all.len())
    }

    pub(crate) fn add(&mut self, id: SessionId, claim: SessionClaim) {
        self.change_claims(id, |claims| claims.all.insert(claim));
    }

    pub(crate) fn end(&mut self, id: SessionId, claim: &SessionClaim) {
        self.change_claims(id, |claims| claims.all.remove(claim));
    }

    pub(super) fn note_contention(&mut self, change: Contention) {
        self.change_claims(change.session, |claims| {
            if change.is_contended {
                claims.contended.insert(change.grant)
            } else {
                claims.contended.remove(&change.grant)
            }
        });
    }

    fn change_claims(&mut self, id: SessionId, change: impl FnOnce(&mut Claims) -> bool) {
        // The waits of a session that was closed by force determine its place in the schedule.
        let session = self.records.get(&id);
        let is_forced = session.is_some_and(|session| session.forced_ms.is_some());
        if let Some(session) = session.filter(|_| is_forced) {
            self.index.unschedule(id, session);
        }
        let claims = self.index.claims.entry(id).or_default();
        let was_urgent = claims.are_urgent();
        change(claims);
        let is_urgent = claims.are_urgent();
        if claims.is_empty() {
            self.index.claims.remove(&id);
        }
        if let Some(session) = session.filter(|_| is_forced || was_urgent != is_urgent) {
            self.index.unschedule(id, session);
            self.index.schedule(id, session);
        }
    }

    pub(crate) fn is_index_consistent(&self, locks: &CowMap<Resource, SharedLock>) -> bool {
        Self::restore(self.records.clone(), locks).index == self.index
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(self.records.len() <= SESSIONS_MAX, "too many sessions");
        ensure!(
            self.index.by_number.len() == self.records.len(),
            "two sessions have the same number"
        );
        ensure!(
            self.index.claims.iter().all(|(id, claims)| {
                claims.all.len() <= CLAIMS_PER_SESSION_MAX && self.records.get(id).is_some()
            }),
            "a session has too many locks, or a lock refers to a deleted session"
        );
        Ok(())
    }
}

fn over_ms(sessions: &CowMap<SessionId, Session>, id: SessionId) -> u64 {
    sessions.get(&id).map_or(0, Session::over_ms)
}

/// Returns a grant's expiry in cluster ms: its lease's or its session's, whichever is earlier.
pub(crate) fn end_ms(sessions: &CowMap<SessionId, Session>, grants: &Grants, grant: &Grant) -> u64 {
    let Some(session) = grants.options_of(grant.fencing_token).session else {
        return grant.expires_at_ms;
    };
    // Saturates, because a missing session counts as ended at cluster time 0.
    let session_ms = over_ms(sessions, session).saturating_sub(1);
    session_ms.min(grant.expires_at_ms)
}
