//! An observer that knows a table only by its answers.

use evermind_lock::command::Command;
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::{EntryContext, LockTable};
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;

use super::grants::Grants;
use super::ledger::Ledger;
use super::watcher::Watcher;
use crate::history::History;

/// Returns `true` if an event answers a request with the grant of this token.
fn reports(event: &Event, fencing_token: u64) -> bool {
    let Event::WaitEnded { outcome, .. } = event else {
        return false;
    };
    matches!(outcome, Outcome::Granted(granted) if granted.fencing_token == fencing_token)
}

/// A log, its answers, and the state that the observer derived from them.
#[derive(Default)]
pub(super) struct World {
    log: Vec<(EntryContext, Command)>,
    results: Vec<(Decision, Vec<Event>)>,
    grants: Grants,
    ledger: Ledger,
    watcher: Watcher,
}

impl World {
    /// Applies an entry. A duplicate has no effect, and gets the first decision or
    /// [`Outcome::Stale`].
    pub(super) fn apply(
        &mut self,
        table: &mut LockTable,
        at: EntryContext,
        command: Command,
    ) -> TestCaseResult {
        let mut earlier = self.log.iter();
        let first = earlier.position(|(_, other)| other.operation == command.operation);
        let Some(first) = first.filter(|_| command.operation.is_some()) else {
            return self.enter(table, at, command);
        };
        let before = table.view();
        self.enter(table, at, command)?;
        prop_assert!(before == table.view(), "a duplicate had an effect");
        let (decision, events) = &self.results[self.results.len() - 1];
        prop_assert!(events.is_empty());
        let same = *decision == self.results[first].0;
        prop_assert!(same || decision.outcome == Outcome::Stale, "{decision:?}");
        Ok(())
    }

    /// Applies one entry, and checks everything that must hold after it.
    fn enter(
        &mut self,
        table: &mut LockTable,
        at: EntryContext,
        command: Command,
    ) -> TestCaseResult {
        let before_ms = table.now_ms();
        let before = Ledger::before(table, &command);
        let token_max = self.grants.token_max;
        let mut events = Vec::new();
        let decision = table.apply(at, command.clone(), &mut events);
        self.watcher.see(table)?;
        // Debug builds have done this already, as the table is small.
        if cfg!(not(debug_assertions)) {
            table.check_invariants();
        }

        let stamp = at.stamp.filter(|stamp| stamp.term == at.term);
        let stamped_ms = stamp.map_or(0, |stamp| stamp.cluster_ms);
        prop_assert_eq!(table.now_ms(), before_ms.max(stamped_ms));
        let own = command.operation.map(|operation| operation.id);
        for event in &events {
            let (Event::WaitEnded { operation, .. } | Event::Detached { operation }) = event;
            prop_assert!(own != Some(*operation), "an acquire was answered twice");
        }
        self.grants
            .observe(table, at, &command, &decision, &events)?;
        let own = Some(&decision).filter(|decision| decision.log_index == at.log_index);
        let is_new_token = match own.map(|own| &own.outcome) {
            Some(Outcome::Granted(granted)) => {
                granted.fencing_token > token_max
                    && !events
                        .iter()
                        .any(|event| reports(event, granted.fencing_token))
            }
            _ => false,
        };
        let heard = (&before, is_new_token);
        self.ledger.add(table, &command, heard, own, &events)?;
        self.log.push((at, command));
        self.results.push((decision, events));
        Ok(())
    }

    /// Applies the same log to a new table, which is restored from its records on the way.
    pub(super) fn replay(&self, history: &History) -> Result<LockTable, TestCaseError> {
        let restored_at = history.storage.index(self.log.len());
        let mut table = history.empty_table();
        for (number, (at, command)) in self.log.iter().enumerate() {
            if number == restored_at {
                table = history.reloaded(&table);
            }
            let mut events = Vec::new();
            let decision = table.apply(*at, command.clone(), &mut events);
            prop_assert_eq!(&(decision, events), &self.results[number]);
        }
        Ok(table)
    }
}
