//! Arbitrary log entries, including entries from a malicious peer. Every invariant of the table
//! must hold after each entry, and all replicas must end up with the same table.

use arbitrary::{Arbitrary, Unstructured};
use evermind_histories::{Choices, Entry, Generator, Mix};
use evermind_lock::outcome::{Decision, Event, Outcome};
use evermind_lock::table::LockTable;
use evermind_storage::codec::{decode, encode};

/// Maximum steps per input.
const STEPS_MAX: usize = 48;

/// The choices of one step. Its size is fixed, so that a mutation leaves the other steps alone.
#[derive(Debug, Arbitrary)]
pub(crate) struct Step {
    seed: u16,
    bytes: [u8; 40],
}

/// A table and its log.
pub(crate) struct World {
    pub(crate) table: LockTable,
    generator: Generator,
    token: u64,
}

impl World {
    /// Returns an empty table.
    pub(crate) fn new() -> Self {
        Self {
            table: LockTable::new(),
            generator: Generator::new(Mix::Hostile, None),
            token: 0,
        }
    }

    /// Applies the entries of one step.
    pub(crate) fn step(&mut self, step: &Step) {
        let choices = Choices::new(&step.bytes, step.seed.into());
        for entry in self.generator.step(choices, &self.table) {
            self.apply(entry);
        }
    }

    /// Applies one entry and checks the invariants.
    fn apply(&mut self, (at, command): Entry) {
        let before_ms = self.table.now_ms();
        let mut events = Vec::new();
        let decision = self.table.apply(at, command, &mut events);
        // With debug assertions, which all fuzzers have, `apply` already does this when it is
        // cheap.
        if at.log_index.is_multiple_of(16) {
            self.table.check_invariants();
        }
        assert!(self.table.now_ms() >= before_ms, "cluster time went back");
        self.check_tokens(at.log_index, &decision, &events);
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
        let log = self.generator.entries();
        let half = log.len() / 2;
        for (number, (at, command)) in log.iter().enumerate() {
            if number == half {
                let view = replica.view();
                let stored = view
                    .records()
                    .map(|record| decode(&encode(&record)).expect("its own bytes"));
                replica = LockTable::restore(stored).expect("its own records");
            }
            replica.apply(*at, command.clone(), &mut Vec::new());
        }
        assert!(replica == self.table, "the same log gives the same table");
    }
}

/// Runs one input.
pub fn run(input: &[u8]) {
    let mut bytes = Unstructured::new(input);
    let mut world = World::new();
    for _ in 0..STEPS_MAX.min(input.len().div_ceil(size_of::<Step>())) {
        world.step(&bytes.arbitrary().expect("any bytes are a step"));
    }
    world.table.check_invariants();
    // Expensive, so only for a quarter of the inputs.
    if input.len().is_multiple_of(4) {
        world.check_replica();
    }
}
