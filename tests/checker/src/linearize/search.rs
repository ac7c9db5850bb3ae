//! The search through the history of one lock.

use std::collections::{BTreeSet, HashSet};

use super::WindowOptions;
use super::state::{Lock, Observations, Observed};
use crate::check::Check;
use crate::history::Moment;
use crate::rules::describe;
use crate::verdict::{Verdict, Violation};

/// The index of an operation in [`Observations::operations`].
type Number = usize;

/// A state of the lock that explains the replies so far.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Configuration {
    lock: Lock,
    /// The pending operations that have taken effect.
    done: BTreeSet<Number>,
}

/// An event of the history. At equal times, requests sort before replies, and so are concurrent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Invoked(Number),
    Returned(Number),
}

/// The window needs more configurations than the budget allows.
struct OverBudget;

pub(super) struct Search<'a> {
    key: &'a str,
    observations: &'a Observations<'a>,
    options: WindowOptions,
    /// Every configuration that explains the replies so far; empty in windows that are skipped.
    configurations: HashSet<Configuration>,
    pending: BTreeSet<Number>,
    /// Operations that were pending when the search began: they may have taken effect before.
    old: BTreeSet<Number>,
    /// Configurations explored in this window.
    explored: u64,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        key: &'a str,
        observations: &'a Observations<'a>,
        options: WindowOptions,
    ) -> Self {
        Self {
            key,
            observations,
            options,
            configurations: HashSet::new(),
            pending: BTreeSet::new(),
            old: BTreeSet::new(),
            explored: 0,
        }
    }

    pub(super) fn run(mut self, verdict: &mut Verdict) {
        let operations = &self.observations.operations;
        let mut steps: Vec<(Moment, Step)> = Vec::with_capacity(2 * operations.len());
        for (number, Observed { record, .. }) in operations.iter().enumerate() {
            steps.push((record.invoked, Step::Invoked(number)));
            steps.push((record.returned, Step::Returned(number)));
        }
        steps.sort_unstable();
        let windows: Vec<_> = steps.chunks(2 * self.options.max_records).collect();
        let picked_max = self.options.windows_per_key;
        let mut picked = 0;
        for (number, window) in windows.iter().enumerate() {
            // Evenly: the n-th of `picked_max` is the window at n * len / picked_max.
            let is_picked = number * picked_max >= picked * windows.len();
            if !is_picked || picked_max == 0 {
                self.configurations.clear();
                self.skip(window);
                continue;
            }
            picked += 1;
            self.explored = 0;
            if let Ok(()) = self.window(window, verdict) {
                verdict.windows += 1;
            } else {
                let (from, _) = window[0];
                verdict.undecided.push(format!(
                    "lock {:?}: the window from {} needs more than {} configurations",
                    self.key,
                    describe::at(from),
                    self.options.budget
                ));
            }
        }
    }

    fn skip(&mut self, window: &[(Moment, Step)]) {
        for (_, step) in window {
            match step {
                Step::Invoked(number) => self.pending.insert(*number),
                Step::Returned(number) => self.pending.remove(number),
            };
        }
    }

    fn window(
        &mut self,
        window: &[(Moment, Step)],
        verdict: &mut Verdict,
    ) -> Result<(), OverBudget> {
        if self.configurations.is_empty() {
            self.begin();
        }
        for (at, (moment, step)) in window.iter().enumerate() {
            match step {
                Step::Invoked(number) => self.invoked(*number, *moment),
                Step::Returned(number) => {
                    if self.returned(*number, *moment).is_err() {
                        self.configurations.clear();
                        self.skip(&window[at..]);
                        return Err(OverBudget);
                    }
                    if self.configurations.is_empty() {
                        let record = self.observations.operations[*number].record;
                        let what = format!(
                            "no order of the operations explains this reply: {}",
                            describe::record(record)
                        );
                        let violation = Violation::new(Check::Linearizability, what);
                        verdict.violations.push(violation);
                        self.begin();
                    }
                }
            }
        }
        Ok(())
    }

    /// Begins in the middle of the history: the lock may be in any state, and any of the pending
    /// operations may have taken effect.
    fn begin(&mut self) {
        self.old = self.pending.clone();
        let unknown = Lock::unknown().map(|lock| Configuration {
            lock,
            done: BTreeSet::new(),
        });
        self.configurations = HashSet::from(unknown);
    }

    fn invoked(&mut self, number: Number, now: Moment) {
        self.pending.insert(number);
        let operation = &self.observations.operations[number];
        let configurations = std::mem::take(&mut self.configurations);
        let with = |mut configuration: Configuration| {
            let unknown = &self.observations.unknown;
            if configuration.lock.matches(operation, unknown, now) {
                configuration.done.insert(number);
            }
            configuration
        };
        self.configurations = configurations.into_iter().map(with).collect();
    }

    fn returned(&mut self, number: Number, now: Moment) -> Result<(), OverBudget> {
        let operation = &self.observations.operations[number];
        let unknown = &self.observations.unknown;
        let mut seen = std::mem::take(&mut self.configurations);
        let mut unexplored: Vec<Configuration> = seen.iter().cloned().collect();
        let mut next = HashSet::new();
        while let Some(configuration) = unexplored.pop() {
            self.explored += 1;
            if self.explored > self.options.budget {
                return Err(OverBudget);
            }
            if configuration.done.contains(&number) {
                next.insert(configuration);
                continue;
            }
            if self.old.contains(&number) {
                next.insert(configuration.clone());
            }
            for lock in configuration.lock.after(operation, unknown, now) {
                next.insert(self.successor(&configuration, number, lock, now));
            }
            for other in &self.pending {
                if *other == number || configuration.done.contains(other) {
                    continue;
                }
                let operation = &self.observations.operations[*other];
                for lock in configuration.lock.after(operation, unknown, now) {
                    let other = self.successor(&configuration, *other, lock, now);
                    if seen.insert(other.clone()) {
                        unexplored.push(other);
                    }
                }
            }
        }
        self.pending.remove(&number);
        self.old.remove(&number);
        let without = |mut configuration: Configuration| {
            configuration.done.remove(&number);
            configuration
        };
        self.configurations = next.into_iter().map(without).collect();
        Ok(())
    }

    /// The configuration after operation `number` has changed the state to `lock`. Pending
    /// operations that are no-ops in this state take effect too: delaying them only multiplies
    /// configurations.
    fn successor(
        &self,
        configuration: &Configuration,
        number: Number,
        lock: Lock,
        now: Moment,
    ) -> Configuration {
        let mut done = configuration.done.clone();
        done.insert(number);
        for other in &self.pending {
            let operation = &self.observations.operations[*other];
            if !done.contains(other) && lock.matches(operation, &self.observations.unknown, now) {
                done.insert(*other);
            }
        }
        Configuration { lock, done }
    }
}
