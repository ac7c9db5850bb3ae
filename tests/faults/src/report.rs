//! The results as a table and as JSON.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde::Serialize;

use crate::load::holders::Summary;
use crate::load::kinds::{self, Counts};
use crate::matrix::{ELSEWHERE, Row};
use crate::outcome::{Outcome, Status};

/// Columns: heading, and whether values are aligned to the right.
const COLUMNS: [(&str, bool); 13] = [
    ("row", true),
    ("fault", false),
    ("runs", true),
    ("observed/injected", true),
    ("observed effect", false),
    ("operations", true),
    ("ambiguous: had effect/none", true),
    ("violations", true),
    ("undecided", true),
    ("longest gap", true),
    ("served after", true),
    ("holders", false),
    ("result", false),
];

const FAILURES_SHOWN: usize = 12;

/// Every run, and every row that was selected and not run.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    #[serde(rename = "runs")]
    pub(crate) outcomes: Vec<Outcome>,
    not_run: Vec<NotRun>,
    /// True if the call fails unless every kind of grant and operation occurred.
    #[serde(skip)]
    pub(crate) needs_every_kind: bool,
}

#[derive(Debug, Serialize)]
struct NotRun {
    row: u32,
    fault: &'static str,
    why: String,
    is_failure: bool,
}

impl NotRun {
    fn name(&self) -> String {
        format!("row {} ({})", self.row, self.fault)
    }

    fn has_same_reason(&self, other: &Self) -> bool {
        self.why == other.why && self.is_failure == other.is_failure
    }
}

impl Report {
    /// Notes a row that cannot run here.
    pub(crate) fn omit(&mut self, row: u32, fault: &'static str, why: String) {
        self.not_run.push(NotRun {
            row,
            fault,
            why,
            is_failure: false,
        });
    }

    /// Notes a row that should have run: the whole call fails.
    pub(crate) fn fail_to_run(&mut self, row: &Row, why: &str) {
        self.not_run.push(NotRun {
            row: row.number,
            fault: row.fault,
            why: why.to_owned(),
            is_failure: true,
        });
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.outcomes.iter().any(|o| o.status == Status::Failed)
            || self.not_run.iter().any(|row| row.is_failure)
            || !self.missing_kinds().is_empty()
    }

    /// Sums some counts of all runs except the negative controls.
    fn total(&self, of: fn(&Outcome) -> &Counts) -> Counts {
        let mut sum = Counts::new();
        for outcome in &self.outcomes {
            if outcome.status != Status::FailedAsExpected {
                kinds::add(&mut sum, of(outcome));
            }
        }
        sum
    }

    fn missing_kinds(&self) -> Vec<String> {
        let all = (self.total(|o| &o.grants).into_iter()).chain(self.total(|o| &o.others));
        let missing = all.filter(|(_, count)| self.needs_every_kind && *count == 0);
        missing.map(|(name, _)| name).collect()
    }

    fn kinds(&self) -> String {
        let mut text = String::new();
        for (title, counts) in [
            ("grants", self.total(|o| &o.grants)),
            ("other operations", self.total(|o| &o.others)),
            ("increments by libraries", self.total(|o| &o.increments)),
            ("errors of libraries", self.total(|o| &o.library_errors)),
        ] {
            let counts = counts.iter().map(|(name, count)| format!("{name} {count}"));
            let counts: Vec<String> = counts.collect();
            if !counts.is_empty() {
                let _ = writeln!(text, "{title}: {}", counts.join(", "));
            }
        }
        for name in self.missing_kinds() {
            let _ = writeln!(text, "FAILED, never occurred: {name}");
        }
        text
    }

    pub(crate) fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("plain values") + "\n"
    }

    /// A table of the runs, the failures, the rows that did not run, and a summary.
    pub(crate) fn text(&self) -> String {
        let rows = by_row(&self.outcomes);
        let mut text = table(&rows);
        for outcome in rows.iter().filter(|row| !row.failures.is_empty()) {
            let _ = writeln!(text, "\nrow {}, {}:", outcome.row, outcome.fault);
            for failure in outcome.failures.iter().take(FAILURES_SHOWN) {
                let _ = writeln!(text, "  {failure}");
            }
            if outcome.status == Status::Failed {
                let _ = writeln!(text, "  repeat: cargo xtask faults --row {}", outcome.row);
            }
            for dir in &outcome.kept {
                let _ = writeln!(text, "  kept: {dir}");
            }
        }
        text.push('\n');
        // `.ci/run` repeats the lines with this prefix at its end.
        for rows in self.not_run.chunk_by(NotRun::has_same_reason) {
            let failed = if rows[0].is_failure { "FAILED, " } else { "" };
            let names: Vec<String> = rows.iter().map(NotRun::name).collect();
            let _ = writeln!(
                text,
                "not run: {failed}{}: {}",
                names.join(", "),
                rows[0].why
            );
        }
        let mut holders = Summary::default();
        for row in &rows {
            holders.add(&row.holders);
        }
        let _ = writeln!(text, "holders: {holders}");
        text + &self.kinds() + &self.summary()
    }

    fn summary(&self) -> String {
        let is_control = |outcome: &&Outcome| outcome.status == Status::FailedAsExpected;
        let controls = self.outcomes.iter().filter(is_control).count();
        let runs: Vec<&Outcome> = self.outcomes.iter().filter(|o| !is_control(o)).collect();
        let sum = |of: fn(&Outcome) -> u64| runs.iter().map(|outcome| of(outcome)).sum::<u64>();
        // Row 1 injects no fault.
        let faults = || runs.iter().filter(|outcome| outcome.row != 1);
        let injected: u64 = faults().map(|outcome| outcome.injected).sum();
        let observed: u64 = faults().map(|outcome| outcome.observed).sum();
        let seen = faults().filter(|outcome| outcome.observed > 0);
        let kinds: BTreeSet<u32> = seen.map(|outcome| outcome.row).collect();
        let failed = runs.iter().filter(|o| o.status == Status::Failed).count();
        format!(
            "kinds of faults: {}; injections with an observed effect: {observed} of {injected}\n\
             operations: {}, ambiguous: {} (the log resolves {} as done, {} as not done), retries: {}\n\
             violations: {}, undecided: {}; {} s without a fault, with every deadline checked\n\
             operations on exclusive locks that Porcupine accepted: {}\n\
             runs: {}, failed: {failed}; negative controls that failed as expected: {controls}; \
             rows not run: {}\n",
            kinds.len(),
            sum(|o| o.operations),
            sum(|o| o.ambiguous),
            sum(|o| o.took_effect),
            sum(|o| o.without_effect),
            sum(|o| o.retries),
            sum(|o| o.violations as u64),
            sum(|o| o.undecided as u64),
            sum(|o| o.healthy_ms) / 1_000,
            sum(|o| o.porcupine_operations),
            runs.len(),
            self.not_run.len(),
        )
    }
}

pub(crate) fn list(rows: &[Row]) -> String {
    let mut text = String::new();
    for row in rows {
        let ci = row.setup.ci_seconds.map_or("", |_| "  (--ci)");
        let tls = if row.setup.tls { "" } else { "  (no TLS)" };
        let _ = writeln!(text, "{:>3}  {}{tls}{ci}", row.number, row.fault);
    }
    for row in ELSEWHERE {
        let _ = writeln!(
            text,
            "{:>3}  {}: is run by `{}`",
            row.number, row.fault, row.command
        );
    }
    text
}

/// One outcome per row, in the order of their first runs.
fn by_row(outcomes: &[Outcome]) -> Vec<Outcome> {
    let mut rows: Vec<Outcome> = Vec::new();
    for outcome in outcomes {
        match rows.iter_mut().find(|row| row.row == outcome.row) {
            Some(row) => row.add(outcome),
            None => rows.push(outcome.clone()),
        }
    }
    rows
}

fn table(outcomes: &[Outcome]) -> String {
    let rows: Vec<[String; COLUMNS.len()]> = outcomes.iter().map(cells).collect();
    let width = |column: usize| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.max().unwrap_or(0).max(COLUMNS[column].0.len())
    };
    let widths: Vec<usize> = (0..COLUMNS.len()).map(width).collect();
    let mut text = line(&COLUMNS.map(|(heading, _)| heading.to_owned()), &widths);
    for row in &rows {
        text.push_str(&line(row, &widths));
    }
    text
}

fn cells(outcome: &Outcome) -> [String; COLUMNS.len()] {
    let effects: Vec<String> = outcome
        .effects
        .iter()
        .map(|(name, times)| format!("{name}: {times}"))
        .chain(outcome.notes.iter().cloned())
        .collect();
    let status = match outcome.status {
        Status::Passed => "passed",
        Status::Failed => "FAILED",
        Status::FailedAsExpected => "failed as expected",
    };
    [
        outcome.row.to_string(),
        outcome.fault.to_owned(),
        outcome.runs.to_string(),
        format!("{}/{}", outcome.observed, outcome.injected),
        effects.join(", "),
        outcome.operations.to_string(),
        format!(
            "{}: {}/{}",
            outcome.ambiguous, outcome.took_effect, outcome.without_effect
        ),
        outcome.violations.to_string(),
        outcome.undecided.to_string(),
        format!("{} ms", outcome.longest_gap_ms),
        format!("{} ms", outcome.served_after_ms),
        outcome.holders.to_string(),
        status.to_owned(),
    ]
}

fn line(cells: &[String; COLUMNS.len()], widths: &[usize]) -> String {
    let mut text = String::new();
    for ((cell, width), (_, is_right)) in cells.iter().zip(widths).zip(COLUMNS) {
        let _ = if is_right {
            write!(text, "{cell:>width$}  ")
        } else {
            write!(text, "{cell:<width$}  ")
        };
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(row: u32, status: Status) -> Outcome {
        Outcome {
            row,
            fault: "a fault",
            runs: 1,
            injected: 3,
            observed: 2,
            effects: vec![("terms changed", 3)],
            notes: Vec::new(),
            operations: 10,
            grants: Counts::from([("shared".to_owned(), 4), ("session".to_owned(), 0)]),
            others: Counts::new(),
            increments: Counts::new(),
            library_errors: Counts::new(),
            holders: Summary::default(),
            ambiguous: 1,
            resolved: 1,
            took_effect: 1,
            without_effect: 0,
            windows: 0,
            porcupine_operations: 0,
            live_views: 0,
            retries: 0,
            healthy_ms: 0,
            violations: 0,
            undecided: 0,
            longest_gap_ms: 5,
            served_after_ms: 7,
            took_s: 1,
            status,
            failures: Vec::new(),
            kept: Vec::new(),
        }
    }

    fn report(outcomes: &[(u32, Status)]) -> Report {
        let outcomes = outcomes.iter().map(|(row, status)| outcome(*row, *status));
        Report {
            outcomes: outcomes.collect(),
            ..Report::default()
        }
    }

    #[test]
    fn runs_of_a_row_are_summed_and_one_failure_fails_it() {
        let report = report(&[(2, Status::Passed), (2, Status::Failed)]);
        let text = report.text();
        assert!(text.contains("terms changed: 6"), "{text}");
        assert!(text.contains("FAILED"), "{text}");
        assert!(text.contains("kinds of faults: 1;"), "{text}");
        assert!(text.contains("effect: 4 of 6"), "{text}");
        assert!(text.contains("runs: 2, failed: 1;"), "{text}");
        assert!(report.has_failed());
    }

    #[test]
    fn a_long_run_fails_if_a_kind_never_occurred() {
        let mut report = report(&[(2, Status::Passed), (3, Status::Passed)]);
        assert!(report.text().contains("grants: session 0, shared 8\n"));
        assert!(!report.has_failed());
        report.needs_every_kind = true;
        assert!(report.text().contains("never occurred: session\n"));
        assert!(report.has_failed());
    }

    #[test]
    fn a_negative_control_is_counted_separately() {
        let report = report(&[(2, Status::Passed), (26, Status::FailedAsExpected)]);
        let text = report.text();
        assert!(text.contains("effect: 2 of 3"), "{text}");
        assert!(text.contains("failed as expected: 1;"), "{text}");
        assert!(!report.has_failed());
    }

    #[test]
    fn a_row_that_did_not_run_is_listed_and_fails_only_if_it_could_have_run() {
        let mut report = report(&[(2, Status::Passed)]);
        report.omit(10, "a partition", "no namespaces".to_owned());
        let line = "not run: row 10 (a partition): no namespaces\n";
        assert!(report.text().contains(line), "{}", report.text());
        assert!(!report.has_failed());
        report.fail_to_run(&crate::matrix::ROWS[1], "no time was left");
        assert!(report.text().contains("not run: FAILED, row 2 ("));
        assert!(report.has_failed());
    }
}
