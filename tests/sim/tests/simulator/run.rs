//! Complete runs of a few seeds. Bit-exact repetition needs the build of `cargo xtask sim`.

use evermind_sim::run::{self, Report};
use evermind_sim::trace::Trace;

fn run_clean(seed: u64) -> Report {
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

#[test]
fn seed_6_has_no_violations() {
    run_clean(6);
}

#[test]
fn seed_7_has_no_violations() {
    run_clean(7);
}

#[test]
fn a_seed_with_freezes_has_no_violations() {
    let report = run_clean(62);
    assert!(report.reached["freeze removed"] > 0, "{report:?}");
}

#[test]
fn a_run_has_faults_and_no_violations() {
    let report = run_clean(3);
    let outcome = &report.outcome;
    let effects = report
        .reached
        .iter()
        .filter(|(name, _)| name.starts_with("fault "));
    assert!(
        effects.map(|(_, count)| count).sum::<u64>() > 0,
        "{report:?}"
    );
    assert!(report.starts >= 3, "{report:?}");
    assert!(report.simulated_us >= 25_000_000, "{report:?}");
    assert!(report.healed_us < 30_000_000, "{report:?}");
    assert!(outcome.grants > 0 && outcome.entries > 0, "{report:?}");
    assert!(outcome.verdict.operations > 0, "{report:?}");
    assert!(outcome.verdict.live_views > 100, "{report:?}");
    assert!(report.effects.delivered > 1_000, "{report:?}");
}
