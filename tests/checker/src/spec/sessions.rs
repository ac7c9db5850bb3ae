//! Sessions: a session's locks and waits end when it expires or is closed.

use std::collections::BTreeSet;

use evermind_lock::command::{KeyId, SessionId};
use evermind_lock::key_terms::Permission;
use evermind_lock::lock_event::{LockChange, WaitEnd};
use evermind_lock::names::{IdentityId, Resource};
use evermind_lock::outcome::{Event, Limit, Outcome, Refusal};
use evermind_lock::record::OperationKind;
use evermind_lock::session::{SessionCommand, SessionStep};

use super::acquire::{Attempt, Terms};
use super::idempotency::Lookup;
use super::limits::{
    CLAIMS_PER_SESSION_MAX, LEASE_MS_MAX, SESSION_MS_MIN, SESSIONS_MAX, SESSIONS_PER_IDENTITY_MAX,
};
use super::{Model, no};
use crate::records::{HeldRecord, KeptAnswer, KeptState, SessionRecord};

/// A grant or wait of a session. Grants sort first (by lock and token), then waits (by ticket).
type Claim<'a> = (bool, &'a Resource, u64);

impl Model {
    pub(super) fn keep_sessions(&mut self, all: &[(KeyId, SessionId)]) -> Outcome {
        let mut kept = Vec::new();
        for &(caller, id) in all {
            let step = SessionStep::KeepAlive;
            kept.push(match self.session(&SessionCommand { caller, id, step }) {
                Outcome::SessionOpen { expires_in_ms } => Ok(expires_in_ms),
                Outcome::Refused(refusal) => Err(refusal),
                other => return other,
            });
        }
        Outcome::SessionsKept(kept)
    }

    pub(super) fn session(&mut self, command: &SessionCommand) -> Outcome {
        let may_acquire = Some((Permission::Acquire, None));
        let caller = match self.caller(command.caller, may_acquire) {
            Ok(caller) => caller,
            Err(refusal) => return no(refusal),
        };
        self.record_use(command.caller);
        let (id, now_ms) = (command.id, self.now_ms);
        if let SessionStep::Open {
            ttl_ms,
            description,
            idempotency: Some(idempotency),
        } = &command.step
        {
            let step = SessionStep::Open {
                ttl_ms: *ttl_ms,
                description: description.clone(),
                idempotency: None,
            };
            return match self.look_up_request(caller, OperationKind::OpenSession, Some(idempotency))
            {
                Ok((caller, lookup)) => self.open_once(
                    &SessionCommand { step, ..*command },
                    &caller.identity,
                    lookup,
                ),
                Err(refusal) => no(refusal),
            };
        }
        let is_known = self.is_open(id, &caller.identity);
        let opens = matches!(command.step, SessionStep::Open { .. });
        if !is_known && (!opens || self.sessions.contains_key(&id)) {
            return no(Refusal::SessionNotFound { attempts: 0 });
        }
        if let SessionStep::Open {
            ttl_ms,
            description,
            ..
        } = &command.step
            && !is_known
        {
            let own = self
                .sessions
                .values()
                .filter(|s| s.identity == caller.identity);
            if own.count() >= SESSIONS_PER_IDENTITY_MAX || self.sessions.len() >= SESSIONS_MAX {
                return no(Refusal::LimitReached(Limit::Sessions));
            }
            let ttl_ms = (*ttl_ms).clamp(SESSION_MS_MIN, LEASE_MS_MAX);
            let session = SessionRecord {
                identity: caller.identity,
                ttl_ms,
                ends_ms: now_ms + ttl_ms,
                closed_ms: None,
                description: description.clone(),
                runs_out: false,
            };
            self.sessions.insert(id, session);
        }
        let Some(session) = self.sessions.get_mut(&id) else {
            return Outcome::Stale;
        };
        match command.step {
            SessionStep::Open { .. } => {}
            SessionStep::KeepAlive => session.ends_ms = now_ms + session.ttl_ms,
            SessionStep::Close => {
                session.closed_ms = Some(now_ms.max(1));
                return Outcome::Done;
            }
        }
        let expires_in_ms = session.ends_ms - now_ms;
        self.note_lease(expires_in_ms);
        Outcome::SessionOpen { expires_in_ms }
    }

    fn open_once(
        &mut self,
        open: &SessionCommand,
        identity: &IdentityId,
        lookup: Lookup,
    ) -> Outcome {
        match lookup {
            Lookup::New(new) => {
                let outcome = self.session(open);
                if matches!(outcome, Outcome::SessionOpen { .. }) {
                    self.keep_answer(&new, KeptAnswer::SessionOpened(open.id));
                }
                outcome
            }
            Lookup::Known(KeptState::Done(KeptAnswer::SessionOpened(id))) => {
                if !self.is_open(id, identity) {
                    return no(Refusal::SessionNotFound { attempts: 0 });
                }
                let expires_in_ms = self.sessions[&id].ends_ms - self.now_ms;
                Outcome::SessionOpenedBefore { id, expires_in_ms }
            }
            _ => Outcome::Stale,
        }
    }

    fn is_open(&self, id: SessionId, identity: &IdentityId) -> bool {
        let session = self.sessions.get(&id);
        session.is_some_and(|session| session.identity == *identity)
            && self.over_since_ms(id) > self.now_ms
    }

    /// The first ms in which a session is expired or closed.
    pub(super) fn over_since_ms(&self, id: SessionId) -> u64 {
        let session = self.sessions.get(&id);
        session.map_or(0, |session| {
            session.closed_ms.unwrap_or(session.ends_ms + 1)
        })
    }

    /// The last ms of a grant.
    pub(super) fn last_ms(&self, held: &HeldRecord) -> u64 {
        let session = held.terms.session;
        let over_ms = session.map_or(u64::MAX, |id| self.over_since_ms(id));
        held.grant.expires_ms.min(over_ms.saturating_sub(1))
    }

    /// An acquire in a session inherits the session's TTL and, by default, its description.
    pub(super) fn join_session(
        &self,
        resource: &Resource,
        attempt: &mut Attempt,
        terms: &mut Terms,
    ) -> Result<(), Refusal> {
        let Some(id) = attempt.options.session else {
            return Ok(());
        };
        let session = self.sessions.get(&id);
        let session = session.filter(|_| self.is_open(id, &resource.identity));
        let session = session.ok_or(Refusal::SessionNotFound { attempts: 0 })?;
        if self.claims(id).len() >= CLAIMS_PER_SESSION_MAX {
            return Err(Refusal::LimitReached(Limit::ClaimsPerSession));
        }
        terms.lease_ms = session.ttl_ms;
        let says = &mut attempt.description;
        if says.owner.is_none() {
            says.owner.clone_from(&session.description.owner);
        }
        if says.metadata.is_none() {
            says.metadata.clone_from(&session.description.metadata);
        }
        Ok(())
    }

    fn claims(&self, id: SessionId) -> Vec<Claim<'_>> {
        let held = self.holdings.iter().flat_map(|(resource, holding)| {
            let own = holding.held.values();
            let own = own.filter(move |held| held.terms.session == Some(id));
            own.map(move |held| (false, resource, held.grant.token))
        });
        let waiting = self.queues.iter().flat_map(|(resource, queue)| {
            let own = queue.values();
            let own = own.filter(move |waiter| waiter.terms.session == Some(id));
            own.map(move |waiter| (true, resource, waiter.ticket))
        });
        held.chain(waiting).collect()
    }

    /// The session that expired or was closed first.
    pub(super) fn first_over(&self) -> Option<SessionId> {
        let over = self
            .sessions
            .keys()
            .map(|id| (self.over_since_ms(*id), *id));
        let first = over.min()?;
        (first.0 <= self.now_ms).then_some(first.1)
    }

    /// The contended lock of that session with the lowest token.
    pub(super) fn contended_of_session(&self) -> Option<(u64, Resource)> {
        let session = self.first_over()?;
        let oldest = self.holdings.iter().filter_map(|(resource, holding)| {
            let held = holding.held.values().next()?;
            let is_wanted = self.connected.contains_key(resource) || held.terms.keys.is_some();
            (is_wanted && held.terms.session == Some(session))
                .then_some((held.grant.token, resource))
        });
        let (token, resource) = oldest.min()?;
        Some((token, resource.clone()))
    }

    /// A grant whose session has expired or was closed.
    pub(super) fn over_with_session(&self, resource: &Resource) -> Option<u64> {
        let held = &self.holding(resource)?.held;
        let all = self
            .sessions
            .keys()
            .map(|id| (self.over_since_ms(*id), *id));
        let over: BTreeSet<_> = all.filter(|(ms, _)| *ms <= self.now_ms).collect();
        let mut by_age = held
            .values()
            .filter(|held| self.last_ms(held) < self.now_ms);
        if over.len() > held.len() {
            return Some(by_age.next()?.grant.token);
        }
        over.iter().find_map(|(_, id)| {
            let own = held.values().find(|held| held.terms.session == Some(*id))?;
            Some(own.grant.token)
        })
    }

    /// Ends one grant or wait of a finished session, or drops the session if none is left.
    pub(super) fn end_one_of(&mut self, id: SessionId) {
        let first = self.claims(id).into_iter().min();
        match first.map(|(waits, resource, number)| (waits, resource.clone(), number)) {
            Some((false, resource, token)) => self.end_over(&resource, token),
            Some((true, resource, ticket)) => self.process_waiter(&resource, ticket),
            None => {
                if let Some(session) = self.sessions.remove(&id) {
                    self.tell_end(session);
                }
                self.spend();
            }
        }
    }

    /// Ends an expired grant. A grant whose session was closed counts as released.
    pub(super) fn end_over(&mut self, resource: &Resource, token: u64) {
        let resource = &self.kept_under(resource);
        let holding = self.holdings.get_mut(resource);
        let held = holding.and_then(|holding| holding.held.get_mut(&token));
        let mut how: fn(u64) -> LockChange = LockChange::Expired;
        if let Some(held) = held
            && let Some(session) = held.terms.session.and_then(|id| self.sessions.get(&id))
            && session.closed_ms.unwrap_or(session.ends_ms + 1) <= held.grant.expires_ms
        {
            if session.closed_ms.is_some() {
                how = LockChange::Released;
            } else {
                held.grant.expires_ms = session.ends_ms;
            }
        }
        self.end_grant(resource, token, how);
    }

    /// Ends a wait whose session has expired or was closed.
    pub(super) fn end_wait_of_session(&mut self, resource: &Resource, ticket: u64, over_ms: u64) {
        let Some(waiter) = self.give_up(resource, ticket, WaitEnd::SessionEnded) else {
            return;
        };
        let attempts = waiter.attempts(over_ms);
        self.charge_rest(&waiter, attempts);
        for request in waiter.requests() {
            self.due_ms.insert(request.operation, over_ms);
            self.notify(Event::WaitEnded {
                operation: request.operation,
                resource: resource.clone(),
                outcome: no(Refusal::SessionNotFound { attempts }),
            });
        }
        self.drop_kept_of(resource, &waiter);
    }
}
