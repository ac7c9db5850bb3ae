//! A table, and an observer that knows only its answers.

use std::collections::BTreeMap;

use evermind_lock::command::{
    Action, Attachment, Command, CreateLicence, KeyHash, LicenceId, OpId, Stamp,
};
use evermind_lock::licence::Period;
use evermind_lock::names::{LicenceName, Resource};
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::{ApplyBudget, EntryContext, Frozen, LockTable};
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;

fn decoded<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T) -> T {
    evermind_storage::codec::decode(&evermind_storage::codec::encode(value)).unwrap()
}

mod commands;
mod grants;

use self::commands::licence_key;
use self::grants::KnownGrant;
use super::ledger::Ledger;
use super::steps::{
    CALLERS, DATED, DATED_UNTIL_MS, DAY_MS, LIMITED, LIMITED_TO, Own, Step, Time, identity,
};
use super::watcher::Watcher;

/// A node that sends operations.
#[derive(Debug, Clone)]
pub(super) struct Server {
    incarnation: u64,
    sequence: u64,
    /// The acquires of this incarnation.
    acquires: Vec<Attachment>,
}

/// Returns `true` if an event answers a request with the grant of this token.
fn reports(event: &Event, fencing_token: u64) -> bool {
    let Event::WaitEnded { outcome, .. } = event else {
        return false;
    };
    matches!(outcome, Outcome::Granted(granted) if granted.fencing_token == fencing_token)
}

/// Expired leases and waits are removed at once. The tests of the checker's model use small
/// budgets.
const WHOLE: ApplyBudget = ApplyBudget {
    expire: u32::MAX,
    command: u32::MAX,
};

/// A table, its log, and the state that the observer derived from the answers.
pub(super) struct World {
    pub(super) table: LockTable,
    pub(super) log: Vec<(EntryContext, Command)>,
    results: Vec<(Decision, Vec<Event>)>,
    servers: BTreeMap<u64, Server>,
    grants: BTreeMap<Resource, KnownGrant>,
    token_max: u64,
    on: BTreeMap<OpId, Resource>,
    wall_ms: u64,
    ledger: Ledger,
    watcher: Watcher,
}

impl World {
    pub(super) fn new() -> Self {
        let mut world = Self {
            table: LockTable::new().with_budget(WHOLE),
            log: Vec::new(),
            results: Vec::new(),
            servers: BTreeMap::new(),
            grants: BTreeMap::new(),
            token_max: 0,
            on: BTreeMap::new(),
            wall_ms: 0,
            ledger: Ledger::default(),
            watcher: Watcher::default(),
        };
        for caller in 1..=2 {
            let add = Action::AddApiKey {
                hash: KeyHash([caller; 32]),
                identity: identity(caller),
            };
            let command = Command {
                operation: None,
                action: add,
            };
            world.enter(command, &Time::Unstamped).unwrap();
        }
        world.issue_licences();
        world
    }

    /// Each API key gets the number of its caller.
    fn issue_licences(&mut self) {
        let mut enter = |action| {
            let operation = None;
            let command = Command { operation, action };
            self.enter(command, &Time::Unstamped).unwrap();
        };
        for licence in 3..=5_u8 {
            let id = LicenceId(u64::from(licence));
            enter(Action::CreateLicence(CreateLicence {
                name: LicenceName::new("l").unwrap(),
                identity: identity(licence),
                key: KeyHash([100 + licence; 32]),
                limit: (id == LIMITED).then_some(LIMITED_TO),
                period: if id == LIMITED {
                    Period::None
                } else {
                    Period::Month
                },
                expires_ms: (id == DATED).then_some(DATED_UNTIL_MS),
            }));
        }
        for caller in 3..=CALLERS {
            enter(Action::CreateApiKey {
                licence: licence_key(caller),
                hash: KeyHash([caller; 32]),
                terms: None,
            });
        }
    }

    pub(super) fn take(&mut self, step: &Step, time: &Time) -> TestCaseResult {
        match step {
            Step::Operate {
                node,
                answered,
                what,
            } => {
                let command = self.command(*node, *answered, what);
                self.enter(command, time)
            }
            Step::Again { which } => self.again(*which),
            Step::Cluster(own) => {
                let action = match own {
                    Own::Expire => Action::Expire,
                    Own::DetachNode {
                        node,
                        incarnations_ago,
                    } => Action::DetachNode {
                        node: u64::from(*node),
                        incarnation: self
                            .server(*node)
                            .incarnation
                            .saturating_sub(*incarnations_ago),
                    },
                };
                let operation = None;
                self.enter(Command { operation, action }, time)
            }
            Step::Restart { node } => {
                let server = self.server(*node);
                server.incarnation += 1;
                server.sequence = 0;
                server.acquires.clear();
                Ok(())
            }
        }
    }

    /// Applies a duplicate. It has no effect, and gets the first decision or [`Outcome::Stale`].
    fn again(&mut self, which: prop::sample::Index) -> TestCaseResult {
        let first = which.index(self.log.len());
        let command = self.log[first].1.clone();
        if command.operation.is_none() {
            return Ok(());
        }
        let before = self.table.freeze();
        self.enter(command, &Time::Unstamped)?;
        prop_assert!(before == self.table.freeze(), "a duplicate had an effect");
        let (decision, events) = &self.results[self.results.len() - 1];
        prop_assert!(events.is_empty());
        let same = *decision == self.results[first].0;
        prop_assert!(same || decision.outcome == Outcome::Stale, "{decision:?}");
        Ok(())
    }

    fn stamp(&self, time: &Time) -> Option<Stamp> {
        let now_ms = self.table.now_ms();
        let (cluster_ms, term) = match *time {
            Time::On(ms) => (now_ms + ms, 5),
            Time::Days(_) => (now_ms, 5),
            Time::Back(ms) => (now_ms.saturating_sub(ms), 5),
            Time::OtherTerm(ms) => (now_ms + ms, 4),
            Time::Unstamped => return None,
        };
        Some(Stamp {
            cluster_ms,
            term,
            wall_ms: self.wall_ms,
        })
    }

    /// Applies one entry, and checks everything that must hold after it.
    fn enter(&mut self, command: Command, time: &Time) -> TestCaseResult {
        self.wall_ms = match time {
            Time::On(ms) => self.wall_ms + ms,
            Time::Days(days) => self.wall_ms + days * DAY_MS,
            Time::Back(ms) => self.wall_ms.saturating_sub(*ms),
            Time::OtherTerm(_) | Time::Unstamped => self.wall_ms,
        };
        let at = EntryContext {
            log_index: self.log.len() as u64 + 1,
            term: 5,
            stamp: self.stamp(time),
        };
        let before_ms = self.table.now_ms();
        let before = Ledger::before(&self.table, &command);
        let token_max = self.token_max;
        let mut events = Vec::new();
        let decision = self.table.apply(at, command.clone(), &mut events);
        self.watcher.see(&mut self.table)?;
        // Debug builds have done this already, as the table is small.
        if cfg!(not(debug_assertions)) {
            self.table.check_invariants();
        }

        let now_ms = self.table.now_ms();
        let passed_ms = if let Time::On(ms) = time { *ms } else { 0 };
        prop_assert_eq!(now_ms, before_ms + passed_ms);
        let own = command.operation.map(|operation| operation.id);
        for event in &events {
            let (Event::WaitEnded { operation, .. } | Event::Detached { operation }) = event;
            prop_assert!(own != Some(*operation), "an acquire was answered twice");
        }
        self.observe(at, &command, &decision, &events)?;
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
        self.ledger
            .add(&self.table, &command, heard, own, &events)?;
        self.log.push((at, command));
        self.results.push((decision, events));
        Ok(())
    }

    pub(super) fn restored(&self) -> Result<LockTable, TestCaseError> {
        let frozen: Frozen = self.table.freeze();
        prop_assert_eq!(frozen.records().count(), frozen.count());
        for (key, record) in frozen.records() {
            prop_assert_eq!(frozen.record(&key), Some(record));
        }
        let restored = LockTable::restore(frozen.records().map(|record| decoded(&record)));
        let restored = restored.map_err(|why| TestCaseError::fail(why.to_string()))?;
        let restored = restored.with_budget(WHOLE);
        restored.check_invariants();
        prop_assert!(restored == self.table, "a restored table differs");
        Ok(restored)
    }

    /// Applies the same log to a new table, which is restored from its records on the way.
    pub(super) fn replay(&self, restored_at: usize) -> TestCaseResult {
        let mut table = LockTable::new().with_budget(WHOLE);
        for (number, (at, command)) in self.log.iter().enumerate() {
            if number == restored_at {
                let frozen = table.freeze();
                let restored = LockTable::restore(frozen.records().map(|record| decoded(&record)));
                let restored = restored.map_err(|why| TestCaseError::fail(why.to_string()))?;
                table = restored.with_budget(WHOLE);
            }
            let mut events = Vec::new();
            let decision = table.apply(*at, command.clone(), &mut events);
            prop_assert_eq!(&(decision, events), &self.results[number]);
        }
        prop_assert!(table == self.table, "the same log made another table");
        Ok(())
    }
}
