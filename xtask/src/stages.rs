//! The stages of `cargo xtask check`. To add one, add it to [`STAGES`] and to `.ci/run`.

pub(crate) mod clients;
mod lint;
pub(crate) mod need;
pub(crate) mod ports;
mod report;
mod sdk;
mod site;
mod stage;
mod supply;
mod testing;
mod text;
pub(crate) mod upgrade;

use std::time::{Duration, Instant};

use anyhow::Result;

use self::need::{
    CARGO_DENY, CHROMIUM, CLIPPY, CURL, DOCKER_COMPOSE, GIT, LYCHEE, MDBOOK, NODE, NPM, POSTGRESQL,
    PROMETHEUS, PROMTOOL, RCLONE, RUSTFMT, SHELLCHECK, SYSTEMD, TAR, TYPOS,
};
use self::ports::{GO, JAVA, PYTHON};
use self::report::{Report, Verdict};
pub(crate) use self::stage::Extent;
use self::stage::{Found, Stage};
use crate::workspace::Workspace;
use crate::{dist, process, tidy};

/// The fastest come first, so that small mistakes show early.
#[rustfmt::skip]
const STAGES: &[Stage] = &[
    Stage::new("fmt", &[RUSTFMT], lint::fmt),
    Stage::new("tidy", &[GIT], architecture),
    Stage::new("references", &[GIT], text::references),
    Stage::new("spelling", &[TYPOS], text::spelling),
    Stage::new("site", &[GIT, MDBOOK, LYCHEE], site::check),
    Stage::new("shell", &[GIT, SHELLCHECK], lint::shell),
    Stage::new("compose", &[DOCKER_COMPOSE], lint::compose),
    Stage::new("systemd", &[SYSTEMD], lint::systemd),
    Stage::new("alerts", &[PROMTOOL], lint::alerts),
    Stage::new("deny", &[CARGO_DENY], supply::deny),
    Stage::new("advisories", &[CARGO_DENY], supply::advisories),
    Stage::new("clippy", &[CLIPPY], lint::clippy),
    Stage::new("docs", &[], lint::docs),
    Stage::new("prometheus", &[PROMETHEUS], testing::prometheus),
    Stage::new("s3", &[RCLONE], testing::s3),
    Stage::new("typescript-lint", &[NODE, NPM], sdk::lint),
    Stage::new("python-lint", PYTHON.needs, |w, _| clients::lint(w, &PYTHON)),
    Stage::new("go-lint", GO.needs, |w, _| clients::lint(w, &GO)),
    Stage::new("java-lint", JAVA.needs, |w, _| clients::lint(w, &JAVA)),
    Stage::new("typescript", &[NODE, NPM, CHROMIUM, POSTGRESQL], sdk::quick_tests),
    Stage::new("typescript-slow", &[NODE, NPM, CHROMIUM], sdk::slow_tests),
    Stage::new("python", PYTHON.needs, |w, _| clients::test(w, &PYTHON)),
    Stage::new("go", GO.needs, |w, _| clients::test(w, &GO)),
    Stage::new("java", JAVA.needs, |w, _| clients::test(w, &JAVA)),
    Stage::new("conformance-sample", &[], clients::conformance_sample),
    Stage::new("conformance", &[], clients::conformance),
    Stage::new("counter", &[need::PYTHON, POSTGRESQL], clients::counter),
    Stage::new("redis", &[need::PYTHON, NODE, NPM], clients::redis),
    Stage::new("readme", &[GIT, CURL, need::PYTHON], clients::readme),
    Stage::new("guides", clients::GUIDES, clients::guides),
    Stage::new("upgrade", &[], upgrade::stage),
    Stage::new("loom", &[], testing::interleavings),
    Stage::new("advice", &[], testing::advice),
    Stage::new("apart", &[], lint::apart),
    Stage::new("scenarios", &[], upgrade::scenarios),
    Stage::new("dist", &[TAR], packages),
];

/// The stages that need only git, and take seconds.
pub(crate) const DEFAULT: [&str; 3] = ["fmt", "tidy", "references"];

/// The names of all stages.
pub(crate) fn names() -> Vec<&'static str> {
    STAGES.iter().map(|stage| stage.name).collect()
}

/// Runs the named stages. Continues after a failure, so that one run shows all problems. Returns
/// `true` if everything passed.
pub(crate) fn run(workspace: &Workspace, extent: Extent, names: &[String]) -> bool {
    let is_named = |stage: &&Stage| names.iter().any(|name| name == stage.name);
    let stages: Vec<_> = STAGES.iter().filter(is_named).collect();
    let mut report = Report::default();
    for (number, stage) in (1..).zip(&stages) {
        if let Some(need) = stage.missing(workspace) {
            let note = format!(
                "{} is not installed; to install it: {}",
                need.program, need.install
            );
            eprintln!("== {}: skipped: {note}", stage.name);
            report.add(stage.name, Verdict::Skipped, Duration::ZERO, &note);
            continue;
        }
        eprintln!("== {} ({number} of {})", stage.name, stages.len());
        let start = Instant::now();
        let (verdict, note) = match (stage.run)(workspace, extent) {
            Ok(Found::Passed(note)) => (Verdict::Passed, note),
            Ok(Found::NotChecked(note)) => (Verdict::NotChecked, note),
            Err(error) => (Verdict::Failed, format!("{error:#}")),
        };
        let took = start.elapsed();
        let seconds = took.as_secs_f64();
        match verdict {
            Verdict::Failed => {
                let first = note.lines().next().unwrap_or_default();
                eprintln!("== {}: FAILED ({seconds:.1} s): {first}", stage.name);
            }
            _ => eprintln!("== {}: {seconds:.1} s", stage.name),
        }
        report.add(stage.name, verdict, took, &note);
    }
    println!("{}", report.text());
    report.is_good(extent == Extent::All)
}

fn to_found(result: Result<()>) -> Result<Found> {
    result.map(|()| Found::Passed(String::new()))
}

fn architecture(workspace: &Workspace, _: Extent) -> Result<Found> {
    tidy::check(workspace).map(Found::Passed)
}

/// Builds the packages, installs each one, and acquires a lock with it.
fn packages(workspace: &Workspace, _: Extent) -> Result<Found> {
    let packages = dist::build(workspace, &dist::Dist::default())?;
    let mut smoke = workspace.program("bash", &["deploy/packages/smoke.sh"]);
    smoke.arg(packages);
    to_found(process::run(smoke))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ci_runs_every_stage() {
        let lines = include_str!("../../.ci/run").lines();
        let calls = lines.filter_map(|line| line.trim().strip_prefix("check "));
        let run: BTreeSet<_> = calls.flat_map(str::split_whitespace).collect();
        assert_eq!(run, BTreeSet::from_iter(names()));
    }
}
