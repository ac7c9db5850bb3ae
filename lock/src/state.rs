//! The state of the lock table, divided into stores.
//!
//! Each store keeps its records, its indexes, and the keys changed since the last
//! [`crate::table::LockTable::take_changes`]. Stores do not access each other:
//! [`crate::transition`] coordinates them.

use accounts::Accounts;
use accounts::revocations::Revocations;
use audit_log::AuditLog;
use cluster::Cluster;
use dedup::Requests;
use dedup::node_records::NodeRecords;
use freezes::Freezes;
use locks::Locks;
use locks::attachments::Attachments;
use locks::descriptions::Descriptions;
use locks::forced_releases::ForcedReleases;
use locks::grant::{Grant, remaining_ms};
use locks::hold_off::HoldOff;
use locks::lock::Lock;
use locks::pinned_limits::LimitOverrides;
use locks::waiter::Waiter;
use logouts::LogoutLists;
use receipts::{ReceiptKey, Receipts};
use sessions::Sessions;

use crate::claim::LockMode;
use crate::cluster_version::CLUSTER_VERSION_6;
use crate::collections::{CowMap, HashKey};
use crate::conditional::{ReceiptId, TargetState};
use crate::freeze::{FreezeRecord, FreezeView};
use crate::ids::{NodeId, SessionId};
use crate::job_outcome::JobOutcome;
use crate::key_set::KeySet;
use crate::lineage::Lineage;
use crate::lock_event::{
    AcquireParams, EventDetails, Forced, LockChange, LockEvent, LockUse, WaitEnd,
};
use crate::names::{Holder, Owner, Resource, TenantId};
use crate::outcome::Refusal;

pub(crate) mod accounts;
pub(crate) mod audit_log;
pub(crate) mod changed;
pub(crate) mod cluster;
pub(crate) mod dedup;
pub(crate) mod freezes;
pub(crate) mod locks;
pub(crate) mod logouts;
pub(crate) mod receipts;
pub(crate) mod roster;
pub(crate) mod sessions;
mod tenant_usage;

#[derive(Debug)]
pub(crate) struct State {
    /// Cluster time, in ms. Never decreases.
    pub(crate) now_ms: u64,
    /// The cluster's date, in ms since 1970: see [`crate::table::LockTable::wall_ms`].
    pub(crate) wall_ms: u64,
    pub(crate) locks: Locks,
    pub(crate) attachments: Attachments,
    pub(crate) requests: Requests,
    pub(crate) node_records: NodeRecords,
    pub(crate) accounts: Accounts,
    pub(crate) revocations: Revocations,
    pub(crate) cluster: Cluster,
    pub(crate) lineage: Lineage,
    pub(crate) hold_off: HoldOff,
    pub(crate) audit_log: AuditLog,
    pub(crate) descriptions: Descriptions,
    pub(crate) forced_releases: ForcedReleases,
    pub(crate) sessions: Sessions,
    pub(crate) pinned_limits: LimitOverrides,
    pub(crate) logouts: LogoutLists,
    pub(crate) freezes: Freezes,
    pub(crate) receipts: Receipts,
    /// The lock events emitted by the log entry being applied. Not replicated.
    pub(crate) lock_events: Vec<LockEvent>,
}

#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub(crate) holder: &'a Holder,
    pub(crate) mode: LockMode,
    pub(crate) keys: Option<&'a KeySet>,
    /// The queue entry of the acquire request, if the event concerns an acquire.
    pub(crate) waiter: Option<&'a Waiter>,
    pub(crate) held_ms: Option<u64>,
}

impl<'a> Subject<'a> {
    pub(crate) fn holder(holder: &'a Holder, mode: LockMode, keys: Option<&'a KeySet>) -> Self {
        Self {
            holder,
            mode,
            keys,
            waiter: None,
            held_ms: None,
        }
    }

    pub(crate) fn waiter(waiter: &'a Waiter) -> Self {
        Self {
            waiter: Some(waiter),
            ..Self::holder(&waiter.holder, waiter.mode(), waiter.keys())
        }
    }
}

impl State {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self {
            now_ms: 0,
            wall_ms: 0,
            locks: Locks::new(),
            attachments: Attachments::default(),
            requests: Requests::new(hash_key),
            node_records: NodeRecords::default(),
            accounts: Accounts::new(hash_key),
            revocations: Revocations::default(),
            cluster: Cluster::default(),
            lineage: Lineage::default(),
            hold_off: HoldOff::default(),
            audit_log: AuditLog::new(hash_key),
            descriptions: Descriptions::new(hash_key),
            forced_releases: ForcedReleases::default(),
            sessions: Sessions::new(hash_key),
            pinned_limits: LimitOverrides::new(hash_key),
            logouts: LogoutLists::restore(CowMap::new(hash_key)),
            freezes: Freezes::default(),
            receipts: Receipts::restore(CowMap::new(hash_key)),
            lock_events: Vec::new(),
        }
    }

    /// Returns `true` if every node derives the events of cluster version 6 from an entry.
    pub(crate) fn has_version_6(&self) -> bool {
        self.cluster.settings().cluster_version >= CLUSTER_VERSION_6
    }

    /// Emits a lock event for each key of a grant or wait. `lead` is the lock of the first key, or
    /// the granted member of a pool.
    pub(crate) fn emit_event(&mut self, lead: &Resource, subject: Subject<'_>, change: LockChange) {
        let description = self.descriptions.get(lead, subject.holder);
        let has_details = description.is_some() || subject.mode != LockMode::Exclusive;
        let asked = subject.waiter.map(|waiter| waiter.params(description));
        let is_arrival = matches!(change, LockChange::Queued(_) | LockChange::Granted(..));
        let request = subject
            .waiter
            .filter(|_| is_arrival && self.has_version_6());
        let api_key = request.and_then(|waiter| Some(waiter.attached.last()?.caller));
        for resource in lead.each(subject.keys) {
            if matches!(change, LockChange::WaitEnded(_, WaitEnd::OtherMember))
                && *resource == *lead
            {
                continue;
            }
            let asked = asked.map(|asked| AcquireParams {
                is_frozen: self.freezes.is_frozen(&resource),
                ..asked
            });
            self.lock_events.push(LockEvent {
                resource: resource.into_owned(),
                change,
                at_ms: self.now_ms,
                held_ms: subject.held_ms,
                details: has_details.then(|| {
                    let description = description.cloned().unwrap_or_default();
                    Box::new(EventDetails::Client(description, subject.mode))
                }),
                asked: asked.unwrap_or_default(),
                outcome: None,
                api_key,
            });
        }
    }

    /// Emits a lock event that carries no details of a holder or waiter.
    pub(crate) fn note_lock(
        &mut self,
        resource: &Resource,
        change: LockChange,
        asked: AcquireParams,
    ) {
        self.lock_events.push(LockEvent {
            resource: resource.clone(),
            change,
            at_ms: self.now_ms,
            held_ms: None,
            details: None,
            asked: AcquireParams {
                is_frozen: self.freezes.is_frozen(resource),
                ..asked
            },
            outcome: None,
            api_key: None,
        });
    }

    /// Emits an event for each key of a grant, which says that `by` has let it pass a freeze.
    pub(crate) fn note_admission(
        &mut self,
        resource: &Resource,
        keys: Option<&KeySet>,
        fencing_token: u64,
        by: &Owner,
    ) {
        for lock in resource.each(keys) {
            self.lock_events.push(LockEvent {
                resource: lock.into_owned(),
                change: LockChange::Admitted(fencing_token),
                at_ms: self.now_ms,
                held_ms: None,
                details: Some(Box::new(EventDetails::Admission(by.clone()))),
                asked: AcquireParams::default(),
                outcome: None,
                api_key: None,
            });
        }
    }

    /// Adds the outcome of a job to the events of `change` that begin at the index `first`.
    pub(crate) fn note_outcome(
        &mut self,
        first: usize,
        change: LockChange,
        outcome: Option<&JobOutcome>,
    ) {
        let events = self.lock_events[first..].iter_mut();
        for event in events.take_while(|event| event.change == change) {
            event.outcome = outcome.cloned();
        }
    }

    /// Adds the cause to the events of a forced release that begin at the index `first`.
    pub(crate) fn note_forced(&mut self, first: usize, fencing_token: u64, forced: &Forced) {
        let change = LockChange::ForceReleased(fencing_token);
        let events = self.lock_events[first..].iter_mut();
        for event in events.take_while(|event| event.change == change) {
            let description = event.description().cloned().unwrap_or_default();
            let details = EventDetails::Forced(description, event.mode(), forced.clone());
            event.details = Some(Box::new(details));
        }
    }

    /// Emits the outcome of work under a grant that goes on.
    pub(crate) fn note_finished(
        &mut self,
        lead: &Resource,
        subject: Subject<'_>,
        fencing_token: u64,
        outcome: &JobOutcome,
    ) {
        let (change, first) = (LockChange::Finished(fencing_token), self.lock_events.len());
        self.emit_event(lead, subject, change);
        self.note_outcome(first, change, Some(outcome));
    }

    /// Returns the freeze that refuses a new stage of `holder`'s grant: of several, the last to end.
    pub(crate) fn stage_freeze(&self, resource: &Resource, holder: &Holder) -> Option<FreezeView> {
        let (lock, grant) = self.held_by(resource, holder).ok()?;
        // A grant that is younger than a freeze comes from an admission, which has passed every
        // freeze of that moment.
        let is_in_the_way = |record: &FreezeRecord| {
            let since_ms = record.freeze().map(|freeze| freeze.since_ms);
            record.is_in_force(self.now_ms) && since_ms >= Some(grant.origin.granted_ms)
        };
        let locks: Vec<_> = resource.each(lock.grants.keys()).collect();
        let freezes = locks.iter().flat_map(|lock| self.freezes.covering(lock));
        let freezes = freezes.filter(|(_, record)| is_in_the_way(record));
        let (id, last) =
            freezes.max_by_key(|(_, record)| record.freeze().map(|freeze| freeze.until_ms))?;
        last.view(id, self.now_ms)
    }

    /// Updates the session index with the session-held locks that have become contended or
    /// uncontended.
    #[inline]
    pub(crate) fn index_contentions(&mut self) {
        if !self.locks.contentions.is_empty() {
            for change in self.locks.contentions.drain(..) {
                self.sessions.note_contention(change);
            }
        }
    }

    /// Removes an expired or closed session that has no locks or waits left.
    pub(crate) fn remove_session(&mut self, id: SessionId) {
        let Some(session) = self.sessions.remove(id) else {
            return;
        };
        self.lock_events.push(LockEvent {
            change: LockChange::SessionEnded(session.end()),
            resource: Resource::of_tenant(session.tenant),
            at_ms: self.now_ms,
            held_ms: None,
            details: Some(Box::new(EventDetails::Client(
                session.description,
                LockMode::Exclusive,
            ))),
            asked: AcquireParams::default(),
            outcome: None,
            api_key: None,
        });
    }

    /// Emits a statistics event if `refusal` shows that a client tried to extend or release a lock
    /// that it does not hold.
    pub(crate) fn note_if_late(&mut self, resource: &Resource, refusal: &Refusal) {
        if matches!(refusal, Refusal::LockNotFound | Refusal::NotOwner) {
            let change = LockChange::Used(LockUse::CameTooLate);
            self.note_lock(resource, change, AcquireParams::default());
        }
    }

    /// Returns the lock and the holder's grant, or a refusal if `holder` does not hold the lock.
    pub(crate) fn held_by(
        &self,
        resource: &Resource,
        holder: &Holder,
    ) -> Result<(&Lock, &Grant), Refusal> {
        let lock = self.locks.get(resource);
        if let Some(lock) = lock
            && let Some(grant) = lock.grants.of(holder)
        {
            return Ok((lock, grant));
        }
        let forced = self.forced_releases.refusal(resource, holder, self.now_ms);
        let is_free = || {
            lock.is_none_or(|lock| {
                let mut grants = lock.grants.iter();
                let is_held = grants.any(|grant| self.end_ms(lock, grant) >= self.now_ms);
                !is_held && lock.queue.of(holder).is_none()
            })
        };
        Err(forced.unwrap_or_else(|| {
            if is_free() {
                Refusal::LockNotFound
            } else {
                Refusal::NotOwner
            }
        }))
    }

    /// Returns `true` if `keys` is a multi-key request, and `holder` already holds or waits for one
    /// of these keys as part of a different set of keys. Only the tenant of `resource` is
    /// used.
    #[inline]
    pub(crate) fn has_other_keys(
        &self,
        resource: &Resource,
        holder: &Holder,
        keys: Option<&KeySet>,
    ) -> bool {
        keys.is_some_and(|keys| {
            keys.iter().any(|key| {
                let resource = resource.with_key(key);
                self.granted_member(&resource, holder).is_some()
                    || self.locks.get(&resource).is_some_and(|lock| {
                        let held = lock.grants.of(holder).map(|_| lock.grants.keys());
                        let own = held.or_else(|| lock.queue.of(holder).map(Waiter::keys));
                        own.is_some_and(|own| own != Some(keys))
                    })
            })
        })
    }

    /// Returns the lock that `holder` got from a pool to which `resource` belongs.
    #[inline]
    pub(crate) fn granted_member(&self, resource: &Resource, holder: &Holder) -> Option<Resource> {
        self.locks.index.pool_grants.of_holder(resource, holder)
    }

    /// Returns all keys of `holder`'s multi-key grant or wait on a lock; `None` for a single key.
    pub(crate) fn keys_of(&self, resource: &Resource, holder: &Holder) -> Option<&KeySet> {
        let lock = self.locks.get(resource)?;
        match lock.grants.of(holder) {
            Some(_) => lock.grants.keys(),
            None => lock.queue.of(holder)?.keys(),
        }
    }

    /// Returns `true` if a node has waiting requests that prevent its removal from the cluster.
    /// Disconnected requests are ignored, because a client could otherwise block the removal
    /// indefinitely.
    pub(crate) fn has_requests_of(&self, node: NodeId) -> bool {
        self.attachments.has_attached_of(node)
    }

    /// Returns `true` if an acquire is still queued although its client has reported that it no
    /// longer awaits the response.
    #[inline]
    pub(crate) fn has_settled_waits(&self) -> bool {
        crate::mutant!(SettledWaitGranted: return false);
        self.requests.clients.has_settled_waits()
    }

    /// Returns `true` if a request is still queued although its node has failed, its API key is no
    /// longer valid, or its client has abandoned it.
    #[inline]
    pub(crate) fn has_cancelled_requests(&self) -> bool {
        self.attachments.has_stale() || !self.revocations.is_empty() || self.has_settled_waits()
    }

    /// Returns the cluster time after which a grant expires, in ms.
    pub(crate) fn end_ms(&self, lock: &Lock, grant: &Grant) -> u64 {
        self.sessions.end_ms(&lock.grants, grant)
    }

    /// Returns the remaining time of a grant, in ms; `None` if its client no longer holds it.
    pub(crate) fn left_ms(&self, resource: &Resource, fencing_token: u64) -> Option<u64> {
        let lock = self.locks.get(resource)?;
        let grant = lock.grants.with_token(fencing_token)?;
        let end_ms = self.end_ms(lock, grant);
        let session = lock.grants.options_of(fencing_token).session;
        let is_held = end_ms >= self.now_ms
            && !grant.holder.is_released()
            && session.is_none_or(|id| self.sessions.waits_over_ms(id) > self.now_ms);
        is_held.then(|| remaining_ms(end_ms, self.now_ms))
    }

    /// Returns the fencing token of the oldest unexpired grant, and the grant's remaining time in
    /// ms.
    pub(crate) fn reported_grant(&self, lock: &Lock) -> Option<(u64, u64)> {
        let (token, end_ms) = lock
            .grants
            .reported_grant(self.now_ms, |grant| self.end_ms(lock, grant))?;
        Some((token, remaining_ms(end_ms, self.now_ms)))
    }

    /// Returns the state of a lock, or of one of its receipts. A lock is foreign while its expired
    /// grant has not been removed.
    pub(crate) fn target_state(
        &self,
        resource: &Resource,
        receipt: Option<ReceiptId>,
    ) -> TargetState {
        if let Some(id) = receipt {
            let key = ReceiptKey::new(resource, id);
            return self.receipts.state(&key, self.now_ms);
        }
        let lock = self.locks.get(resource);
        if let Some(lock) = lock
            && let Some((fencing_token, left_ms)) = self.reported_grant(lock)
        {
            let expires_at_ms = self.now_ms.saturating_add(left_ms);
            return match lock.grants.value() {
                Some(value) => TargetState::Stored {
                    fencing_token,
                    value: value.clone(),
                    expires_at_ms,
                },
                None => TargetState::Foreign {
                    expires_at_ms: Some(expires_at_ms),
                },
            };
        }
        let is_free = lock.is_none_or(|lock| {
            lock.is_free_for(self.locks.next_ticket())
                && lock.check_kind(LockMode::Exclusive).is_ok()
        });
        if is_free && !self.freezes.is_frozen(resource) {
            return TargetState::Free;
        }
        TargetState::Foreign {
            expires_at_ms: None,
        }
    }

    /// Returns `true` if a lock can be granted now, or if a disconnect, a revoked API key, an
    /// abandoned acquire, an ended session or a freeze still needs cleanup.
    pub(crate) fn has_pending_work(&self) -> bool {
        !self.locks.index.grantable.is_empty()
            || self.has_cancelled_requests()
            || self.has_ended_session(None)
            || !self.freezes.index.unswept.is_empty()
    }

    /// Returns the earliest expiry of a lease, session, freeze or queue entry. Deduplication records are
    /// excluded, so that their expiry causes no log writes in an idle cluster.
    pub(crate) fn first_deadline_ms(&self) -> Option<u64> {
        let session_ms = self.sessions.index.ends.first(None).map(|(_, ms, _)| ms);
        let first_ms = self.locks.index.first_deadline_ms();
        let freeze_ms = self.freezes.first_end_ms();
        first_ms
            .into_iter()
            .chain(session_ms)
            .chain(freeze_ms)
            .min()
    }

    /// Returns `true` if `tenant` (any tenant if `None`) has an expired or closed session that is
    /// not yet removed.
    pub(crate) fn has_ended_session(&self, tenant: Option<&TenantId>) -> bool {
        self.sessions.index.ends.due(tenant, self.now_ms).is_some()
    }

    /// Returns `true` if any expiry or grant is overdue.
    pub(crate) fn has_backlog(&self) -> bool {
        self.has_pending_work() || self.first_deadline_ms().is_some_and(|ms| ms < self.now_ms)
    }
}
