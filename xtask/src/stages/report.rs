//! The summary of `cargo xtask check`: a table, a line of totals, and the failures.

use std::fmt::Write as _;
use std::time::Duration;

/// The result of one stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No problem was found.
    Passed,
    /// A problem was found, or the stage could not finish.
    Failed,
    /// A tool that it needs is not installed.
    Skipped,
    /// This machine lacks something other than a tool, such as network access.
    NotChecked,
}

/// One line of the table.
struct Row {
    stage: &'static str,
    verdict: Verdict,
    took: Duration,
    note: String,
}

/// The results so far.
#[derive(Default)]
pub(crate) struct Report {
    rows: Vec<Row>,
}

impl Report {
    /// Adds a result. The table shows the first line of the note. If the stage failed, the whole
    /// note follows the table.
    pub(crate) fn add(
        &mut self,
        stage: &'static str,
        verdict: Verdict,
        took: Duration,
        note: &str,
    ) {
        self.rows.push(Row {
            stage,
            verdict,
            took,
            note: note.to_owned(),
        });
    }

    /// Returns `true` if nothing failed and, with `strict`, nothing was skipped.
    pub(crate) fn is_good(&self, strict: bool) -> bool {
        self.count(Verdict::Failed) == 0 && (!strict || self.count(Verdict::Skipped) == 0)
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.rows
            .iter()
            .filter(|row| row.verdict == verdict)
            .count()
    }

    /// The table, the totals, and the notes of the stages that failed: a reader starts at the end
    /// of a log.
    pub(crate) fn text(&self) -> String {
        let width = self
            .rows
            .iter()
            .map(|row| row.stage.len())
            .max()
            .unwrap_or(0)
            .max(5);
        let mut text = format!("\n{:width$}  {:11}  seconds\n", "stage", "result");
        for row in &self.rows {
            let result = match row.verdict {
                Verdict::Passed => "passed",
                Verdict::Failed => "FAILED",
                Verdict::Skipped => "skipped",
                Verdict::NotChecked => "NOT CHECKED",
            };
            let seconds = row.took.as_secs_f64();
            let note = row.note.lines().next().unwrap_or_default();
            let line = format!("{:width$}  {result:11}  {seconds:7.1}  {note}", row.stage);
            text.push_str(line.trim_end());
            text.push('\n');
        }
        let total: Duration = self.rows.iter().map(|row| row.took).sum();
        let _ = writeln!(
            text,
            "{:width$}  {:11}  {:7.1}",
            "all",
            "",
            total.as_secs_f64()
        );
        let _ = write!(
            text,
            "\nstages: {} passed, {} failed, {} skipped",
            self.count(Verdict::Passed),
            self.count(Verdict::Failed),
            self.count(Verdict::Skipped)
        );
        match self.count(Verdict::NotChecked) {
            0 => {}
            count => {
                let _ = write!(text, ", {count} not checked");
            }
        }
        for row in &self.rows {
            if row.verdict == Verdict::Failed {
                let _ = write!(text, "\n\nFAILED: {}: {}", row.stage, row.note);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(verdicts: &[(&'static str, Verdict)]) -> Report {
        let mut report = Report::default();
        for &(stage, verdict) in verdicts {
            report.add(stage, verdict, Duration::from_millis(1500), "first\nsecond");
        }
        report
    }

    #[test]
    fn a_skip_is_bad_only_where_nothing_may_be_skipped() {
        let skipped = report(&[("lint", Verdict::Passed), ("deny", Verdict::Skipped)]);
        assert!(skipped.is_good(false));
        assert!(!skipped.is_good(true));
    }

    #[test]
    fn a_failure_is_always_bad_and_an_unreachable_database_never() {
        assert!(!report(&[("lint", Verdict::Failed)]).is_good(false));
        assert!(report(&[("advisories", Verdict::NotChecked)]).is_good(true));
    }

    #[test]
    fn failures_are_at_the_end() {
        let text = report(&[("sdk", Verdict::Failed), ("deny", Verdict::Passed)]).text();
        assert!(text.ends_with("1 failed, 0 skipped\n\nFAILED: sdk: first\nsecond"));
    }

    #[test]
    fn the_table_ends_in_one_line_of_counts() {
        let text = report(&[
            ("lint", Verdict::Passed),
            ("advisories", Verdict::NotChecked),
            ("deny", Verdict::Skipped),
        ])
        .text();
        assert_eq!(
            text,
            "\nstage       result       seconds\n\
             lint        passed           1.5  first\n\
             advisories  NOT CHECKED      1.5  first\n\
             deny        skipped          1.5  first\n\
             all                          4.5\n\
             \nstages: 1 passed, 0 failed, 1 skipped, 1 not checked"
        );
    }
}
