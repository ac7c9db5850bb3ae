//! The order in which due work is processed. Tenants take turns.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use evermind_lock::claim::LockMode;
use evermind_lock::command::{KeyId, OpId, SessionId};
use evermind_lock::freeze::FreezeId;
use evermind_lock::lock_event::FreezeEnd;
use evermind_lock::names::{Resource, TenantId};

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
    /// Does one step of a sweep of this tenant.
    Sweep(TenantId),
    /// Ends a freeze whose time is up.
    Unfreeze(FreezeId),
}

/// Due work in the order of its deadlines, each with the last ms before it became due.
type Queue<'a> = Vec<(&'a TenantId, u64, Work)>;

/// The tenants whose turn in the current round is still to come.
type Round = VecDeque<TenantId>;

/// The first work of a tenant in a queue, or of any tenant.
fn first_of<'a>(queue: &'a Queue<'_>, filter: Option<&TenantId>) -> Option<(u64, &'a Work)> {
    let mut all = queue.iter();
    let (_, last_ms, work) = all.find(|(tenant, ..)| filter.is_none_or(|w| w == *tenant))?;
    Some((*last_ms, work))
}

impl Model {
    /// Processes what is due, as far as the budget goes.
    pub(in crate::spec) fn end_due(&mut self) {
        let (mut urgent, mut copied): (Round, _) = Default::default();
        if self.log_index.count_ones().is_multiple_of(2) && self.left > 0 {
            self.process_cancelled();
        }
        while self.left > 0 {
            if let Some(work) = self.next_urgent(&mut urgent) {
                self.work(work, &mut copied);
                if urgent.is_empty() && self.left > 0 {
                    self.process_cancelled();
                }
            } else if self.process_cancelled() {
            } else if let Some((_, Subject::Idempotency(id))) = self.due(Ends::Idempotency) {
                self.spend();
                self.drop_idempotency(&id);
            } else if let Some((_, Subject::Client(client))) = self.due(Ends::Client) {
                self.check_client(&client);
            } else if let Some((_, Subject::Forced(claim))) = self.due(Ends::ForcedRelease) {
                self.spend();
                self.forget_forced(&claim);
            } else if let Some(resource) = self.first_unpinned() {
                self.spend();
                self.unpin(&resource);
            } else {
                return;
            }
        }
    }

    /// Processes one waiter that has a detached, revoked or settled request, if there is one.
    fn process_cancelled(&mut self) -> bool {
        let keys: Vec<_> = self.revoked.keys().copied().take(TURNS_MAX).collect();
        if let Some((resource, ticket)) = self.first_unprocessed() {
            self.process_waiter(&resource, ticket);
        } else if !keys.is_empty() {
            let turn = self.log_index % keys.len() as u64;
            let at = usize::try_from(turn).expect("below the number of keys");
            self.process_revoked_key(keys[at]);
        } else if let Some((resource, ticket)) = self.first_settled_wait() {
            self.process_waiter(&resource, ticket);
        } else {
            return false;
        }
        true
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
            Work::Unfreeze(id) => self.end_freeze(&id, FreezeEnd::Expired),
            Work::Session(id) => {
                if let Some(session) = self.sessions.remove(&id) {
                    self.tell_end(session);
                }
                self.spend();
            }
        }
    }

    /// The next work that a waiting client may depend on. Grants come first, then expiries in the
    /// order of time, and then sweeps. A tenant without such work uses its turn for its earliest
    /// other expiry.
    fn next_urgent(&self, round: &mut Round) -> Option<Work> {
        let grants = self.to_grant.iter();
        let grants = grants.map(|(_, lock)| (&lock.tenant, 0, Work::Grant(lock.clone())));
        let mut sessions = self.session_queue();
        sessions.retain(|(.., work)| !matches!(work, Work::Lease(..) | Work::Session(_)));
        let sweeps = self.sweeps();
        let sweeps = sweeps.map(|id| (&id.tenant, 0, Work::Sweep(id.tenant.clone())));
        let ends = self.expired_freezes().into_iter();
        let ends = ends.map(|(last_ms, id)| (&id.tenant, last_ms, Work::Unfreeze(id.clone())));
        let queues: [Queue<'_>; 5] = [
            grants.collect(),
            self.lock_queue(Ends::Window, Work::Wait),
            sessions,
            self.lock_queue(Ends::ContendedLease, Work::Lease),
            ends.collect(),
        ];
        let others = [
            self.session_queue(),
            self.lock_queue(Ends::Position, Work::Wait),
            self.lock_queue(Ends::Lease, Work::Lease),
        ];
        self.take_turn(round, &[&queues, &[sweeps.collect()], &others])
    }

    /// The earliest work of the next tenant that has any. A new round is ordered by name, and
    /// starts at a position given by the log index. `ranks` has the queues by falling priority.
    fn take_turn(&self, round: &mut Round, ranks: &[&[Queue<'_>]]) -> Option<Work> {
        let queues = || ranks.iter().copied().flatten();
        if queues().all(Vec::is_empty) {
            return None;
        }
        loop {
            while let Some(tenant) = round.pop_front() {
                for rank in ranks {
                    let firsts = rank.iter().filter_map(|all| first_of(all, Some(&tenant)));
                    if let Some((_, work)) = firsts.min_by_key(|(last_ms, _)| *last_ms) {
                        return Some(work.clone());
                    }
                }
            }
            let mut tenants = BTreeSet::new();
            for queue in queues() {
                let mut seen = BTreeSet::new();
                let earliest = queue.iter().filter(|(tenant, ..)| seen.insert(*tenant));
                tenants.extend(earliest.take(TURNS_MAX).map(|(tenant, ..)| *tenant));
            }
            round.extend(tenants.into_iter().cloned());
            let first = self.log_index % round.len() as u64;
            round.rotate_left(usize::try_from(first).expect("below the length"));
        }
    }

    fn lock_queue(&self, ends: Ends, work: fn(Resource, u64) -> Work) -> Queue<'_> {
        let due = self.deadlines.range((ends, 0, 0)..(ends, self.now_ms, 0));
        let due = due.filter_map(|((_, last_ms, number), subject)| match subject {
            Subject::Lock(lock) => Some((&lock.tenant, *last_ms, work(lock.clone(), *number))),
            _ => None,
        });
        due.collect()
    }

    /// The sessions that have expired or were closed, each with its last ms, earliest first.
    pub(super) fn sessions_over(&self) -> BTreeSet<(u64, SessionId)> {
        let all = self.sessions.iter();
        let all = all.map(|(id, session)| (session.over_since_ms() - 1, *id));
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
                add(held.terms.session, &|| match held.terms.mode {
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
