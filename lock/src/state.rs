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
use locks::Locks;
use locks::attachments::Attachments;
use locks::descriptions::Descriptions;
use locks::forced_releases::ForcedReleases;
use locks::grant::Grant;
use locks::hold_off::HoldOff;
use locks::lock::Lock;
use locks::pinned_limits::PinnedLimits;
use locks::waiter::Waiter;
use sessions::Sessions;

use crate::claim::LockMode;
use crate::collections::HashKey;
use crate::ids::SessionId;
use crate::key_set::LockKeys;
use crate::lock_event::{AcquireParams, LockChange, LockEvent, LockUse};
use crate::names::{Holder, Resource};
use crate::outcome::Refusal;

pub(crate) mod accounts;
pub(crate) mod audit_log;
pub(crate) mod changed;
pub(crate) mod cluster;
pub(crate) mod dedup;
pub(crate) mod locks;
pub(crate) mod sessions;
mod shares;

/// All stores of the lock table, and the current time.
#[derive(Debug)]
pub(crate) struct State {
    /// Cluster time, in ms. Never decreases.
    pub(crate) now_ms: u64,
    /// The latest wall-clock time in any applied log entry, in ms since 1970.
    pub(crate) wall_ms: u64,
    pub(crate) locks: Locks,
    pub(crate) attachments: Attachments,
    pub(crate) requests: Requests,
    pub(crate) node_records: NodeRecords,
    pub(crate) accounts: Accounts,
    pub(crate) revocations: Revocations,
    pub(crate) cluster: Cluster,
    pub(crate) hold_off: HoldOff,
    pub(crate) audit_log: AuditLog,
    pub(crate) descriptions: Descriptions,
    pub(crate) forced_releases: ForcedReleases,
    pub(crate) sessions: Sessions,
    pub(crate) pinned_limits: PinnedLimits,
    /// The lock events emitted by the log entry being applied. Not replicated.
    pub(crate) lock_events: Vec<LockEvent>,
}

impl State {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self {
            now_ms: 0,
            wall_ms: 0,
            locks: Locks::new(hash_key),
            attachments: Attachments::default(),
            requests: Requests::new(hash_key),
            node_records: NodeRecords::default(),
            accounts: Accounts::new(hash_key),
            revocations: Revocations::default(),
            cluster: Cluster::default(),
            hold_off: HoldOff::default(),
            audit_log: AuditLog::new(hash_key),
            descriptions: Descriptions::new(hash_key),
            forced_releases: ForcedReleases::default(),
            sessions: Sessions::new(hash_key),
            pinned_limits: PinnedLimits::new(hash_key),
            lock_events: Vec::new(),
        }
    }

    /// Emits a lock event for watchers. `waiter` supplies the acquire's parameters, if any.
    pub(crate) fn note(
        &mut self,
        resource: &Resource,
        holder: &Holder,
        mode: LockMode,
        waiter: Option<&Waiter>,
        change: LockChange,
    ) {
        let description = self.descriptions.get(resource, holder);
        let has_details = description.is_some() || mode != LockMode::Exclusive;
        self.lock_events.push(LockEvent {
            resource: resource.clone(),
            change,
            at_ms: self.now_ms,
            details: has_details
                .then(|| Box::new((description.cloned().unwrap_or_default(), mode))),
            asked: waiter.map_or_else(AcquireParams::default, |waiter| waiter.params(description)),
        });
    }

    /// Emits a lock event for each key that a waiter requested.
    #[inline]
    pub(crate) fn note_waiter(&mut self, resource: &Resource, waiter: &Waiter, change: LockChange) {
        for resource in resource.each(waiter.keys()) {
            self.note(
                &resource,
                &waiter.holder,
                waiter.mode(),
                Some(waiter),
                change,
            );
        }
    }

    /// Removes an expired or closed session that has no locks or waits left.
    pub(crate) fn remove_session(&mut self, id: SessionId) {
        let Some(session) = self.sessions.remove(id) else {
            return;
        };
        self.lock_events.push(LockEvent {
            resource: Resource::of_identity(session.identity),
            change: LockChange::SessionEnded {
                is_closed: session.closed_ms.is_some(),
            },
            at_ms: self.now_ms,
            details: Some(Box::new((session.description, LockMode::Exclusive))),
            asked: AcquireParams::default(),
        });
    }

    /// Emits an event that only statistics use.
    pub(crate) fn note_use(&mut self, resource: &Resource, used: LockUse, asked: AcquireParams) {
        self.lock_events.push(LockEvent {
            resource: resource.clone(),
            change: LockChange::Used(used),
            at_ms: self.now_ms,
            details: None,
            asked,
        });
    }

    /// Emits a statistics event if an extend or release was refused because its grant is gone.
    pub(crate) fn note_if_late(&mut self, resource: &Resource, refusal: &Refusal) {
        if matches!(refusal, Refusal::LockNotFound | Refusal::NotOwner) {
            self.note_use(resource, LockUse::CameTooLate, AcquireParams::default());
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

    /// Returns `true` if `holder` already holds or waits for a key of a multi-key request, but with
    /// a different key set. `resource` supplies only the tenant identity.
    #[inline]
    pub(crate) fn has_other_keys(
        &self,
        resource: &Resource,
        holder: &Holder,
        keys: &LockKeys,
    ) -> bool {
        keys.set().is_some_and(|keys| {
            keys.iter().any(|key| {
                self.locks.get(&resource.with_key(key)).is_some_and(|lock| {
                    let held = lock.grants.of(holder).map(|_| lock.grants.keys());
                    let own = held.or_else(|| lock.queue.of(holder).map(Waiter::keys));
                    own.is_some_and(|own| own != Some(keys))
                })
            })
        })
    }

    /// Returns the cluster time after which a grant expires, in ms.
    pub(crate) fn end_ms(&self, lock: &Lock, grant: &Grant) -> u64 {
        self.sessions.end_ms(&lock.grants, grant)
    }

    /// Returns the remaining time of a grant, in ms; `None` if it is no longer held.
    pub(crate) fn left_ms(&self, resource: &Resource, fencing_token: u64) -> Option<u64> {
        let lock = self.locks.get(resource)?;
        let grant = lock.grants.with_token(fencing_token)?;
        self.end_ms(lock, grant).checked_sub(self.now_ms)
    }

    /// Returns the fencing token and the remaining lease of the oldest holder.
    pub(crate) fn shown(&self, lock: &Lock) -> Option<(u64, u64)> {
        let (token, end_ms) = lock
            .grants
            .shown(self.now_ms, |grant| self.end_ms(lock, grant))?;
        Some((token, end_ms - self.now_ms))
    }

    /// Returns `true` if grants or cleanup are pending that do not depend on a deadline.
    pub(crate) fn has_follow_ups(&self) -> bool {
        self.locks.first_grantable().is_some()
            || self.attachments.has_stale()
            || !self.revocations.is_empty()
            || self.has_over_session()
    }

    /// Returns the earliest expiry of a lease, session or queue entry. Deduplication records are
    /// excluded, so that their expiry causes no log writes in an idle cluster.
    pub(crate) fn first_deadline_ms(&self) -> Option<u64> {
        let session_ms = self.sessions.first_over_ms();
        let last_ms = session_ms.map(|over_ms| over_ms.saturating_sub(1));
        let first_ms = self.locks.first_deadline_ms();
        first_ms.into_iter().chain(last_ms).min()
    }

    /// Returns `true` if an expired or closed session has not been removed yet.
    pub(crate) fn has_over_session(&self) -> bool {
        self.sessions.first_over(self.now_ms).is_some()
    }

    /// Finds a lock that has waiters and is still held by the first expired or closed session.
    /// Returns the lock and the grant's fencing token.
    pub(crate) fn contended_of_session(&self) -> Option<(&Resource, u64)> {
        let session = self.sessions.first_over(self.now_ms)?;
        self.locks.contended_of(session)
    }

    /// Returns `true` if any expiry or grant is overdue.
    pub(crate) fn is_behind(&self) -> bool {
        self.has_follow_ups() || self.first_deadline_ms().is_some_and(|ms| ms < self.now_ms)
    }
}
