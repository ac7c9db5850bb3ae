//! Creation, renewal and removal of grants.
//!
//! When a grant ends, the same log entry normally passes the lock to the next waiter. That is a
//! *hand-off*. If the entry has no budget left, the lock stays free and reserved for the waiter,
//! and the [backlog](super::backlog) makes the grant.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Transition;
use crate::claim::{ClaimOptions, GrantSource, LockMode};
use crate::ids::{KeyId, OpId, SessionId};
use crate::key_set::KeySet;
use crate::lock_event::{AcquireParams, LockChange, WaitEnd};
use crate::names::{Holder, Resource};
use crate::outcome::{Granted, HeldReason, Outcome};
use crate::state::Subject;
use crate::state::dedup::record::Answer;
use crate::state::locks::grant::{Grant, Origin, SoleRequest, length};
use crate::state::locks::lock::Lock;
use crate::state::locks::waiter::{Waiter, WaitingRequest};
use crate::state::sessions::SessionClaim;

pub(crate) struct NewGrant {
    /// The response for the acquire in the log entry being applied, if that acquire got the grant.
    pub(crate) answer: Option<Outcome>,
    /// True if the next waiter can be granted as well.
    has_room_for_next: bool,
}

impl Transition<'_> {
    /// Ends a grant before its time, and passes the lock to the next waiter. `ended` builds the event to
    /// emit.
    pub(crate) fn end_grant(
        &mut self,
        resource: &Resource,
        fencing_token: u64,
        ended: fn(u64) -> LockChange,
    ) {
        self.remove_grant(resource, fencing_token, ended(fencing_token), false);
    }

    /// Sets the remaining time of a grant.
    #[inline]
    pub(crate) fn set_lease(
        &mut self,
        resource: &Resource,
        holder: &Holder,
        fencing_token: u64,
        options: &ClaimOptions,
        left_ms: u64,
    ) {
        let now_ms = self.now_ms();
        let keys = options.keys.all();
        self.state
            .locks
            .extend(resource, holder, now_ms.saturating_add(left_ms), now_ms);
        self.state.hold_off.note_grant(now_ms, left_ms, options);
        let change = LockChange::Extended(fencing_token);
        let subject = Subject::holder(holder, options.mode, keys);
        self.state
            .emit_event(&resource.first_lock(keys), subject, change);
    }

    /// Removes a grant, emits `change`, and passes the lock to the next waiter. If the grant has expired,
    /// its lock delay comes first.
    pub(super) fn remove_grant(
        &mut self,
        resource: &Resource,
        fencing_token: u64,
        change: LockChange,
        is_expired: bool,
    ) {
        let keys = self.state.locks.keys_of_grant(resource, fencing_token);
        let keys = keys.as_ref();
        let resource = &*resource.first_lock(keys);
        self.spend_units(keys.map_or(1, KeySet::count));
        let pool_size = self.state.locks.pool_size(resource);
        let session = self.session_of(resource, fencing_token);
        let locks = &mut self.state.locks;
        let (removed, has_waiters) =
            locks.end_grant(resource, keys, fencing_token, is_expired, self.state.now_ms);
        if let Some((holder, mode, origin)) = removed {
            if let Some(session) = session {
                let claim = SessionClaim::grant(resource, fencing_token, mode);
                self.state.sessions.end(session, &claim);
            }
            let subject = Subject::holder(&holder, mode, keys);
            if holder.is_forced() {
                // The forced release has already reported the end of the grant.
                let change = LockChange::DelayEnded(fencing_token);
                self.state.emit_event(resource, subject, change);
            } else {
                let held_ms = Some(origin.held_ms(self.now_ms()));
                let subject = Subject { held_ms, ..subject };
                self.state.emit_event(resource, subject, change);
            }
            self.state.descriptions.remove(resource, &holder);
            match keys {
                None if has_waiters => drop(self.grant_next(resource, None)),
                None => {}
                Some(keys) => self.grant_each(resource, keys),
            }
            // A grant from a pool costs one unit for each member, which can use up the budget. That
            // cost is charged last, so that it does not postpone the hand-off.
            self.spend_units(pool_size);
        } else if self.state.locks.end_delay(resource, fencing_token) {
            let change = LockChange::DelayEnded(fencing_token);
            self.state
                .note_lock(resource, change, AcquireParams::default());
            self.grant_next(resource, None);
        }
    }

    /// After a multi-key grant is removed, offers each freed key to the next waiter in that key's
    /// queue. Serves the oldest waiter first, and stops when the work budget is used up. The oldest
    /// waiter is served even without budget, if the log entry has a free hand-off left.
    fn grant_each(&mut self, lead: &Resource, keys: &KeySet) {
        let locks = &self.state.locks;
        let next = lead.each(Some(keys)).filter_map(|resource| {
            let ticket = locks.get(&resource)?.grantable()?;
            Some((ticket, resource))
        });
        let next: BTreeSet<_> = next.collect();
        let budget = self.budget;
        if budget == 0 && self.free_hand_offs > 0 {
            self.free_hand_offs -= 1;
            self.budget = 1;
        }
        for (_, resource) in &next {
            self.grant_next(resource, None);
        }
        // If the free hand-off was not needed, take its unit back, so that it pays for no other
        // work.
        self.budget = self.budget.min(budget);
    }

    fn session_of(&self, resource: &Resource, fencing_token: u64) -> Option<SessionId> {
        if self.state.sessions.is_empty() {
            return None;
        }
        let lock = self.state.locks.get(resource)?;
        lock.grants.options_of(fencing_token).session
    }

    /// Returns a new grant's lease expiry, and the remaining time of its lease or session, in ms.
    fn lease_of(&self, waiter: &Waiter) -> (u64, u64) {
        let now_ms = self.now_ms();
        let Some(session) = waiter.session() else {
            return (now_ms.saturating_add(waiter.lease_ms), waiter.lease_ms);
        };
        let max_hold_ms = waiter.options().max_hold_ms;
        crate::mutant!(SessionIgnoresMaxHold: let max_hold_ms = None::<u64>);
        let expires_at_ms = max_hold_ms.map_or(u64::MAX, |ms| now_ms.saturating_add(ms));
        let session_ms = self.state.sessions.over_ms(session).saturating_sub(1);
        let left_ms = session_ms.min(expires_at_ms).saturating_sub(now_ms);
        (expires_at_ms, left_ms)
    }

    /// Grants a lock to successive compatible waiters until the log entry's work budget is used up.
    /// If the request with the id `answering` is among them, its grant is returned. All other
    /// granted requests are notified through events.
    pub(crate) fn grant_next(
        &mut self,
        resource: &Resource,
        answering: Option<OpId>,
    ) -> Option<Outcome> {
        let mut answer = None;
        while self.budget > 0
            && let Some(ticket) = self.state.locks.get(resource).and_then(Lock::grantable)
        {
            crate::mutant!(PoolWaitsForFirstMember: if self.state.locks.get(resource)?.is_later_member(resource, ticket) { break });
            if self.park_if_frozen(resource) {
                break;
            }
            let lead = self.state.locks.lead_of_wait(resource, ticket);
            let resource = lead.as_ref().unwrap_or(resource);
            // 1. The wait may have expired since. Then remove its expired parts, and choose again.
            if !(self.is_current(resource, ticket) || crate::mutant!(GrantToExpiredWait)) {
                self.expire_due_wait(resource, ticket);
                continue;
            }
            // 2. A multi-key waiter needs its other keys too. If one of them is frozen, and the
            //    sweep has not suspended the waiter yet, suspend it now and choose again.
            if lead.is_some() && self.update_suspension(resource, ticket) {
                continue;
            }
            let member = lead.as_ref().and_then(|lead| self.member_for(lead, ticket));
            if member.is_none() && !self.state.locks.is_ready(resource, ticket) {
                if !self.has_timed_out_on_held_key(resource, ticket) {
                    break;
                }
                self.expire_due_wait(resource, ticket);
                continue;
            }
            crate::mutant!(GrantToDeadWaiter: let ticket = self.first_ticket(resource, ticket));
            crate::mutant!(FifoBypass: let ticket = self.last_ticket(resource, ticket));
            let Some(waiter) = self.leave(resource, ticket) else {
                break;
            };
            let budget = self.budget;
            self.spend_units(waiter.key_count());
            crate::mutant!(HandOffGrantsTwo: self.wake_second(resource));
            let grant = match &member {
                Some(member) => self.grant_member(resource, member, &waiter, answering),
                None => self.grant(resource, &waiter, Some(ticket), answering),
            };
            answer = answer.or(grant.answer);
            if waiter.mode() == LockMode::Shared && self.free_readers > 0 {
                self.free_readers -= 1;
                self.budget = budget;
            }
            // 3. Continue only if the next waiter is compatible with this grant.
            if !grant.has_room_for_next {
                break;
            }
        }
        answer
    }

    /// Grants a connected waiter whose locks have room for it, whatever their queues and freezes are.
    /// For a pool, `resource` is the member to grant.
    pub(crate) fn grant_out_of_turn(&mut self, resource: &Resource, ticket: u64) {
        let lead = self.state.locks.lead_of_wait(resource, ticket);
        let lead = lead.as_ref().unwrap_or(resource);
        let waiter = self.leave(lead, ticket).expect("the ticket waits");
        let mut waiter = Arc::unwrap_or_clone(waiter);
        waiter
            .options
            .get_or_insert_default()
            .set_source(GrantSource::Admission(ticket));
        self.spend_units(waiter.key_count());
        match waiter.pool() {
            Some(_) => self.grant_member(lead, resource, &waiter, None),
            None => self.grant(lead, &waiter, Some(ticket), None),
        };
    }

    /// Returns the member that a waiter gets now, if it waits for a pool.
    fn member_for(&self, lead: &Resource, ticket: u64) -> Option<Resource> {
        let pool = self.state.locks.waiter(lead, ticket)?.pool()?;
        self.state.choose_member(lead, pool, ticket)
    }

    /// Grants a member of its pool to a waiter that has left the queues.
    fn grant_member(
        &mut self,
        lead: &Resource,
        member: &Resource,
        waiter: &Waiter,
        answering: Option<OpId>,
    ) -> NewGrant {
        self.state
            .descriptions
            .move_to(lead, member, &waiter.holder);
        let grant = self.grant(member, waiter, Some(waiter.ticket), answering);
        let change = LockChange::WaitEnded(waiter.ticket, WaitEnd::OtherMember);
        self.state
            .emit_event(member, Subject::waiter(waiter), change);
        grant
    }

    /// Returns `true` if a wait has timed out while one of its keys is still held. Such a wait
    /// cannot be granted, even after all overdue expiries are processed.
    fn has_timed_out_on_held_key(&self, lead: &Resource, ticket: u64) -> bool {
        let state = &*self.state;
        let is_held = |lock| state.reported_grant(lock).is_some();
        state.locks.waiter(lead, ticket).is_some_and(|waiter| {
            waiter.ends_ms() < state.now_ms
                && lead
                    .each(waiter.keys())
                    .any(|key| state.locks.get(&key).is_some_and(is_held))
        })
    }

    /// Grants a lock to a client that is not in the queue. The client's first attempt must already
    /// be charged to the quota. If the client waited, `ticket` is the queue ticket that it had. For a
    /// pool, `resource` is the chosen member.
    pub(crate) fn grant(
        &mut self,
        resource: &Resource,
        waiter: &Waiter,
        ticket: Option<u64>,
        answering: Option<OpId>,
    ) -> NewGrant {
        let now_ms = self.now_ms();
        let attempts = waiter.attempts(now_ms);
        self.forget_forced_releases(resource, waiter);
        // Tokens rise with every grant, so a resource can reject the write of an earlier holder.
        let fencing_token = self.state.locks.issue_token();

        // 1. Detached requests whose nodes may still return are answered too. The others have lost
        //    their position: if a client is there after all, its node resumes the wait.
        let (lost, returning): (Vec<_>, Vec<_>) = waiter
            .detached
            .iter()
            .partition(|request| self.state.node_records.is_lost(request.operation, now_ms));

        // 2. If only one request gets the grant, and its client disconnects before it reads the
        //    response, nobody knows of the grant, so the lock is released. If several requests get
        //    it, any of their clients may be using the lock, so no disconnect releases it.
        let release_on_disconnect = match waiter.attached.as_slice() {
            [only] if returning.is_empty() => sole_request(only, waiter),
            _ => None,
        };
        let (expires_at_ms, left_ms) = self.lease_of(waiter);
        // Only a seeded bug grants a lock to a waiter without a connected request.
        let newest = waiter.attached.last();
        let grant = Grant {
            holder: waiter.holder.clone(),
            fencing_token,
            expires_at_ms,
            release_on_disconnect,
            fifo: waiter.fifo,
            attempts: u16::try_from(attempts).expect("the attempt count fits u16"),
            length_ms: length(waiter.lease_ms),
            origin: Origin {
                api_key: newest.map_or(KeyId(0), |request| request.caller),
                granted_ms: now_ms,
            },
        };
        crate::mutant!(EarlyExpiry: let grant = super::mutated::shortened(grant, waiter.lease_ms));
        if let Some(session) = waiter.session() {
            let claim = SessionClaim::grant(resource, fencing_token, waiter.mode());
            self.state.sessions.add(session, claim);
        }
        let has_room_for_next = self.state.locks.grant(resource, grant, waiter);
        let change = LockChange::Granted(fencing_token, ticket);
        let subject = Subject {
            keys: waiter.granted_keys(),
            ..Subject::waiter(waiter)
        };
        self.state.emit_event(resource, subject, change);
        self.state
            .hold_off
            .note_grant(now_ms, left_ms, waiter.options());
        self.charge(waiter.bill(), attempts);

        // 3. Answer the requests. The entry's own is answered by its decision.
        let mut answer = None;
        for request in waiter.attached.iter().chain(returning) {
            let granted = Outcome::Granted(Granted {
                holder: waiter.holder.clone(),
                fencing_token,
                expires_in_ms: left_ms,
                waited_ms: now_ms - request.since_ms,
                attempts,
                member: waiter.pool().map(|_| resource.key.clone()),
            });
            if answering == Some(request.operation) {
                answer = Some(granted);
            } else {
                self.end_wait(resource, request.operation, granted);
            }
        }
        for request in lost {
            let keys = Some(&waiter.options().keys);
            let refusal = self.lock_held(resource, keys, HeldReason::Detached, attempts);
            self.end_wait(resource, request.operation, Outcome::Refused(refusal));
        }

        // 4. If a request is retried after the lock was released, it must not get the lock a second
        //    time. So store the answer for every request of the wait, including the lost ones.
        let kept = Answer::Granted {
            holder: waiter.holder.clone(),
            fencing_token,
            attempts,
        };
        self.resolve_all(resource, waiter, &kept);
        NewGrant {
            answer,
            has_room_for_next,
        }
    }
}

fn sole_request(request: &WaitingRequest, waiter: &Waiter) -> Option<SoleRequest> {
    let own = request.name.as_ref();
    let others = waiter.request_ids.iter();
    let others = others.filter(|key| Some(*key) != own);
    let keys = own.into_iter().chain(others).cloned();
    SoleRequest::new(request.operation, keys.collect())
}
