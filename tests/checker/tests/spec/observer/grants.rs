//! Compares every answer with the grants that the clients know.

use std::collections::{BTreeMap, BTreeSet};

use evermind_histories::{resource_of, tenant_of};
use evermind_lock::command::{Action, Command, OpId};
use evermind_lock::names::{Holder, Resource};
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::{EntryContext, LockTable};
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;

/// One grant, as the clients know it.
#[derive(Debug, Clone)]
struct KnownGrant {
    holder: Holder,
    fencing_token: u64,
    expires_at_ms: u64,
    /// The acquires that were answered with it.
    by: BTreeSet<OpId>,
    /// Its holder has extended it.
    extended: bool,
}

impl KnownGrant {
    /// Returns `true` if this command releases the lock. A disconnect does only if one request
    /// alone was answered with the grant: of several clients, another may use it.
    fn is_released_by(&self, command: &Command, resource: &Resource) -> bool {
        match &command.action {
            Action::Release(release) => {
                release.holder == self.holder
                    && *release.keys.first() == resource.key
                    && tenant_of(release.caller) == resource.tenant
            }
            Action::Abandon(attachment) => {
                attachment.resource == *resource
                    && self.by.iter().eq([&attachment.operation])
                    && !self.extended
            }
            _ => false,
        }
    }
}

/// The current grants, according to the answers.
#[derive(Default)]
pub(super) struct Grants {
    known: BTreeMap<Resource, KnownGrant>,
    pub(super) token_max: u64,
    /// The lock of each acquire.
    on: BTreeMap<OpId, Resource>,
}

impl Grants {
    /// Compares the answers with earlier ones.
    pub(super) fn observe(
        &mut self,
        table: &LockTable,
        at: EntryContext,
        command: &Command,
        decision: &Decision,
        events: &[Event],
    ) -> TestCaseResult {
        for event in events {
            if let Event::WaitEnded {
                operation, outcome, ..
            } = event
            {
                self.granted(table, command, *operation, outcome)?;
            }
        }
        // A repeated decision belongs to its own entry.
        if decision.log_index == at.log_index {
            if let (Action::Acquire(acquire), Some(operation)) =
                (&command.action, command.operation)
            {
                self.on.insert(operation.id, resource_of(acquire));
                self.granted(table, command, operation.id, &decision.outcome)?;
            }
            if let (
                Action::Extend(extend),
                Outcome::Extended {
                    fencing_token,
                    expires_in_ms,
                },
            ) = (&command.action, &decision.outcome)
            {
                let expires_at_ms = table.now_ms() + expires_in_ms;
                let grants = self.known.values_mut();
                let known = grants
                    .into_iter()
                    .find(|known| known.fencing_token == *fencing_token);
                let known = known
                    .ok_or_else(|| TestCaseError::fail("an extend of a lock that is not held"))?;
                prop_assert_eq!(&known.holder, &extend.holder);
                prop_assert!(expires_at_ms >= known.expires_at_ms);
                known.expires_at_ms = expires_at_ms;
                known.extended = true;
            }
        }
        self.compare_locks(table, command, decision)
    }

    /// A request was granted the lock: with the known grant, or with a new one after that has
    /// ended.
    fn granted(
        &mut self,
        table: &LockTable,
        command: &Command,
        operation: OpId,
        outcome: &Outcome,
    ) -> TestCaseResult {
        let Outcome::Granted(granted) = outcome else {
            return Ok(());
        };
        let now_ms = table.now_ms();
        if let Some(known) = self
            .known
            .values_mut()
            .find(|known| known.fencing_token == granted.fencing_token)
        {
            prop_assert_eq!(&known.holder, &granted.holder);
            prop_assert_eq!(known.expires_at_ms, now_ms + granted.expires_in_ms);
            known.by.insert(operation);
            return Ok(());
        }
        prop_assert!(granted.fencing_token > self.token_max, "a lower token");
        self.token_max = granted.fencing_token;
        let known = KnownGrant {
            holder: granted.holder.clone(),
            fencing_token: granted.fencing_token,
            expires_at_ms: now_ms + granted.expires_in_ms,
            by: BTreeSet::from([operation]),
            extended: false,
        };
        let resource = &self.on[&operation];
        // One entry may end a lease, grant the next, and be the disconnect of that one.
        if let Some(before) = self.known.insert(resource.clone(), known) {
            prop_assert!(
                before.is_released_by(command, resource) || before.expires_at_ms <= now_ms,
                "two leases on one resource: {before:?} and {granted:?}"
            );
        }
        Ok(())
    }

    /// The table has exactly the known grants, until they expire or are released.
    fn compare_locks(
        &mut self,
        table: &LockTable,
        command: &Command,
        decision: &Decision,
    ) -> TestCaseResult {
        let now_ms = table.now_ms();
        let mut held = 0;
        let disconnected =
            matches!(command.action, Action::Abandon(_)) && decision.outcome == Outcome::Done;
        for (resource, known) in &self.known {
            let is_released = known.is_released_by(command, resource);
            match table.lock(resource) {
                Some(lock) => {
                    prop_assert!(
                        !(disconnected && is_released),
                        "the lock was not released: {known:?}"
                    );
                    held += 1;
                    let [grant] = lock.grants.as_slice() else {
                        return Err(TestCaseError::fail("several holders of one lock"));
                    };
                    prop_assert_eq!(grant.fencing_token, known.fencing_token);
                    prop_assert_eq!(grant.expires_in_ms, known.expires_at_ms - now_ms);
                }
                None => prop_assert!(
                    is_released || known.expires_at_ms <= now_ms,
                    "a lease ended early: {known:?} at {now_ms}"
                ),
            }
        }
        let free = |resource: &Resource| table.lock(resource).is_none();
        prop_assert_eq!(held, table.live_leases());
        let gone: Vec<_> = self.known.keys().filter(|r| free(r)).cloned().collect();
        for resource in gone {
            self.known.remove(&resource);
        }
        Ok(())
    }
}
