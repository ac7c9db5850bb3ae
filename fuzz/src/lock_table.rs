//! Arbitrary log entries, including entries from a malicious peer. Every invariant of the table
//! must hold after each entry, and all replicas must end up with the same table.

mod steps;

use arbitrary::{Arbitrary, Unstructured};
use evermind_lock::command::{Action, Command, OpId, Operation, Resume, Stamp};
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::{EntryContext, LockTable};
use evermind_storage::codec::{decode, encode};

pub(crate) use self::steps::Step;
use self::steps::{What, action};

/// Maximum entries per input.
const ENTRIES_MAX: usize = 48;

/// Cluster time counts real milliseconds from 0, so it never comes near the end of its range. The
/// table relies on this when it adds a lease.
const CLUSTER_MS_MAX: u64 = 1 << 62;

/// A table and its log.
pub(crate) struct World {
    pub(crate) table: LockTable,
    log: Vec<(EntryContext, Command)>,
    cluster_ms: u64,
    wall_ms: u64,
    token: u64,
}

impl World {
    /// Returns the resume of the last acquire, if the step requests it.
    fn resumed(&self, what: &What) -> Option<Action> {
        let What::Resume(waited_ms, attempts) = *what else {
            return None;
        };
        let mut entries = self.log.iter().rev();
        let acquire = entries.find_map(|(_, command)| match &command.action {
            Action::Acquire(acquire) => Some(acquire.clone()),
            _ => None,
        })?;
        Some(Action::Resume(Resume {
            acquire,
            waited_ms: waited_ms.value(),
            attempts,
        }))
    }

    /// An empty table.
    pub(crate) fn new() -> Self {
        Self {
            table: LockTable::new(),
            log: Vec::new(),
            cluster_ms: 0,
            wall_ms: 0,
            token: 0,
        }
    }

    /// A table with two API keys of two identities.
    pub(crate) fn with_keys() -> Self {
        let mut world = Self::new();
        for number in 1..=2 {
            world.step(&Step {
                operation: None,
                time: None,
                is_stale: false,
                what: What::AddApiKey(number, number),
            });
        }
        world
    }

    /// Applies one entry and checks the invariants.
    pub(crate) fn step(&mut self, step: &Step) {
        let is_again = matches!(step.what, What::Again);
        let command = match self.log.last() {
            Some((_, command)) if is_again => command.clone(),
            _ => Command {
                operation: step
                    .operation
                    .map(|(node, incarnation, sequence, below)| Operation {
                        id: OpId {
                            node: u64::from(node % 4),
                            incarnation: u64::from(incarnation % 4),
                            sequence: sequence.value(),
                        },
                        answered_below: below.value(),
                    }),
                action: self
                    .resumed(&step.what)
                    .unwrap_or_else(|| action(&step.what)),
            },
        };
        let stamp = step.time.map(|(cluster_ms, wall_ms)| {
            let cluster_ms = self.cluster_ms.saturating_add(cluster_ms.value());
            self.cluster_ms = cluster_ms.min(CLUSTER_MS_MAX);
            self.wall_ms = self.wall_ms.saturating_add(wall_ms.value());
            Stamp {
                cluster_ms: self.cluster_ms,
                term: if step.is_stale { 4 } else { 5 },
                wall_ms: self.wall_ms,
            }
        });
        let at = EntryContext {
            log_index: self.log.len() as u64 + 1,
            term: 5,
            stamp,
        };
        let before_ms = self.table.now_ms();
        let mut events = Vec::new();
        let decision = self.table.apply(at, command.clone(), &mut events);
        // With debug assertions, which all fuzzers have, `apply` already does this when it is
        // cheap.
        if self.log.len().is_multiple_of(16) {
            self.table.check_invariants();
        }
        assert!(self.table.now_ms() >= before_ms, "cluster time went back");
        self.check_tokens(at.log_index, &decision, &events);
        self.log.push((at, command));
    }

    /// Checks that each new grant has a higher token than all earlier ones.
    fn check_tokens(&mut self, log_index: u64, decision: &Decision, events: &[Event]) {
        for event in events {
            if let Event::WaitEnded {
                outcome: Outcome::Granted(granted),
                ..
            } = event
            {
                // Several requests may receive the same grant.
                assert!(granted.fencing_token >= self.token, "tokens go up");
                self.token = granted.fencing_token;
            }
        }
        // An acquire may also receive an earlier grant.
        if let Outcome::Granted(granted) = &decision.outcome
            && decision.log_index == log_index
        {
            self.token = self.token.max(granted.fencing_token);
        }
    }

    /// Applies the same log on another replica, with a snapshot in between.
    fn check_replica(&self) {
        let mut replica = LockTable::new();
        let half = self.log.len() / 2;
        for (number, (at, command)) in self.log.iter().enumerate() {
            if number == half {
                let frozen = replica.freeze();
                let stored = frozen.records().map(|record| decode(&encode(&record)).expect("its own bytes"));
replica = LockTable::restore(stored).expect("its own records");
            }
            replica.apply(*at, command.clone(), &mut Vec::new());
        }
        assert!(replica == self.table, "the same log gives the same table");
    }
}

/// Runs one input.
pub fn run(input: &[u8]) {
    let Ok(steps) = Vec::<Step>::arbitrary_take_rest(Unstructured::new(input)) else {
        return;
    };
    let mut world = World::with_keys();
    for step in steps.iter().take(ENTRIES_MAX) {
        world.step(step);
    }
    world.table.check_invariants();
    // Expensive, so only for a quarter of the inputs.
    if input.len().is_multiple_of(4) {
        world.check_replica();
    }
}
