//! Finds the overdue work in the indexes of the table.

use crate::freeze::FreezeKey;
use crate::ids::{KeyId, SessionId};
use crate::limits::TURNS_PER_ROUND_MAX;
use crate::names::{Key, Resource, TenantId};
use crate::state::State;
use crate::state::locks::{Due, LockQueue};

fn resource(tenant: &TenantId, key: &Key) -> Resource {
    Resource {
        tenant: tenant.clone(),
        key: key.clone(),
    }
}

/// One step of the backlog.
pub(super) enum Work {
    Lock(Due),
    /// Removes the next claim of a session that has ended, or else the session.
    Session(SessionId),
    /// Ends a freeze whose time is up.
    FreezeEnd(FreezeKey),
    /// Continues the tenant's sweep.
    Sweep(TenantId),
    /// Removes the cancelled requests of the waiter with this ticket.
    Cancelled(Resource, u64),
    /// Removes one waiting request of an API key that is no longer valid.
    Revoked(KeyId),
}

impl State {
    /// Returns the next overdue grant or expiry that a client is waiting for. Searches only
    /// `tenant`, or all tenants if it is `None`.
    #[inline]
    pub(super) fn urgent(&self, tenant: Option<&TenantId>) -> Option<Work> {
        let index = &self.locks.index;
        if let Some((tenant, _, (_, key))) = index.grantable.first(tenant) {
            return Some(Work::Lock(Due::Grant(resource(tenant, key))));
        }
        let first = |queue: &LockQueue, due: fn(Resource, u64) -> Due| {
            let (tenant, deadline_ms, (number, key)) = queue.due(tenant, self.now_ms)?;
            Some((deadline_ms, due(resource(tenant, key), *number)))
        };
        let session = self.sessions.index.urgent.due(tenant, self.now_ms);
        let session = session.and_then(|(_, ms, id)| Some((ms, self.sessions.next_claim(*id)?)));
        let wait = first(&index.waits, Due::Wait);
        let lease = first(&index.contended, Due::Lease);

        // In the order of time, so that a lock which became free within a window is granted.
        let all = [wait, session, lease].into_iter().flatten();
        let next = all.min_by_key(|(deadline_ms, _)| *deadline_ms);
        let before_ms = next.as_ref().map_or(self.now_ms, |(ms, _)| *ms);
        match self.freezes.index.ends.due(tenant, before_ms) {
            Some((tenant, _, id)) => Some(Work::FreezeEnd(FreezeKey {
                tenant: tenant.clone(),
                id: id.clone(),
            })),
            None => next.map(|(_, due)| Work::Lock(due)),
        }
    }

    /// Returns the tenants with overdue work that a client is waiting for. May contain duplicates.
    fn urgent_tenants(&self) -> Vec<TenantId> {
        let index = &self.locks.index;
        let now_ms = self.now_ms;
        let max = TURNS_PER_ROUND_MAX;
        index
            .grantable
            .due_groups(u64::MAX, max)
            .chain(index.waits.due_groups(now_ms, max))
            .chain(index.contended.due_groups(now_ms, max))
            .chain(self.sessions.index.urgent.due_groups(now_ms, max))
            .chain(self.freezes.index.unswept.due_groups(u64::MAX, max))
            .chain(self.freezes.index.ends.due_groups(now_ms, max))
            .cloned()
            .collect()
    }

    /// Returns the earliest expiry before `before_ms`, given that no client waits for one that early.
    /// Searches only `tenant`, or all tenants if it is `None`.
    #[inline]
    pub(super) fn routine(&self, tenant: Option<&TenantId>, before_ms: u64) -> Option<Work> {
        let index = &self.locks.index;
        let session = self.sessions.index.ends.due(tenant, before_ms);
        let before_ms = session.map_or(before_ms, |(_, ms, _)| ms);
        let ticket = index.tickets.due(tenant, before_ms);
        let before_ms = ticket.map_or(before_ms, |(_, (ms, _), _)| ms);
        if let Some((tenant, (_, token), key)) = index.uncontended.due(tenant, before_ms) {
            Some(Work::Lock(Due::Lease(resource(tenant, key), token)))
        } else if let Some((tenant, (_, ticket), key)) = ticket {
            Some(Work::Lock(Due::Wait(resource(tenant, key), ticket)))
        } else {
            session.map(|(.., id)| Work::Session(*id))
        }
    }

    /// Returns the tenants with any overdue grant or expiry. May contain duplicates.
    pub(super) fn due_tenants(&self) -> Vec<TenantId> {
        let index = &self.locks.index;
        let routine = self
            .sessions
            .index
            .ends
            .due_groups(self.now_ms, TURNS_PER_ROUND_MAX)
            .chain(index.tickets.due_groups(self.now_ms, TURNS_PER_ROUND_MAX))
            .chain(
                index
                    .uncontended
                    .due_groups(self.now_ms, TURNS_PER_ROUND_MAX),
            );
        let mut tenants = self.urgent_tenants();
        tenants.extend(routine.cloned());
        tenants
    }

    /// Returns `true` if the routine backlog consists of the leases of a single tenant.
    #[inline]
    pub(super) fn has_one_backlog(&self) -> bool {
        let index = &self.locks.index;
        !(index.uncontended.has_more_due_groups(1, self.now_ms)
            || index.tickets.has_more_due_groups(0, self.now_ms)
            || self.has_ended_session(None))
    }

    /// Returns the deadline of a tenant's earliest urgent expiry, and at most the current time.
    pub(super) fn first_urgent_ms(&self, tenant: &TenantId) -> u64 {
        let index = &self.locks.index;
        let deadlines = [
            index.waits.first(Some(tenant)).map(|(_, ms, _)| ms),
            index.contended.first(Some(tenant)).map(|(_, ms, _)| ms),
            self.sessions
                .index
                .urgent
                .first(Some(tenant))
                .map(|(_, ms, _)| ms),
        ];
        deadlines.into_iter().flatten().fold(self.now_ms, u64::min)
    }
}
