//! The names of the findings of a run.

use evermind_checker::{Check, Verdict, Violation};
use evermind_sim::run::verdict::Outcome;

fn broken(why: &str) -> Outcome {
    Outcome {
        broken: Some(why.to_owned()),
        ..Outcome::default()
    }
}

fn found(checks: &[Check]) -> Outcome {
    let violations = checks
        .iter()
        .map(|check| Violation::new(*check, "two at once"));
    Outcome {
        verdict: Verdict {
            violations: violations.collect(),
            ..Verdict::default()
        },
        ..Outcome::default()
    }
}

#[test]
fn a_clean_run_has_no_findings() {
    let outcome = Outcome::default();
    assert!(outcome.is_clean());
    assert!(outcome.caught_by().is_empty());
}

#[test]
fn each_broken_rule_is_named_once() {
    let outcome = found(&[
        Check::ReplicaAgreement,
        Check::MutualExclusion,
        Check::ReplicaAgreement,
        Check::MutualExclusion,
        Check::TokenOrder,
    ]);
    assert!(!outcome.is_clean());
    assert_eq!(outcome.caught_by(), ["M", "F2", "W5"]);
}

#[test]
fn an_undecided_run_is_not_clean() {
    let mut outcome = Outcome::default();
    outcome
        .verdict
        .undecided
        .push("too many at once".to_owned());
    assert!(!outcome.is_clean());
    assert_eq!(outcome.caught_by(), ["undecided"]);
}

#[test]
fn an_aborted_run_is_named_by_its_violated_invariant() {
    let outcome = broken("one leader a term: nodes 1 and 2: both");
    assert!(!outcome.is_clean());
    assert_eq!(outcome.caught_by(), ["one leader a term"]);
    assert_eq!(broken("no more words").caught_by(), ["no more words"]);
}

#[test]
fn every_finding_is_listed() {
    let mut outcome = found(&[Check::Reads]);
    outcome
        .verdict
        .undecided
        .push("too many at once".to_owned());
    outcome.broken = Some("terms are bounded: 900".to_owned());
    assert_eq!(outcome.caught_by(), ["L", "undecided", "terms are bounded"]);
}
