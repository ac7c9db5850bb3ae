//! The sessions, with their grants and waits.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::changed::Changed;
use super::locks::grant::Grant;
use super::locks::grants::Grants;
use super::locks::lock::LockMap;
use super::locks::{Contention, Due};
use super::tenant_usage::TenantUsage;
use crate::claim::LockMode;
use crate::collections::{CowMap, FairQueue, HashKey};
use crate::ensure::ensure;
use crate::ids::{KeyId, SessionId};
use crate::limits::{
    CLAIMS_PER_SESSION_MAX, SESSION_TEXT_BYTES_MAX, SESSIONS_MAX, SESSIONS_PER_TENANT_MAX,
};
use crate::names::{Resource, TenantId};
use crate::outcome::{Limit, Refusal};
use crate::session::Session;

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
        Self::restore(CowMap::new(hash_key), &LockMap::default())
    }

    pub(crate) fn restore(records: CowMap<SessionId, Session>, locks: &LockMap) -> Self {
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

    pub(crate) fn is_index_consistent(&self, locks: &LockMap) -> bool {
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
struct Claims {
    all: BTreeSet<SessionClaim>,
    /// The session's grants that block a connected waiter, as fencing token and lock. Only a lock's
    /// oldest grant is listed. A multi-key grant is listed once for each key that has such a
    /// waiter.
    contended: BTreeSet<(u64, Resource)>,
}

impl Claims {
    /// Collects the grants and waits of each session from `locks`. Omits sessions that have none.
    fn of(locks: &LockMap) -> BTreeMap<SessionId, Self> {
        let mut claims: BTreeMap<SessionId, Self> = BTreeMap::new();
        let in_sessions = locks.filter(|lock| {
            let session = |grant: &Grant| lock.grants.options_of(grant.fencing_token).session;
            !lock.queue.is_empty() || lock.grants.iter().any(|grant| session(grant).is_some())
        });
        for (ref resource, lock) in in_sessions {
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

    fn is_empty(&self) -> bool {
        self.all.is_empty() && self.contended.is_empty()
    }

    /// Returns `true` if removing one of these grants or waits may unblock a client. Semaphore
    /// grants always qualify, because tracking which of them have waiters would be too expensive.
    fn are_urgent(&self) -> bool {
        !self.contended.is_empty()
            || (self.all.first()).is_some_and(|first| !matches!(first, SessionClaim::Lock(..)))
    }

    fn has_waits(&self) -> bool {
        matches!(self.all.first(), Some(SessionClaim::Wait(..)))
    }

    /// Returns the first grant that has waiters.
    fn first_contended(&self) -> Option<Due> {
        let (token, resource) = self.contended.first()?;
        Some(Due::Lease(resource.clone(), *token))
    }

    /// Returns the first wait, or else the first semaphore grant, or else the first other grant.
    fn first(&self) -> Option<Due> {
        Some(match self.all.first()?.clone() {
            SessionClaim::Wait(resource, ticket) => Due::Wait(resource, ticket),
            SessionClaim::Permits(resource, token) | SessionClaim::Lock(resource, token) => {
                Due::Lease(resource, token)
            }
        })
    }
}
