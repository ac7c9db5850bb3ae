//! The stages of `cargo xtask test`. To add one, add it to [`STAGES`].

pub(crate) mod clients;
mod lint;
pub(crate) mod need;
pub(crate) mod ports;
mod report;
mod sdk;
mod site;
mod stage;
mod suites;
mod supply;
mod testing;
mod text;
pub(crate) mod upgrade;

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use self::need::{
    CARGO_DENY, CHROMIUM, CLIPPY, DOCKER_COMPOSE, GIT, LYCHEE, MDBOOK, NODE, NPM, POSTGRESQL,
    PROMETHEUS, PROMTOOL, RCLONE, RUSTFMT, SHELLCHECK, SYSTEMD, TAR, TYPOS,
};
use self::ports::{GO, JAVA, PYTHON};
use self::report::{Report, Verdict};
pub(crate) use self::stage::{Extent, Part};
use self::stage::{Found, Stage};
use crate::workspace::Workspace;
use crate::{dist, process, tidy};

/// The fastest come first, so that small mistakes show early.
#[rustfmt::skip]
const STAGES: &[Stage] = &[
    Stage::new("fmt", Part::Quick, &[RUSTFMT], lint::fmt),
    Stage::new("tidy", Part::Quick, &[GIT], architecture),
    Stage::new("references", Part::Quick, &[GIT], text::references),
    Stage::new("spelling", Part::Lint, &[TYPOS], text::spelling),
    Stage::new("site", Part::Lint, &[GIT, MDBOOK, LYCHEE], site::check),
    Stage::new("shell", Part::Lint, &[GIT, SHELLCHECK], lint::shell),
    Stage::new("compose", Part::Lint, &[DOCKER_COMPOSE], lint::compose),
    Stage::new("systemd", Part::Lint, &[SYSTEMD], lint::systemd),
    Stage::new("alerts", Part::Lint, &[PROMTOOL], lint::alerts),
    Stage::new("deny", Part::Lint, &[CARGO_DENY], supply::deny),
    Stage::new("advisories", Part::Lint, &[CARGO_DENY], supply::advisories),
    Stage::new("clippy", Part::Lint, &[CLIPPY], lint::clippy),
    Stage::new("docs", Part::Lint, &[], lint::docs),
    Stage::new("build", Part::Quick, &[], suites::build),
    Stage::new("unit", Part::Quick, &[], suites::unit),
    Stage::new("smoke", Part::Quick, &[], suites::smoke),
    Stage::new("e2e", Part::Test, &[], suites::e2e),
    Stage::new("doctests", Part::Test, &[], testing::doc),
    Stage::new("prometheus", Part::Test, &[PROMETHEUS], testing::prometheus),
    Stage::new("s3", Part::Test, &[RCLONE], testing::s3),
    Stage::new("sdk", Part::Clients, &[NODE, NPM, CHROMIUM, POSTGRESQL], sdk::all),
    Stage::new("python", Part::Clients, PYTHON.needs, |w, _| clients::port(w, &PYTHON)),
    Stage::new("go", Part::Clients, GO.needs, |w, _| clients::port(w, &GO)),
    Stage::new("java", Part::Clients, JAVA.needs, |w, _| clients::port(w, &JAVA)),
    Stage::new("conformance", Part::Clients, &[], clients::conformance),
    Stage::new("counter", Part::Clients, &[need::PYTHON, POSTGRESQL], clients::counter),
    Stage::new("redis", Part::Clients, &[need::PYTHON, NODE, NPM], clients::redis),
    Stage::new("guides", Part::Clients, clients::GUIDES, clients::guides),
    Stage::new("upgrade", Part::Upgrade, &[GIT, TAR], upgrade::stage),
    Stage::new("loom", Part::Sim, &[], testing::interleavings),
    Stage::new("advice", Part::Sim, &[], testing::advice),
    Stage::new("apart", Part::Nightly, &[], lint::apart),
    Stage::new("scenarios", Part::Nightly, &[GIT, TAR], upgrade::scenarios),
    Stage::new("dist", Part::Nightly, &[TAR], packages),
];

/// Runs the stages that `only` names, or else that `part` or `extent` selects. Continues
/// after a failure, so that one run shows all problems. Returns `true` if everything passed.
pub(crate) fn run(
    workspace: &Workspace,
    extent: Extent,
    part: Option<Part>,
    only: &[String],
) -> Result<bool> {
    let stages = chosen(extent, part, only)?;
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
    if extent == Extent::Quick && part.is_none() && only.is_empty() {
        let left = STAGES
            .iter()
            .filter(|stage| !matches!(stage.part, Part::Quick | Part::Nightly));
        let left: Vec<_> = left.map(|stage| stage.name).collect();
        println!(
            "left to .ci/run: {}; run one with --only NAME\n\
             .ci/run also runs 100 simulated clusters and real faults; `upgrade` runs only on request",
            left.join(", ")
        );
    }
    Ok(report.is_good(extent == Extent::All))
}

fn chosen(extent: Extent, part: Option<Part>, only: &[String]) -> Result<Vec<&'static Stage>> {
    if only.is_empty() {
        let is_chosen = |stage: &&Stage| match (part, extent) {
            (Some(part), _) => stage.part == part,
            (None, Extent::Quick) => stage.part == Part::Quick,
            (None, Extent::All) => stage.part != Part::Nightly,
        };
        return Ok(STAGES.iter().filter(is_chosen).collect());
    }
    if let Some(unknown) = only
        .iter()
        .find(|name| !STAGES.iter().any(|s| s.name == **name))
    {
        let known: Vec<_> = STAGES.iter().map(|stage| stage.name).collect();
        bail!(
            "unknown stage {unknown}\nhint: the stages are {}",
            known.join(", ")
        );
    }
    Ok(STAGES
        .iter()
        .filter(|stage| only.iter().any(|name| name == stage.name))
        .collect())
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
    use super::*;

    fn names(extent: Extent, only: &[&str]) -> Vec<&'static str> {
        let only: Vec<String> = only.iter().map(ToString::to_string).collect();
        chosen(extent, None, &only)
            .expect("known names")
            .iter()
            .map(|stage| stage.name)
            .collect()
    }

    #[test]
    fn each_extent_holds_the_one_before() {
        let quick = names(Extent::Quick, &[]);
        let all = names(Extent::All, &[]);
        assert!(quick.iter().all(|name| all.contains(name)));
        assert!(!all.contains(&"dist"));
        assert!(!all.contains(&"scenarios"));
        assert_eq!(all.len() + 3, STAGES.len(), "only three wait for the night");
        assert_eq!(
            quick,
            ["fmt", "tidy", "references", "build", "unit", "smoke"]
        );
    }

    #[test]
    fn only_picks_from_every_extent_and_refuses_a_name_it_does_not_know() {
        assert_eq!(names(Extent::Quick, &["dist", "fmt"]), ["fmt", "dist"]);
        assert!(chosen(Extent::All, None, &["fnt".to_owned()]).is_err());
    }
}
