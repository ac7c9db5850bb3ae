//! The lock table, and the function that applies log entries to it.

mod acceptance;
mod deadlocks;
mod details;
mod listing;
mod read;
mod restored;
mod snapshot;
#[cfg(test)]
mod snapshot_tests;
mod stages;
mod warnings;

use std::mem::take;

use crate::changes::Changes;
use crate::claim::LockMode;
use crate::collections::HashKey;
use crate::command::{Action, Command, Operation, Stamp};
use crate::commands;
use crate::description::ClaimId;
use crate::ensure::ensure;
use crate::limits::{CLEANUP_BUDGET, COMMAND_BUDGET, EXPIRE_BUDGET, FREE_HAND_OFFS_MAX};
use crate::lock_event::LockEvent;
use crate::names::Resource;
use crate::outcome::{Decision, Event};
use crate::state::State;
use crate::state::locks::attachments::Attachments;
use crate::state::locks::waiter::Waiter;
use crate::transition::Transition;
pub use acceptance::Acceptable;
pub use deadlocks::{
    Blockers, DEADLOCK_EDGES_MAX, Deadlocks, FrozenWait, Party, PartyKind, WaitEdge,
};
pub use read::AttachmentState;
pub use restored::Restoration;
pub use snapshot::{RestoreError, TableView};
pub use warnings::WaitSearch;

/// The log index, term and timestamps of the log entry to apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryContext {
    /// The log index.
    pub log_index: u64,
    /// The term in which the entry was appended.
    pub term: u64,
    /// The leader's timestamps; `None` for Raft's blank and membership entries.
    pub stamp: Option<Stamp>,
}

/// The maximum units of work (expiries, grants and disconnects) per log entry.
///
/// This bounds the time to apply an entry. Commands and reads treat a lease or wait as expired even
/// before it is removed. All nodes of a cluster must use the same budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApplyBudget {
    /// The units of work allowed in one [`Action::Expire`] entry.
    pub expire: u32,
    /// The units of work allowed in an entry other than [`Action::Expire`]. The cleanup before the
    /// command and the command itself each get this budget.
    pub command: u32,
}

impl Default for ApplyBudget {
    fn default() -> Self {
        Self {
            expire: EXPIRE_BUDGET,
            command: COMMAND_BUDGET,
        }
    }
}

/// The lock table: a deterministic state machine, identical on nodes that applied the same log.
///
/// Invariants, all checked by [`LockTable::check_invariants`]:
/// - a resource has one exclusive holder, or only shared holders, or only semaphore holders;
/// - every grant has a unique fencing token, lower than the next token;
/// - a free resource has a connected waiter only if a freeze or a multi-key request blocks it, and
///   no expired lease, wait or freeze is left, unless the last log entry used up its work budget:
///   see [`ApplyBudget`];
/// - a parked lock and a suspended waiter have a freeze, or a sweep that has yet to reach them;
/// - the deadline indexes contain exactly the leases, waits, disconnected waiters and completed
///   idempotency records;
/// - the idempotency record of a waiting acquire belongs to exactly one waiter, which refers to it;
/// - every API key and every wait has a licence. The licence's quota is charged for the first
///   attempt when a wait begins, and for the remaining attempts when the wait ends;
/// - no limit in [`crate::limits`] is exceeded.
#[derive(Debug)]
pub struct LockTable {
    state: State,
    /// True if cluster time or a counter has changed since the last checkpoint.
    is_meta_changed: bool,
    apply_budget: ApplyBudget,
}

/// Compares only the records, as all other state is derived from them.
impl PartialEq for LockTable {
    fn eq(&self, other: &Self) -> bool {
        self.view() == other.view()
    }
}

impl Eq for LockTable {}

impl Default for LockTable {
    fn default() -> Self {
        Self::new()
    }
}

impl LockTable {
    /// Returns an empty table at cluster time 0 with a fixed hash key, for tests.
    pub fn new() -> Self {
        Self::with_hash_key(HashKey::default())
    }

    /// Returns an empty table at cluster time 0.
    pub fn with_hash_key(hash_key: HashKey) -> Self {
        Self {
            state: State::new(hash_key),
            is_meta_changed: true,
            apply_budget: ApplyBudget::default(),
        }
    }

    /// Sets the work budget per log entry, so that short tests can exhaust it.
    ///
    /// # Panics
    /// If a budget is 0: nothing would ever expire.
    #[must_use]
    pub fn with_budget(mut self, budget: ApplyBudget) -> Self {
        assert!(
            budget.expire > 0 && budget.command > 0,
            "an apply budget must not be 0: {budget:?}"
        );
        self.apply_budget = budget;
        self
    }

    /// Applies one log entry and returns its decision. Appends its effects on waiting requests to
    /// `events`, in order.
    ///
    /// # Panics
    /// If the fencing tokens are exhausted (2^53), or an invariant is broken: continuing could give
    /// one lock to two clients.
    pub fn apply(
        &mut self,
        at: EntryContext,
        command: Command,
        events: &mut Vec<Event>,
    ) -> Decision {
        self.state.lock_events.clear();
        let is_expire = matches!(command.action, Action::Expire);
        let budget = if is_expire {
            self.apply_budget.expire
        } else {
            self.apply_budget.command
        };
        // 1. Time advances first, so that the command sees every lease that has expired.
        self.advance(at);
        let mut t = Transition {
            state: &mut self.state,
            log_index: at.log_index,
            events,
            budget,
            free_readers: 0,
            free_hand_offs: FREE_HAND_OFFS_MAX,
            cleanup_budget: CLEANUP_BUDGET,
            is_cleanup_pending: false,
        };
        t.revoke_expired();
        t.process_backlog();
        t.expire_records(budget);
        let is_budget_used_up = t.budget == 0;
        // 2. The command has the same budget again.
        if !is_expire {
            t.budget = budget;
            t.free_readers = budget.saturating_mul(2);
        }
        let decision = run(&mut t, command);
        // 3. Process what the command freed or ended, and any backlog from step 1.
        if is_budget_used_up || t.state.has_pending_work() {
            t.process_backlog();
        }
        t.state.index_contentions();
        #[cfg(debug_assertions)]
        {
            let has_budget = t.budget > 0;
            self.check_if_small(has_budget);
        }
        decision
    }

    /// Drains the lock events of the last applied entry, in order. The next `apply` discards them.
    pub fn take_lock_events(&mut self) -> impl Iterator<Item = LockEvent> {
        self.state.lock_events.drain(..)
    }

    /// Advances the clocks to the entry's timestamps. If the timestamps were taken in another Raft
    /// term than the entry's, they come from the clock of an earlier leadership, and are ignored.
    fn advance(&mut self, at: EntryContext) {
        self.is_meta_changed = true;
        if let Some(stamp) = at.stamp.filter(|stamp| stamp.term == at.term) {
            let state = &mut self.state;
            let before_ms = state.now_ms;
            state.now_ms = before_ms.max(stamp.cluster_ms);
            state.requests.clients.advance(before_ms, state.now_ms);
            state.wall_ms = state.wall_ms.max(stamp.wall_ms);
        }
    }

    /// Returns and clears the keys of the records that changed since the last call, or since the
    /// table was created or restored. Runs in constant time.
    pub fn take_changes(&mut self) -> Changes {
        let state = &mut self.state;
        Changes {
            meta: take(&mut self.is_meta_changed),
            roster: take(&mut state.cluster.is_roster_changed),
            locks: take(&mut state.locks.changed),
            node_records: take(&mut state.node_records.changed),
            idempotency: take(&mut state.requests.keys.changed),
            clients: take(&mut state.requests.clients.changed),
            api_keys: take(&mut state.accounts.changed_api_keys),
            key_terms: take(&mut state.accounts.changed_key_terms),
            trust_rules: take(&mut state.accounts.changed_trust_rules),
            audit: take(&mut state.audit_log.changed),
            descriptions: take(&mut state.descriptions.changed),
            forced_releases: take(&mut state.forced_releases.changed),
            members: take(&mut state.cluster.changed),
            sessions: take(&mut state.sessions.changed),
            pinned_limits: take(&mut state.pinned_limits.changed),
            logouts: take(&mut state.logouts.changed),
            freezes: take(&mut state.freezes.changed),
            receipts: take(&mut state.receipts.changed),
            sweeps: take(&mut state.freezes.changed_sweeps),
            licences: take(&mut state.accounts.changed_licences),
        }
    }

    /// Estimates the number of records that [`Self::take_changes`] would return.
    pub fn changed_records(&self) -> usize {
        let state = &self.state;
        state.locks.changed.len()
            + state.sessions.changed.len()
            + state.descriptions.changed.len()
            + state.receipts.changed.len()
            + state.requests.keys.changed.len()
            + state.requests.clients.changed.len()
    }

    /// Reads the whole table and checks every invariant of [`LockTable`].
    ///
    /// # Panics
    /// If an invariant is broken, which indicates a bug.
    pub fn check_invariants(&self) {
        if let Err(why) = self.check_index().and_then(|()| self.check_records()) {
            panic!("broken invariant: {why}");
        }
    }

    /// Checks all invariants, but only if the table is small enough for a full check after every
    /// log entry.
    #[cfg(debug_assertions)]
    fn check_if_small(&self, has_budget: bool) {
        let state = &self.state;
        let records = state.locks.records().len()
            + state.locks.waiters()
            + state.sessions.records().len()
            + state.pinned_limits.records().len()
            + state.freezes.records().len()
            + state.requests.keys.records().len()
            + state.requests.clients.records().len()
            + state.accounts.api_keys().len()
            + state.accounts.licences().len()
            + state.node_records.records().len();
        let mut node_records = state.node_records.records().values();
        if records < 64 && node_records.all(|record| record.is_small()) {
            self.check_invariants();
            assert!(
                !(has_budget && state.has_backlog()),
                "broken invariant: work is overdue, but the log entry's budget was not used up"
            );
        }
    }

    fn check_index(&self) -> Result<(), String> {
        let state = &self.state;
        let attachments = Attachments::of(state.locks.records(), state.node_records.records());
        ensure!(
            state.locks.is_index_consistent(),
            "the deadlines or counts do not match the locks"
        );
        ensure!(
            state.attachments == attachments,
            "the index of waiting requests does not match the wait queues"
        );
        ensure!(
            state.requests.clients.is_index_consistent(),
            "the client index does not match the client records"
        );
        ensure!(
            state.requests.keys.is_index_consistent(),
            "the deadlines do not match the idempotency records"
        );
        ensure!(
            state.accounts.is_index_consistent(state.wall_ms),
            "the accounts' index does not match the records"
        );
        ensure!(
            state.sessions.is_index_consistent(state.locks.records()),
            "the session index does not match the session and lock records"
        );
        ensure!(
            state.freezes.is_index_consistent(),
            "the index of freezes does not match the records"
        );
        ensure!(
            state.descriptions.is_index_consistent()
                && state.forced_releases.is_index_consistent()
                && state.pinned_limits.is_index_consistent()
                && state.receipts.is_index_consistent(),
            "an index does not match the descriptions, forced releases or pinned limits"
        );
        Ok(())
    }

    /// Checks the invariants of each store, and then those that span stores.
    fn check_records(&self) -> Result<(), String> {
        let state = &self.state;
        state.locks.check(state.now_ms)?;
        state.requests.keys.check()?;
        state.requests.clients.check()?;
        state.node_records.check()?;
        state.accounts.check()?;
        state.cluster.check()?;
        ensure!(
            state.cluster.roster().first_token <= state.locks.next_token(),
            "the next fencing token is below the first"
        );
        state.audit_log.check()?;
        state.logouts.check(state.accounts.licences().len())?;
        state.receipts.check()?;
        state.descriptions.check()?;
        state.forced_releases.check()?;
        state.sessions.check()?;
        state.pinned_limits.check()?;
        state.freezes.check()?;
        for (ClaimId { resource, holder }, _) in state.descriptions.records().iter() {
            let lock = state.locks.get(resource);
            ensure!(
                lock.is_some_and(|lock| {
                    lock.grants.of(holder).is_some() || lock.queue.of(holder).is_some()
                }),
                "{holder} has a description but neither holds nor awaits the lock"
            );
        }
        for (ref resource, lock) in state.locks.records().iter() {
            let limit = lock.grants.mode().and_then(LockMode::limit);
            ensure!(
                limit.is_none_or(|limit| lock.grants.permits() <= limit.into())
                    || state.pinned_limits.get(resource).is_some(),
                "a semaphore's held permits exceed its limit, which was never lowered"
            );
            ensure!(
                !lock.queue.is_parked() || state.freezes.will_unpark(resource),
                "{} is parked, but no freeze will unpark it",
                resource.key
            );
            for waiter in lock.queue.iter().filter(|waiter| waiter.leads(resource)) {
                self.check_waiter(resource, waiter)?;
            }
        }
        for (name, resource, holder) in state.requests.waiting() {
            let lock = state.locks.get(resource);
            let waiter = lock.and_then(|lock| lock.queue.of(holder));
            ensure!(
                waiter.is_some_and(|waiter| waiter.request_ids.contains(&name)),
                "pending request {name:?} has no waiter in the lock's queue"
            );
        }
        Ok(())
    }

    fn check_waiter(&self, resource: &Resource, waiter: &Waiter) -> Result<(), String> {
        let holder = &waiter.holder;
        ensure!(
            self.state
                .accounts
                .licences()
                .get(&waiter.licence)
                .is_some(),
            "waiter {holder} refers to an unknown licence"
        );
        ensure!(
            waiter.is_suspended == self.state.must_suspend(resource, waiter)
                || self.state.freezes.will_sweep(&resource.tenant, waiter),
            "the suspension of waiter {holder} does not match the freezes"
        );
        for name in &waiter.request_ids {
            let open = self.state.requests.open(resource, name);
            ensure!(
                open == Some((resource, holder)),
                "waiter {holder} refers to request {name:?}, which is not pending for this waiter"
            );
        }
        Ok(())
    }
}

/// Runs a command. A duplicate gets the stored outcome of the original instead.
fn run(t: &mut Transition<'_>, command: Command) -> Decision {
    let log_index = t.log_index;
    let operation = command.operation;
    if let Some(operation) = operation
        && let Some(decision) = t.deduplicate(operation)
    {
        crate::mutant!(ZombieAcquire: if let Some(decision) = zombie(t, operation, &command.action) { return decision });
        return decision;
    }
    let id = operation.map(|Operation { id, .. }| id);
    let outcome = commands::run(t, id, command.action);
    let decision = Decision { log_index, outcome };
    if let Some(id) = id {
        t.state.node_records.record(id, decision.for_duplicates());
    }
    decision
}

/// Seeded bug: applies a duplicate acquire again, unless the original is still waiting.
#[cfg(evermind_mutants)]
fn zombie(t: &mut Transition<'_>, operation: Operation, action: &Action) -> Option<Decision> {
    let is_acquire = matches!(action, Action::Acquire(acquire) if acquire.claim.is_plain());
    let waits = t.state.attachments.get(operation.id).is_some();
    (is_acquire && !waits).then(|| Decision {
        log_index: t.log_index,
        outcome: commands::run(t, Some(operation.id), action.clone()),
    })
}
