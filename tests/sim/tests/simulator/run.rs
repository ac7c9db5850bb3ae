//! The complete run of one seed. Bit-exact repetition needs the build of `cargo xtask sim`.

use crate::run_clean::run_clean;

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
