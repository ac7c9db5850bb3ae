//! A complete run of one seed.

use evermind_sim::run;
use evermind_sim::trace::Trace;

/// Bit-exact repetition needs the build of `cargo xtask sim`.
const SEED: u64 = 3;

#[test]
fn a_run_has_faults_and_no_violations() {
    let report = run::seed(SEED, &Trace::new(None));
    let outcome = &report.outcome;
    assert!(
        outcome.is_clean(),
        "{:?}\n{}\n--- again: cargo xtask sim --seed {SEED}",
        outcome.broken,
        outcome.verdict
    );
    assert_eq!(report.seed, SEED);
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
