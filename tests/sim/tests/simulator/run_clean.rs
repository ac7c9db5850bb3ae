//! Runs a seed that must have no violation.

use evermind_sim::run::{self, Report};
use evermind_sim::trace::Trace;

pub(crate) fn run_clean(seed: u64) -> Report {
    let report = run::seed(seed, &Trace::new(None));
    let outcome = &report.outcome;
    assert!(
        outcome.is_clean(),
        "{:?}\n{}\n--- again: cargo xtask sim --seed {seed}",
        outcome.broken,
        outcome.verdict
    );
    assert_eq!(report.seed, seed);
    assert!(outcome.grants > 0, "{report:?}");
    report
}
