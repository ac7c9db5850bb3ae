//! The order in which due work is processed. Tenants take turns.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::claim::LockMode;
use evermind_lock::command::{KeyId, OpId, SessionId};
use evermind_lock::freeze::FreezeKey;
use evermind_lock::lock_event::FreezeEnd;
use evermind_lock::names::{Resource, TenantId};

use super::round::{earliest_tenants, in_turn, rotated};
use crate::spec::limits::{HOLDERS_PER_UNIT, TURNS_MAX};
use crate::spec::multi_key::locks_of;
use crate::spec::{Ends, Model, Subject};

/// A piece of due work. The claims of a finished session are ended in this order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    /// Grants a lock to its next waiter.
    Grant(Resource),
    /// Ends the grant with this token, which keeps a client waiting.
    Contended(u64, Resource),
    /// Processes the waiter with this ticket.
    Wait(Resource, u64),
    /// Ends the semaphore grant with this token.
    Permits(Resource, u64),
    /// Ends another grant with this token.
    Lease(Resource, u64),
    /// Drops a session that has no claims left.
    Session(SessionId),
    /// Does one step of the sweep of this tenant.
    Sweep(TenantId),
    /// Ends a freeze whose time is up.
    Unfreeze(FreezeKey),
    /// Processes the waiter with this ticket, which has a detached or a settled request.
    Cancelled(Resource, u64),
    /// Processes a wait of this invalid API key.
    Revoked(KeyId),
}

/// Due work in the order of its deadlines, each with the last ms before it became due.
type Queue<'a> = Vec<(&'a TenantId, u64, Work)>;

impl Model {
    /// Processes what is due, as far as the budget goes. In a round, `None` is the turn of the
    /// cancelled requests.
    pub(in crate::spec) fn end_due(&mut self) {
        let mut copied = BTreeSet::new();
        let mut first_number = None;
        for rounds in 0.. {
            let mut members = BTreeSet::from_iter(self.next_cancelled(0).map(|_| None));
            for queue in self.queues_by_kind().iter().flatten() {
                let tenants = earliest_tenants(queue.iter().map(|(tenant, ..)| *tenant));
                members.extend(tenants.into_iter().map(Some));
            }
            if members.is_empty() {
                return;
            }
            let number =
                *first_number.get_or_insert(self.log_index / members.len() as u64) + rounds;
            for member in rotated(members, self.log_index) {
                if self.left == 0 {
                    return;
                }
                let work = match member {
                    Some(tenant) => self.next_of(&tenant, number),
                    None => self.next_cancelled(number),
                };
                if let Some(work) = work {
                    self.work(work, &mut copied);
                }
            }
        }
    }

    /// The work for a detached, a revoked or a settled request in the round `number`.
    fn next_cancelled(&self, number: u64) -> Option<Work> {
        let waiter = |(lock, ticket)| Work::Cancelled(lock, ticket);
        let causes = [
            self.first_unprocessed().map(waiter),
            in_turn(self.revoked.keys().copied().take(TURNS_MAX), number / 3).map(Work::Revoked),
            self.settled_wait(number / 3).map(waiter),
        ];
        rotated(causes, number).into_iter().flatten().next()
    }

    /// `copied`: the locks whose number of holders this batch has been charged for.
    fn work(&mut self, work: Work, copied: &mut BTreeSet<Resource>) {
        match work {
            Work::Grant(resource) => drop(self.grant_next(&resource, None)),
            Work::Wait(resource, ticket) => {
                if !self.restart_queues(&resource, ticket) {
                    self.process_waiter(&resource, ticket);
                }
            }
            Work::Contended(token, resource)
            | Work::Permits(resource, token)
            | Work::Lease(resource, token) => {
                let holders = self
                    .holding(&resource)
                    .map_or(0, |holding| holding.held.len());
                self.remove_expired_grant(&resource, token);
                if holders >= HOLDERS_PER_UNIT && copied.insert(resource) {
                    (0..holders / HOLDERS_PER_UNIT).for_each(|_| self.spend());
                }
            }
            Work::Sweep(tenant) => self.sweep(&tenant),
            Work::Cancelled(resource, ticket) => self.process_waiter(&resource, ticket),
            Work::Revoked(key) => self.process_revoked_key(key),
            Work::Unfreeze(id) => self.end_freeze(&id, FreezeEnd::Expired),
            Work::Session(id) => {
                self.session_additions.remove(&id);
                if let Some(session) = self.sessions.remove(&id) {
                    self.tell_end(session);
                }
                self.spend();
            }
        }
    }

    /// The queues of the work that a waiting client may depend on, of the sweeps, and of the other
    /// expiries.
    fn queues_by_kind(&self) -> [Vec<Queue<'_>>; 3] {
        let grants = self.to_grant.iter();
        let grants = grants.map(|(_, lock)| (&lock.tenant, 0, Work::Grant(lock.clone())));
        let mut sessions = self.session_queue();
        sessions.retain(|(.., work)| !matches!(work, Work::Lease(..) | Work::Session(_)));
        let sweeps = self.unswept().into_iter();
        let sweeps = sweeps.map(|(_, id)| (&id.tenant, 0, Work::Sweep(id.tenant.clone())));
        let ends = self.expired_freezes().into_iter();
        let ends = ends.map(|(last_ms, id)| (&id.tenant, last_ms, Work::Unfreeze(id.clone())));
        let urgent = vec![
            grants.collect(),
            self.lock_queue(Ends::Window, Work::Wait),
            sessions,
            self.lock_queue(Ends::ContendedLease, Work::Lease),
            ends.collect(),
        ];
        let others = vec![
            self.session_queue(),
            self.lock_queue(Ends::Position, Work::Wait),
            self.lock_queue(Ends::Lease, Work::Lease),
        ];
        [urgent, vec![sweeps.collect()], others]
    }

    /// A tenant's earliest work of the kind that the round `number` prefers, or else of the first
    /// kind that has any.
    fn next_of(&self, tenant: &TenantId, number: u64) -> Option<Work> {
        let [urgent, sweeps, mut others] = self.queues_by_kind();
        // No other expiry overtakes a timeout, or the end of a grant that keeps a client waiting.
        let awaited = urgent.iter().flatten().filter(|(own, _, work)| {
            *own == tenant && !matches!(work, Work::Grant(_) | Work::Unfreeze(_))
        });
        let before_ms = awaited
            .map(|(_, last_ms, _)| *last_ms)
            .min()
            .unwrap_or(u64::MAX);
        for queue in &mut others {
            queue.retain(|(_, last_ms, _)| *last_ms < before_ms);
        }
        let [urgent, sweeps, others] = [&urgent, &sweeps, &others];
        let preferred = in_turn([urgent, sweeps, urgent, others].into_iter(), number)?;
        [preferred, urgent, sweeps, others]
            .into_iter()
            .find_map(|queues| {
                let firsts = queues
                    .iter()
                    .filter_map(|queue| queue.iter().find(|(own, ..)| *own == tenant));
                let (.., work) = firsts.min_by_key(|(_, last_ms, _)| *last_ms)?;
                Some(work.clone())
            })
    }

    fn lock_queue(&self, ends: Ends, work: fn(Resource, u64) -> Work) -> Queue<'_> {
        let due = self.deadlines.range((ends, 0, 0)..(ends, self.now_ms, 0));
        let due = due.filter_map(|((_, last_ms, number), subject)| match subject {
            Subject::Lock(lock) => Some((&lock.tenant, *last_ms, work(lock.clone(), *number))),
            _ => None,
        });
        due.collect()
    }

    /// Returns `true` if a session was closed by force, and still has a wait.
    fn has_forced_wait(&self, id: SessionId) -> bool {
        let mut waiters = self.queues.values().flat_map(|queue| queue.values());
        self.sessions[&id].forced_ms.is_some()
            && waiters.any(|waiter| waiter.terms.session == Some(id))
    }

    /// The sessions that have expired, were closed, or have waits that a forced close has ended. Each
    /// has its last ms, and the earliest is first.
    pub(super) fn sessions_over(&self) -> BTreeSet<(u64, SessionId)> {
        let all = self.sessions.iter();
        let all = all.map(|(id, session)| {
            if self.has_forced_wait(*id) {
                (session.unusable_since_ms() - 1, *id)
            } else {
                (session.over_since_ms() - 1, *id)
            }
        });
        all.filter(|(last_ms, _)| *last_ms < self.now_ms).collect()
    }

    /// The next work of each session that has expired or was closed.
    fn session_queue(&self) -> Queue<'_> {
        let over = self.sessions_over();
        if over.is_empty() {
            return Vec::new();
        }
        let mut next: BTreeMap<_, _> = over
            .iter()
            .map(|(_, id)| (*id, Work::Session(*id)))
            .collect();
        let mut add = |session: Option<SessionId>, work: &dyn Fn() -> Work| {
            if let Some(next) = session.and_then(|id| next.get_mut(&id)) {
                *next = work().min(next.clone());
            }
        };
        for (lock, holding) in &self.holdings {
            for (age, (token, held)) in holding.held.iter().enumerate() {
                let is_awaited = |lock: &Resource| self.connected.contains_key(lock);
                let session = held.terms.session.filter(|id| !self.has_forced_wait(*id));
                add(session, &|| match held.terms.mode {
                    _ if age == 0 && locks_of(lock, &held.terms).iter().any(is_awaited) => {
                        Work::Contended(*token, lock.clone())
                    }
                    LockMode::Permits { .. } => Work::Permits(lock.clone(), *token),
                    LockMode::Exclusive | LockMode::Shared => Work::Lease(lock.clone(), *token),
                });
            }
        }
        for (lock, queue) in &self.queues {
            for (ticket, waiter) in queue {
                add(waiter.terms.session, &|| Work::Wait(lock.clone(), *ticket));
            }
        }
        let work = |(last_ms, id)| (&self.sessions[&id].tenant, last_ms, next[&id].clone());
        over.into_iter().map(work).collect()
    }

    /// The waiter of the first request that was detached with its node, and whose waiter does not
    /// show it yet.
    pub(super) fn first_unprocessed(&self) -> Option<(Resource, u64)> {
        self.nodes.iter().find_map(|(node, known)| {
            let (_, incarnation, sequence) = *known.unprocessed.first()?;
            let operation = OpId {
                node: *node,
                incarnation,
                sequence,
            };
            self.requests.get(&operation).cloned()
        })
    }

    /// Processes one wait of an API key that became invalid, or forgets the key if it has none.
    pub(super) fn process_revoked_key(&mut self, key: KeyId) {
        match self.first_wait_of(key) {
            Some((resource, ticket)) => self.process_waiter(&resource, ticket),
            None => drop(self.revoked.remove(&key)),
        }
    }
}
