//! Sessions: a session's locks and waits end when it expires or is closed.

use evermind_lock::command::{Description, KeyId, SessionId};
use evermind_lock::key_terms::Permission;
use evermind_lock::lock_event::{Forced, LockChange, WaitEnd};
use evermind_lock::names::{Owner, Resource, TenantId};
use evermind_lock::outcome::{Event, Limit, Missing, Outcome, Refusal};
use evermind_lock::record::{OperationKind, RecordKey};
use evermind_lock::session::{CloseSession, SessionCommand, SessionStep};

use super::acquire::{Attempt, Terms};
use super::idempotency::Lookup;
use super::licences::Caller;
use super::limits::shares::{has_room, text_bytes, usage};
use super::limits::{
    CLAIMS_PER_SESSION_MAX, LEASE_MS_MAX, SESSION_MS_MIN, SESSION_TEXT_BYTES_MAX, SESSIONS_MAX,
    SESSIONS_PER_TENANT_MAX,
};
use super::{Model, no};
use crate::records::{HeldRecord, KeptAnswer, KeptState, SessionRecord, TableRecord};

const NOT_FOUND: Refusal = Refusal::SessionNotFound { attempts: 0 };

impl SessionRecord {
    /// The first ms in which the session is expired or closed.
    pub(super) fn over_since_ms(&self) -> u64 {
        self.closed_ms.unwrap_or(self.ends_ms + 1)
    }

    /// The first ms in which the session's client can no longer use it.
    pub(super) fn unusable_since_ms(&self) -> u64 {
        self.over_since_ms().min(self.forced_ms.unwrap_or(u64::MAX))
    }
}

impl Model {
    pub(super) fn session_records(&self) -> impl Iterator<Item = (RecordKey, TableRecord)> {
        self.sessions.iter().map(|(id, session)| {
            let record = if let Some(additions) = self.session_additions.get(id) {
                TableRecord::SessionWith(session.clone(), additions.clone())
            } else {
                TableRecord::Session(session.clone())
            };
            (RecordKey::Session(*id), record)
        })
    }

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
        self.try_session(command).unwrap_or_else(no)
    }

    fn try_session(&mut self, command: &SessionCommand) -> Result<Outcome, Refusal> {
        let caller = self.caller(command.caller, Some((Permission::Acquire, None)))?;
        self.record_use(command.caller);
        let (id, now_ms) = (command.id, self.now_ms);
        match &command.step {
            SessionStep::Open {
                ttl_ms,
                description,
                idempotency,
            } => match self.look_up(
                &caller,
                OperationKind::OpenSession,
                false,
                idempotency.as_ref(),
            )? {
                Lookup::None => self.open(&caller, id, *ttl_ms, description)?,
                Lookup::New(new) => {
                    self.open(&caller, id, *ttl_ms, description)?;
                    self.keep_answer(&new, KeptAnswer::SessionOpened(id));
                }
                Lookup::Known(KeptState::Done(KeptAnswer::SessionOpened(id))) => {
                    let expires_in_ms = self.open_mut(id, &caller.tenant)?.ends_ms - now_ms;
                    return Ok(Outcome::SessionOpenedBefore { id, expires_in_ms });
                }
                Lookup::Known(_) => return Ok(Outcome::Stale),
            },
            SessionStep::KeepAlive | SessionStep::KeepSupervised => {
                let session = self.open_mut(id, &caller.tenant)?;
                session.ends_ms = now_ms + session.ttl_ms;
                if command.step == SessionStep::KeepSupervised {
                    self.session_additions.entry(id).or_default().is_supervised = true;
                }
            }
            SessionStep::Close | SessionStep::CloseSupervised(_) => {
                let additions = self.session_additions.get(&id);
                let is_supervised = additions.is_some_and(|session| session.is_supervised);
                let is_ignored = command.step == SessionStep::Close && is_supervised;
                let session = self.lasting_mut(id, &caller.tenant)?;
                if session.forced_ms.is_some() {
                    return Err(NOT_FOUND);
                }
                if is_ignored {
                    let expires_in_ms = session.ends_ms - now_ms;
                    self.note("supervised session not closed");
                    return Ok(Outcome::SessionOpen { expires_in_ms });
                }
                session.closed_ms = Some(now_ms.max(1));
                if let SessionStep::CloseSupervised(Some(outcome)) = &command.step {
                    self.session_additions.entry(id).or_default().outcome = Some(outcome.clone());
                }
                if is_supervised {
                    self.note("supervised session closed");
                }
                return Ok(Outcome::Done);
            }
        }
        let expires_in_ms = self.sessions[&id].ends_ms - now_ms;
        self.note_lease(expires_in_ms);
        Ok(Outcome::SessionOpen { expires_in_ms })
    }

    fn open(
        &mut self,
        caller: &Caller,
        id: SessionId,
        ttl_ms: u64,
        description: &Description,
    ) -> Result<(), Refusal> {
        if self.sessions.contains_key(&id) {
            return self.lasting_mut(id, &caller.tenant).map(drop);
        }
        let own = self.sessions.values().filter(|s| s.tenant == caller.tenant);
        let left = SESSIONS_PER_TENANT_MAX - own.clone().count();
        let count = (own.clone().count(), self.sessions.len());
        let texts = (self.sessions.values()).map(|s| (&s.tenant, text_bytes(&s.description)));
        let (texts, new) = (usage(&caller.tenant, texts), text_bytes(description));
        if left == 0
            || !has_room(count, 1, SESSIONS_MAX)
            || new > 0 && !has_room(texts, new, SESSION_TEXT_BYTES_MAX)
        {
            return Err(Refusal::LimitReached(Limit::Sessions));
        }
        if caller.prefix.is_some() && own.filter(|s| s.api_key == caller.key).count() >= left {
            return Err(Refusal::LimitReached(Limit::SessionsPerApiKey));
        }
        let ttl_ms = ttl_ms.clamp(SESSION_MS_MIN, LEASE_MS_MAX);
        self.tickets += 1;
        let session = SessionRecord {
            tenant: caller.tenant.clone(),
            number: self.tickets,
            api_key: caller.key,
            opened_ms: self.now_ms,
            ttl_ms,
            ends_ms: self.now_ms + ttl_ms,
            closed_ms: None,
            forced_ms: None,
            description: description.clone(),
            runs_out: false,
            forced_count: 0,
        };
        self.sessions.insert(id, session);
        Ok(())
    }

    /// Closes the session with a public number. An API key with a prefix may not.
    pub(super) fn force_close(&mut self, close: CloseSession, by: Option<Owner>) -> Outcome {
        let mut tenant = close.tenant;
        if let Some(key) = close.caller {
            let caller = match self.caller(key, Some((Permission::Force, None))) {
                Ok(caller) => caller,
                Err(refusal) => return no(refusal),
            };
            self.record_use(key);
            if caller.prefix.is_some() {
                return no(Refusal::Forbidden(Missing::Prefix));
            }
            tenant = caller.tenant;
        }
        let named = self.sessions.iter().find(|(_, s)| s.number == close.number);
        let id = named.map(|(id, _)| *id).ok_or(NOT_FOUND);
        let now_ms = self.now_ms;
        let session = match id.clone().and_then(|id| self.lasting_mut(id, &tenant)) {
            Ok(session) => session,
            Err(refusal) => return no(refusal),
        };
        session.runs_out = true;
        session.forced_ms = session.forced_ms.or(Some(now_ms.max(1)));
        let mut closed_ms = session.ends_ms - now_ms;
        if close.is_immediate {
            session.closed_ms = Some(now_ms.max(1));
            closed_ms = 0;
        }
        if let (Ok(id), Some(by)) = (id, by) {
            let additions = self.session_additions.entry(id).or_default();
            additions.forced_by.get_or_insert(by);
        }
        Outcome::ForceClosed { closed_ms }
    }

    /// A session of this tenant whose grants still last.
    fn lasting_mut(
        &mut self,
        id: SessionId,
        tenant: &TenantId,
    ) -> Result<&mut SessionRecord, Refusal> {
        let session = self.sessions.get_mut(&id);
        session
            .filter(|session| session.tenant == *tenant && session.over_since_ms() > self.now_ms)
            .ok_or(NOT_FOUND)
    }

    /// A session of this tenant that its client can use.
    fn open_mut(
        &mut self,
        id: SessionId,
        tenant: &TenantId,
    ) -> Result<&mut SessionRecord, Refusal> {
        let is_open = self.is_open(id, tenant);
        self.sessions
            .get_mut(&id)
            .filter(|_| is_open)
            .ok_or(NOT_FOUND)
    }

    pub(super) fn is_open(&self, id: SessionId, tenant: &TenantId) -> bool {
        let session = self.sessions.get(&id);
        session.is_some_and(|session| session.tenant == *tenant && !session.runs_out)
            && self.over_since_ms(id) > self.now_ms
    }

    /// The first ms in which a session is expired or closed.
    pub(super) fn over_since_ms(&self, id: SessionId) -> u64 {
        self.sessions
            .get(&id)
            .map_or(0, SessionRecord::over_since_ms)
    }

    /// The first ms in which the waits of a session have ended.
    pub(super) fn unusable_since_ms(&self, id: SessionId) -> u64 {
        self.sessions
            .get(&id)
            .map_or(0, SessionRecord::unusable_since_ms)
    }

    /// The last ms of a grant.
    pub(super) fn last_ms(&self, held: &HeldRecord) -> u64 {
        let session = held.terms.session;
        let last_ms = session.map_or(u64::MAX, |id| self.over_since_ms(id).saturating_sub(1));
        held.grant.expires_ms.min(last_ms)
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
        let session = session.filter(|_| self.is_open(id, &resource.tenant));
        let session = session.ok_or(NOT_FOUND)?;
        let held = self
            .holdings
            .values()
            .flat_map(|holding| holding.held.values());
        let waiting = self.queues.values().flat_map(|queue| queue.values());
        let claims = held
            .map(|held| &held.terms)
            .chain(waiting.map(|waiter| &waiter.terms));
        if claims.filter(|terms| terms.session == Some(id)).count() >= CLAIMS_PER_SESSION_MAX {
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

    /// Removes a grant whose lease expired or whose session ended. The event has the earlier cause.
    pub(super) fn remove_expired_grant(&mut self, resource: &Resource, token: u64) {
        let resource = &self.kept_under(resource);
        let holding = self.holdings.get_mut(resource);
        let held = holding.and_then(|holding| holding.held.get_mut(&token));
        let mut how: fn(u64) -> LockChange = LockChange::Expired;
        let mut is_expired = true;
        let mut additions = None;
        // A grant whose stage has lapsed ends as released, but with its lock delay.
        if let Some(held) = held.as_deref()
            && let Some(pending) = held.pending()
        {
            let stage = held.terms.stage.as_ref();
            let outcome = match &pending.outcome {
                Some(sent) if !sent.is_success => Some(sent.clone()),
                _ => stage.and_then(|stage| stage.lapse(self.now_ms)),
            };
            let count = held.terms.key_count() as usize;
            let first_event = self.lock_events.len();
            self.note("pending release after a lapse");
            self.remove_grant(resource, token, LockChange::Released(token), true);
            for event in &mut self.lock_events[first_event..][..count] {
                event.outcome.clone_from(&outcome);
            }
            return;
        }
        if held
            .as_ref()
            .is_some_and(|held| held.grant.holder.is_released())
        {
            (how, is_expired) = (LockChange::Released, false);
        } else if let Some(held) = held
            && let Some(id) = held.terms.session
            && let Some(session) = self.sessions.get(&id)
            && session.over_since_ms() <= held.grant.expires_ms
        {
            match session.closed_ms {
                Some(_) => (how, is_expired) = (LockChange::Released, false),
                None => held.grant.expires_ms = session.ends_ms,
            }
            if session.forced_ms.is_some() {
                how = LockChange::ForceReleased;
            }
            additions = self.session_additions.get(&id).cloned();
        }
        self.remove_grant(resource, token, how(token), is_expired);
        let Some(additions) = additions else { return };
        if let Some(by) = additions.forced_by {
            self.tell_cause(token, &Forced { by, reason: None });
        }
        for event in &mut self.lock_events {
            if event.change == LockChange::Released(token) {
                event.outcome.clone_from(&additions.outcome);
            }
        }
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
