//! A table with a log, for tests that need more entries than a script.

use evermind_lock::command::{Acquire, Action, Claim, Command, KeyId, OpId, Operation, Stamp};
use evermind_lock::names::{Holder, Key, Resource, TenantId};
use evermind_lock::outcome::{Event, Outcome};
use evermind_lock::table::{EntryContext, LockTable};

use crate::support::actions::action;
use crate::support::line::Line;

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) table: LockTable,
    pub(crate) index: u64,
    pub(crate) now_ms: u64,
    pub(crate) wall_ms: u64,
}

pub(crate) fn tenant() -> TenantId {
    TenantId::new("acme").unwrap()
}

pub(crate) fn resource(key: &str) -> Resource {
    Resource {
        tenant: tenant(),
        key: Key::new(key).unwrap(),
    }
}

/// Parses a command in the syntax of the scripts.
pub(crate) fn parse(text: &str) -> Action {
    let words = text.split(' ').filter(|word| !word.contains('=')).collect();
    let options = text.split(' ').filter_map(|word| word.split_once('='));
    let options = options.collect();
    action(&Line { words, options }).unwrap()
}

/// Returns operation `sequence` of a node, which marks all earlier ones as answered.
pub(crate) fn operation(node: u64, sequence: u64) -> Operation {
    Operation {
        id: OpId {
            node,
            incarnation: 1,
            sequence,
        },
        answered_below: sequence,
    }
}

impl Log {
    /// Creates a table with API key 1 of the tenant `acme`.
    pub(crate) fn new() -> Self {
        let mut log = Self::default();
        assert_eq!(log.own("add-key 0 acme").0, Outcome::Done);
        log
    }

    pub(crate) fn enter(
        &mut self,
        operation: Option<Operation>,
        action: Action,
    ) -> (Outcome, Vec<Event>) {
        self.index += 1;
        let stamp = Stamp {
            cluster_ms: self.now_ms,
            term: 1,
            wall_ms: self.wall_ms,
        };
        let at = EntryContext {
            log_index: self.index,
            term: 1,
            stamp: Some(stamp),
        };
        let mut events = Vec::new();
        let command = Command { operation, action };
        (self.table.apply(at, command, &mut events).outcome, events)
    }

    /// Applies a script command without an operation id.
    pub(crate) fn own(&mut self, text: &str) -> (Outcome, Vec<Event>) {
        self.enter(None, parse(text))
    }

    /// Applies a script command as an operation of a node, whose sequence is the log index.
    pub(crate) fn run_on(&mut self, node: u64, text: &str) -> (Outcome, Vec<Event>) {
        self.enter(Some(operation(node, self.index + 1)), parse(text))
    }

    /// Applies a script command as an operation of node 1.
    pub(crate) fn run(&mut self, text: &str) -> Outcome {
        self.run_on(1, text).0
    }

    /// Acquires a lock for 10 s. Faster than [`Log::run`].
    pub(crate) fn acquire(
        &mut self,
        key: &str,
        holder: &str,
        caller: u64,
        window_ms: u64,
    ) -> Outcome {
        let action = Action::Acquire(Acquire {
            caller: KeyId(caller),
            claim: Claim::exclusive(Key::new(key).unwrap(), 10_000),
            holder: Holder::new(holder).unwrap(),
            retry_attempts: 9,
            window_ms,
            fifo: false,
            idempotency: None,
        });
        self.enter(Some(operation(1, self.index + 1)), action).0
    }

    /// Returns `true` if an `Expire` entry has work to do.
    pub(crate) fn has_backlog(&self) -> bool {
        self.table.next_deadline_ms() == Some(self.table.now_ms())
    }
}
