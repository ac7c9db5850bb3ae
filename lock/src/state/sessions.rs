//! The sessions, with their grants and waits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::changed::Changed;
use super::locks::grant::Grant;
use super::locks::grants::Grants;
use super::locks::lock::Lock;
use super::shares::Shares;
use crate::collections::{CowMap, HashKey};
use crate::ensure::ensure;
use crate::ids::SessionId;
use crate::limits::{
    CLAIMS_PER_SESSION_MAX, SESSION_TEXT_BYTES_MAX, SESSIONS_MAX, SESSIONS_PER_IDENTITY_MAX,
};
use crate::names::{IdentityId, Resource};
use crate::outcome::{Limit, Refusal};
use crate::session::Session;

/// A grant or a wait that belongs to a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SessionClaim {
    /// A lock that the session holds, with the grant's fencing token.
    Grant(Resource, u64),
    /// A lock that the session waits for, with the waiter's queue sequence number.
    Wait(Resource, u64),
}

/// All sessions. An expired or closed session is kept until its grants and queue entries are
/// removed, which can take several log entries.
#[derive(Debug)]
pub(crate) struct Sessions {
    records: CowMap<SessionId, Session>,
    pub(crate) changed: Changed<SessionId>,
    /// An index of sessions by the cluster time at which they expire or were closed.
    ends: BTreeSet<(u64, SessionId)>,
    shares: Shares,
    /// The total bytes of the owner labels and metadata of all sessions.
    text_bytes: usize,
    /// An index of the locks that each session holds or waits for.
    claims: BTreeMap<SessionId, BTreeSet<SessionClaim>>,
}

impl Sessions {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key), &CowMap::new(hash_key))
    }

    pub(crate) fn restore(
        records: CowMap<SessionId, Session>,
        locks: &CowMap<Resource, Arc<Lock>>,
    ) -> Self {
        let mut shares = Shares::default();
        let mut text_bytes = 0;
        for (_, session) in records.iter() {
            shares.change(&session.identity, 0, 1);
            text_bytes += session.description.text_bytes();
        }
        let ends = records.iter();
        Self {
            ends: ends.map(|(id, session)| (session.over_ms(), *id)).collect(),
            shares,
            text_bytes,
            claims: claims(locks),
            records,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<SessionId, Session> {
        &self.records
    }

    /// Returns `true` if there are no sessions, so that callers can skip all session checks.
    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn live(
        &self,
        id: SessionId,
        identity: &IdentityId,
        now_ms: u64,
    ) -> Option<&Session> {
        let session = self.records.get(&id)?;
        (session.identity == *identity && session.over_ms() > now_ms).then_some(session)
    }

    /// Returns a live session that can still be kept alive and acquire locks.
    pub(crate) fn usable(
        &self,
        id: SessionId,
        identity: &IdentityId,
        now_ms: u64,
    ) -> Result<&Session, Refusal> {
        let session = self.live(id, identity, now_ms);
        let session = session.filter(|session| !session.runs_out);
        session.ok_or(Refusal::SessionNotFound { attempts: 0 })
    }

    /// Returns the cluster time from which a session counts as expired or closed, in ms.
    pub(crate) fn over_ms(&self, id: SessionId) -> u64 {
        over_ms(&self.records, id)
    }

    pub(crate) fn end_ms(&self, grants: &Grants, grant: &Grant) -> u64 {
        if self.is_empty() {
            grant.expires_at_ms
        } else {
            end_ms(&self.records, grants, grant)
        }
    }

    /// Returns the limit that one more session of this identity would exceed, if any.
    pub(crate) fn limit(&self, identity: &IdentityId) -> Option<Limit> {
        let is_full = self.shares.own(identity) >= SESSIONS_PER_IDENTITY_MAX
            || self.shares.is_used_up(identity, SESSIONS_MAX)
            || self.text_bytes >= SESSION_TEXT_BYTES_MAX;
        is_full.then_some(Limit::Sessions)
    }

    pub(crate) fn put(&mut self, id: SessionId, session: Session) {
        let over_ms = session.over_ms();
        let (identity, text_bytes) = (session.identity.clone(), session.description.text_bytes());
        if let Some(before) = self.records.insert(id, session) {
            self.ends.remove(&(before.over_ms(), id));
        } else {
            self.shares.change(&identity, 0, 1);
            self.text_bytes += text_bytes;
        }
        self.ends.insert((over_ms, id));
        self.changed.insert(id);
    }

    pub(super) fn remove(&mut self, id: SessionId) -> Option<Session> {
        let session = self.records.remove(&id)?;
        self.ends.remove(&(session.over_ms(), id));
        self.shares.change(&session.identity, 1, 0);
        self.text_bytes -= session.description.text_bytes();
        self.changed.insert(id);
        Some(session)
    }

    /// Returns the earliest cluster time at which any session expires or was closed, in ms.
    pub(crate) fn first_over_ms(&self) -> Option<u64> {
        Some(self.ends.first()?.0)
    }

    /// Returns the earliest session that has expired or was closed.
    pub(crate) fn first_over(&self, now_ms: u64) -> Option<SessionId> {
        let (over_ms, id) = *self.ends.first()?;
        (over_ms <= now_ms).then_some(id)
    }

    fn over(&self, now_ms: u64) -> impl Iterator<Item = SessionId> + Clone {
        let over = self.ends.iter().take_while(move |(ms, _)| *ms <= now_ms);
        over.map(|(_, id)| *id)
    }

    /// Returns the fencing token of a grant of this lock whose session has expired or was closed.
    pub(crate) fn over_grant(
        &self,
        resource: &Resource,
        grants: &Grants,
        now_ms: u64,
    ) -> Option<u64> {
        // A lock can have many holders while few sessions have ended, and the other way round.
        if grants.count() == 1 || self.over(now_ms).nth(grants.count()).is_some() {
            let mut grants_over = grants
                .iter()
                .filter(|grant| self.end_ms(grants, grant) < now_ms);
            return Some(grants_over.next()?.fencing_token);
        }
        let from = SessionClaim::Grant(resource.clone(), 0);
        self.over(now_ms)
            .find_map(|id| match self.claims.get(&id)?.range(&from..).next()? {
                SessionClaim::Grant(found, token) if found == resource => Some(*token),
                _ => None,
            })
    }

    /// Returns the first expired or closed session, and one of its remaining grants or waits.
    pub(crate) fn next_over(&self, now_ms: u64) -> Option<(SessionId, Option<SessionClaim>)> {
        let id = self.first_over(now_ms)?;
        Some((id, self.claims.get(&id).and_then(BTreeSet::first).cloned()))
    }

    /// Returns `true` if a session may hold or wait for one more lock.
    pub(crate) fn has_room(&self, id: SessionId) -> bool {
        let claims = self.claims.get(&id);
        claims.is_none_or(|claims| claims.len() < CLAIMS_PER_SESSION_MAX)
    }

    pub(crate) fn add(&mut self, id: SessionId, claim: SessionClaim) {
        self.claims.entry(id).or_default().insert(claim);
    }

    pub(crate) fn end(&mut self, id: SessionId, claim: &SessionClaim) {
        if let Some(claims) = self.claims.get_mut(&id) {
            claims.remove(claim);
            if claims.is_empty() {
                self.claims.remove(&id);
            }
        }
    }

    pub(crate) fn is_index_true(&self, locks: &CowMap<Resource, Arc<Lock>>) -> bool {
        let restored = Self::restore(self.records.clone(), locks);
        restored.ends == self.ends
            && restored.shares == self.shares
            && restored.text_bytes == self.text_bytes
            && restored.claims == self.claims
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(self.ends.len() <= SESSIONS_MAX, "too many sessions");
        ensure!(
            (self.claims.iter()).all(|(id, claims)| {
                claims.len() <= CLAIMS_PER_SESSION_MAX && self.records.get(id).is_some()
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
    // A session that was closed in the first ms of all leaves no ms before it.
    let session_ms = over_ms(sessions, session).saturating_sub(1);
    session_ms.min(grant.expires_at_ms)
}

fn claims(locks: &CowMap<Resource, Arc<Lock>>) -> BTreeMap<SessionId, BTreeSet<SessionClaim>> {
    let mut claims: BTreeMap<SessionId, BTreeSet<SessionClaim>> = BTreeMap::new();
    for (resource, lock) in locks.iter() {
        let leads = (lock.grants.keys()).is_none_or(|keys| keys.is_led_by(resource));
        let held = lock.grants.iter().filter(|_| leads);
        let held = held.filter_map(|grant| {
            let token = grant.fencing_token;
            let session = lock.grants.options_of(token).session?;
            Some((session, SessionClaim::Grant(resource.clone(), token)))
        });
        let waiting = lock.queue.iter().filter(|waiter| waiter.leads(resource));
        let waiting = waiting.filter_map(|waiter| {
            let session = waiter.session()?;
            Some((session, SessionClaim::Wait(resource.clone(), waiter.ticket)))
        });
        for (session, claim) in held.chain(waiting) {
            claims.entry(session).or_default().insert(claim);
        }
    }
    claims
}
