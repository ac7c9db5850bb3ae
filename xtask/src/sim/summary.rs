//! The combined results of many seeds.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;

use super::Line;

/// A run of this many seeds must have all required coverage. `.ci/run sim` has this many.
const SEEDS_THAT_REACH_ALL: u64 = 100;

/// Sums over all seeds.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    pub(crate) seeds: u64,
    pub(crate) took_s: u64,
    pub(crate) first: u64,
    pub(crate) last: u64,
    simulated_us: u64,
    healthy_us: u64,
    operations: u64,
    ambiguous: u64,
    resolved: u64,
    grants: u64,
    entries: u64,
    windows: u64,
    live_views: u64,
    violations: u64,
    undecided: u64,
    starts: u64,
    stopped_by_their_disk: u64,
    unsynced_at_power_cuts: u64,
    /// The longest time from the end of a seed's faults to the end of its run.
    after_faults_ms: u64,
    effects: BTreeMap<String, u64>,
    /// Actions, outcomes, client behaviours and faults. Required ones start with a count of 0.
    reached: BTreeMap<String, u64>,
    /// Seeds with findings, and the rules that found them.
    pub(crate) found: BTreeMap<u64, Vec<String>>,
}

impl Summary {
    pub(crate) fn add(&mut self, line: &Line) {
        let verdict = &line.outcome.verdict;
        self.first = if self.seeds == 0 {
            line.seed
        } else {
            self.first.min(line.seed)
        };
        self.last = self.last.max(line.seed);
        self.seeds += 1;
        self.simulated_us += line.simulated_us;
        self.healthy_us += line.healthy_us;
        self.operations += verdict.operations;
        self.ambiguous += verdict.ambiguous;
        self.resolved += verdict.resolved;
        self.grants += line.outcome.grants;
        self.entries += line.outcome.entries;
        self.windows += verdict.windows;
        self.live_views += verdict.live_views;
        self.violations += verdict.violations.len() as u64;
        self.undecided += verdict.undecided.len() as u64;
        self.starts += line.starts;
        self.stopped_by_their_disk += line.stopped;
        self.unsynced_at_power_cuts += line.unsynced_at_cuts;
        self.after_faults_ms = self.after_faults_ms.max(line.healed_us / 1_000);
        for (sum, more) in [
            (&mut self.effects, &line.effects),
            (&mut self.reached, &line.reached),
        ] {
            for (name, count) in more {
                *sum.entry(name.clone()).or_default() += count;
            }
        }
        if !line.clean {
            self.found.insert(line.seed, line.caught_by.clone());
        }
    }

    /// Returns the required coverage that is missing. Empty if too few seeds have run.
    pub(crate) fn unreached(&self) -> impl Iterator<Item = &str> {
        let is_long = self.seeds >= SEEDS_THAT_REACH_ALL;
        let missed = self
            .reached
            .iter()
            .filter(move |(_, n)| is_long && **n == 0);
        missed.map(|(name, _)| name.as_str())
    }

    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        let s = |us: u64| us / 1_000_000;
        let rows = [
            (
                "seeds",
                format!("{} ({} to {})", self.seeds, self.first, self.last),
            ),
            (
                "time",
                format!(
                    "{} s for {} s of simulated time, {} s of it without faults",
                    self.took_s,
                    s(self.simulated_us),
                    s(self.healthy_us)
                ),
            ),
            (
                "operations",
                format!("{}, {} of them grants", self.operations, self.grants),
            ),
            (
                "unknown outcomes",
                format!(
                    "{}, {} resolved from the log",
                    self.ambiguous, self.resolved
                ),
            ),
            ("log entries", self.entries.to_string()),
            ("windows searched", self.windows.to_string()),
            ("live tables", self.live_views.to_string()),
            (
                "processes",
                format!(
                    "{} started, {} stopped because of their disk",
                    self.starts, self.stopped_by_their_disk
                ),
            ),
            (
                "power cuts",
                format!(
                    "{} sectors and names had not been synced",
                    self.unsynced_at_power_cuts
                ),
            ),
            (
                "after the faults",
                format!("a run went on for at most {} ms", self.after_faults_ms),
            ),
            ("network", sums(&self.effects)),
            ("reached", sums(&self.reached)),
            ("violations", self.violations.to_string()),
            ("undecided", self.undecided.to_string()),
        ];
        for (name, value) in rows {
            let _ = writeln!(text, "{name:18}{value}");
        }
        for (seed, caught_by) in &self.found {
            let _ = writeln!(text, "seed {seed}: {}", caught_by.join(", "));
        }
        for name in self.unreached() {
            let _ = writeln!(text, "NOT REACHED by any seed: {name}");
        }
        let found = self.found.len();
        let _ = write!(text, "sim: {} seeds, {found} with findings", self.seeds);
        text
    }
}

fn sums(counts: &BTreeMap<String, u64>) -> String {
    let parts: Vec<String> = counts
        .iter()
        .map(|(name, n)| format!("{name} {n}"))
        .collect();
    parts.join(", ")
}
