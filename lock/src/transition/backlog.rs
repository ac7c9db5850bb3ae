//! Processes overdue expiries and grants in batches, within the work budget of an entry.
//!
//! Tenants take turns, so that the backlog of one tenant does not delay the others. Urgent work,
//! which a waiting client depends on, comes first only within a tenant: an expiry that no waiter
//! depends on still has watchers.
//!
//! Work beyond the budget is left for the next entries. `benches/bounds/` measures the most expensive
//! known entry of each action.

use super::Transition;
use crate::freeze::FreezeId;
use crate::ids::SessionId;
use crate::limits::{HOLDERS_PER_COPY_UNIT, TURNS_PER_ROUND_MAX};
use crate::lock_event::FreezeEnd;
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
enum Work {
    Lock(Due),
    /// Removes the next claim of a session that has ended, or else the session.
    Session(SessionId),
    /// Ends a freeze whose time is up.
    FreezeEnd(FreezeId),
    /// Continues the sweep of one of the tenant's freezes.
    Sweep(TenantId),
}

impl State {
    /// Returns the next overdue grant or expiry that a client is waiting for. Searches only
    /// `tenant`, or all tenants if it is `None`.
    #[inline]
    fn urgent(&self, tenant: Option<&TenantId>) -> Option<Work> {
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
        match self.freezes.ends.due(tenant, before_ms) {
            Some((tenant, _, target)) => Some(Work::FreezeEnd(FreezeId {
                tenant: tenant.clone(),
                target: target.clone(),
            })),
            None => next.map(|(_, due)| Work::Lock(due)).or_else(|| {
                // Last, because a client can start one sweep after another.
                let (tenant, ..) = self.freezes.sweeps.first(tenant)?;
                Some(Work::Sweep(tenant.clone()))
            }),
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
            .chain(self.freezes.sweeps.due_groups(u64::MAX, max))
            .chain(self.freezes.ends.due_groups(now_ms, max))
            .cloned()
            .collect()
    }

    /// Returns the earliest overdue expiry that no client is waiting for, given that nothing is
    /// urgent. Searches only `tenant`, or all tenants if it is `None`.
    #[inline]
    fn routine(&self, tenant: Option<&TenantId>) -> Option<Work> {
        let index = &self.locks.index;
        let session = self.sessions.index.ends.due(tenant, self.now_ms);
        let before_ms = session.map_or(self.now_ms, |(_, ms, _)| ms);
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
    fn due_tenants(&self) -> Vec<TenantId> {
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
    fn has_one_backlog(&self) -> bool {
        let index = &self.locks.index;
        !(index.uncontended.has_more_due_groups(1, self.now_ms)
            || index.tickets.has_more_due_groups(0, self.now_ms)
            || self.has_ended_session(None))
    }
}

/// The tenants not yet served in the current round of round-robin cleanup, in reverse order.
#[derive(Default)]
struct Round(Vec<TenantId>);

impl Round {
    /// Returns the next piece of work, taking tenants in round-robin order. Each new round consists
    /// of the tenants that `tenants` returns, sorted by name. `log_index` determines which
    /// tenant starts the round.
    fn next<T>(
        &mut self,
        log_index: u64,
        tenants: impl Fn() -> Vec<TenantId>,
        work: impl Fn(&TenantId) -> Option<T>,
    ) -> Option<T> {
        if let Some(next) = std::iter::from_fn(|| self.0.pop()).find_map(|id| work(&id)) {
            return Some(next);
        }
        self.0 = tenants();
        self.0.sort();
        self.0.dedup();
        let first = log_index.checked_rem(self.0.len() as u64)?;
        self.0.rotate_left(usize::try_from(first).ok()?);
        self.0.reverse();
        work(&self.0.pop()?)
    }
}

impl Transition<'_> {
    /// Removes expired leases, waits and records, as long as the budget lasts.
    pub(crate) fn expire_all_due(&mut self) {
        // Otherwise each command of a batch would grant that many from the backlog.
        self.free_readers = 0;
        let mut round = Round::default();
        let mut copied = Vec::new();
        // One piece of work can use up the budget. If every entry started with a round, cancelled
        // requests could starve, and the other way round. So half of the entries start with each.
        //
        // All nodes must make the same choice, so it depends only on the log index. `log_index % 2`
        // would not do, because `log_index % tenants` selects the tenant that starts a round: with
        // two tenants, one of them would always come after a cancelled request. The parity of the
        // number of set bits (the Thue-Morse sequence) has no period, so every tenant gets to start.
        let mut is_round_over = self.log_index.count_ones().is_multiple_of(2);
        while self.budget > 0 {
            self.state.index_contentions();
            // Cancelled requests get one turn after each round, and all turns if there is none.
            if std::mem::take(&mut is_round_over) && self.end_cancelled_request() {
                continue;
            }
            if let Some(work) = self.next_in_turn(&mut round) {
                is_round_over = round.0.is_empty();
                self.perform(work, &mut copied);
                continue;
            }
            if self.end_cancelled_request() {
                continue;
            }
            // The remaining work changes no outcome.
            let now_ms = self.now_ms();
            if let Some(work) = self.state.requests.remove_expired(now_ms) {
                let work = u32::try_from(work).unwrap_or(u32::MAX);
                self.budget = self.budget.saturating_sub(work);
            } else if self.state.forced_releases.remove_expired(now_ms) || self.end_pinned_limit() {
                self.spend();
            } else {
                return;
            }
        }
    }

    /// Processes one waiter that has a cancelled request. A request is cancelled if its node has
    /// failed, its API key is no longer valid, or its client has abandoned it. Returns `false` if
    /// there is no such waiter.
    #[inline]
    fn end_cancelled_request(&mut self) -> bool {
        let state = &*self.state;
        if let Some((resource, ticket)) = state.attachments.first_stale().cloned() {
            self.expire_due_wait(&resource, ticket);
        } else if let Some(key) = state.revocations.in_turn(self.log_index) {
            // The invalid API keys take turns from one entry to the next.
            self.end_wait_of_key(key);
        } else if state.has_settled_waits() {
            self.end_settled_wait();
        } else {
            return false;
        }
        true
    }

    #[inline]
    fn next_in_turn(&self, round: &mut Round) -> Option<Work> {
        let state = &*self.state;
        if state.urgent(None).is_none() {
            let first = state.routine(None)?;
            // A round of one tenant has the same result, at a higher cost.
            if round.0.is_empty() && state.has_one_backlog() {
                return Some(first);
            }
        }
        round.next(
            self.log_index,
            || state.due_tenants(),
            |id| state.urgent(Some(id)).or_else(|| state.routine(Some(id))),
        )
    }

    #[inline]
    fn perform(&mut self, work: Work, copied: &mut Vec<Resource>) {
        match work {
            Work::Lock(due) => self.process(due, copied),
            Work::FreezeEnd(id) => self.end_freeze(&id, FreezeEnd::Expired),
            Work::Sweep(tenant) => self.sweep(tenant),
            Work::Session(id) => {
                if let Some(due) = self.state.sessions.next_claim(id) {
                    self.process(due, copied);
                } else {
                    self.state.remove_session(id);
                    self.spend();
                }
            }
        }
    }

    /// Performs one overdue grant or expiry. The first change to a lock with many holders may have
    /// to copy the holders (copy-on-write), so it is charged extra units of the work budget.
    /// `copied` lists the locks for which that charge was already made.
    fn process(&mut self, due: Due, copied: &mut Vec<Resource>) {
        match due {
            Due::Grant(resource) => drop(self.grant_next(&resource, None)),
            Due::Wait(resource, ticket) => {
                if !self.restart_queues_of(&resource, ticket) {
                    self.expire_due_wait(&resource, ticket);
                }
            }
            Due::Lease(resource, token) => {
                let lock = self.state.locks.get(&resource);
                let units = lock.map_or(0, |lock| lock.grants.count() / HOLDERS_PER_COPY_UNIT);
                self.remove_expired_grant(&resource, token);
                if units > 0 && !copied.contains(&resource) {
                    self.spend_keys(u32::try_from(units).unwrap_or(u32::MAX));
                    copied.push(resource);
                }
            }
        }
    }

    /// Ends the first waiting acquire that its client has abandoned.
    fn end_settled_wait(&mut self) {
        let wait = self.state.requests.clients.first_settled_wait();
        let wait = wait.and_then(|(resource, holder)| {
            let waiter = self.state.locks.get(resource)?.queue.of(holder)?;
            Some((resource.clone(), waiter.ticket))
        });
        let (resource, ticket) = wait.expect("a waiting acquire has a queue entry");
        self.expire_due_wait(&resource, ticket);
    }
}
