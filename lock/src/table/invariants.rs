//! The invariants that hold after every entry.

use super::LockTable;
use crate::claim::LockMode;
use crate::description::ClaimId;
use crate::ensure::ensure;
use crate::names::Resource;
use crate::state::locks::attachments::Attachments;
use crate::state::locks::waiter::Waiter;

impl LockTable {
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
    pub(super) fn check_if_small(&self, has_budget: bool) {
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
                !(has_budget && state.is_behind()),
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
    pub(super) fn check_records(&self) -> Result<(), String> {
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
        for (resource, lock) in state.locks.records().iter() {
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
