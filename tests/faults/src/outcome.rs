//! The result of one run of one row.

use serde::Serialize;

use crate::load::holders::Summary;
use crate::load::kinds::{self, Counts};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Status {
    Passed,
    Failed,
    /// The negative control: the checks found the failure that they must find.
    FailedAsExpected,
}

/// One run of one row, or the sum of several.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Outcome {
    pub(crate) row: u32,
    pub(crate) fault: &'static str,
    pub(crate) runs: u64,
    pub(crate) injected: u64,
    /// Injected faults with an effect that a node or the kernel reported.
    pub(crate) observed: u64,
    pub(crate) effects: Vec<(&'static str, u64)>,
    pub(crate) notes: Vec<String>,
    pub(crate) operations: u64,
    /// The recorded grants, by kind.
    pub(crate) grants: Counts,
    /// Other recorded operations that succeeded, by kind.
    pub(crate) others: Counts,
    /// The increments of each client library.
    pub(crate) increments: Counts,
    /// The failed calls of the client libraries, by language and class of error.
    pub(crate) library_errors: Counts,
    pub(crate) holders: Summary,
    /// Operations without an answer.
    pub(crate) ambiguous: u64,
    /// Ambiguous operations that the log resolves.
    pub(crate) resolved: u64,
    pub(crate) took_effect: u64,
    pub(crate) without_effect: u64,
    /// Windows that the linearizability search covered.
    pub(crate) windows: u64,
    /// Operations on exclusive locks that Porcupine accepted.
    pub(crate) porcupine_operations: u64,
    /// Views of running nodes' tables.
    pub(crate) live_views: u64,
    pub(crate) retries: u64,
    /// Time without a fault, in which every deadline had to be met.
    pub(crate) healthy_ms: u64,
    pub(crate) violations: usize,
    pub(crate) undecided: usize,
    /// The longest time in which no client received a definite answer.
    pub(crate) longest_gap_ms: u64,
    /// From the end of the faults until every node served.
    pub(crate) served_after_ms: u64,
    pub(crate) took_s: u64,
    pub(crate) status: Status,
    /// The reasons for the failure. For the negative control: the failure that was found.
    pub(crate) failures: Vec<String>,
    /// Directories with the data, logs and history of failed runs.
    pub(crate) kept: Vec<String>,
}

impl Outcome {
    /// Adds another run of the same row. Counts are summed, durations are the longest, and one
    /// failure fails the row.
    pub(crate) fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.injected += other.injected;
        self.observed += other.observed;
        for (name, times) in &other.effects {
            match self.effects.iter_mut().find(|(other, _)| other == name) {
                Some((_, sum)) => *sum += times,
                None => self.effects.push((name, *times)),
            }
        }
        self.notes.clone_from(&other.notes);
        self.operations += other.operations;
        kinds::add(&mut self.grants, &other.grants);
        kinds::add(&mut self.others, &other.others);
        kinds::add(&mut self.increments, &other.increments);
        kinds::add(&mut self.library_errors, &other.library_errors);
        self.holders.add(&other.holders);
        self.ambiguous += other.ambiguous;
        self.resolved += other.resolved;
        self.took_effect += other.took_effect;
        self.without_effect += other.without_effect;
        self.windows += other.windows;
        self.porcupine_operations += other.porcupine_operations;
        self.live_views += other.live_views;
        self.retries += other.retries;
        self.healthy_ms += other.healthy_ms;
        self.violations += other.violations;
        self.undecided += other.undecided;
        self.longest_gap_ms = self.longest_gap_ms.max(other.longest_gap_ms);
        self.served_after_ms = self.served_after_ms.max(other.served_after_ms);
        self.took_s += other.took_s;
        if other.status == Status::Failed {
            self.status = Status::Failed;
        }
        self.failures.extend(other.failures.iter().cloned());
        self.kept.extend(other.kept.iter().cloned());
    }
}
