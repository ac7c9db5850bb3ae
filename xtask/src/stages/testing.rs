//! Runs the tests.

use std::io::{self, IsTerminal as _};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::to_found;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;
use crate::{process, sim};

/// Clusters that run at once without nextest. `.config/nextest.toml` has the reason.
const CLUSTERS_AT_ONCE: &str = "--test-threads=2";

/// Runs unit and integration tests, with nextest if it is installed: it runs each test in its own
/// process, and stops one that hangs.
pub(super) fn all(workspace: &Workspace, extent: Extent) -> Result<Found> {
    let kinds: &[&str] = if extent == Extent::Quick {
        &["--lib", "--bins"]
    } else {
        &["--lib", "--bins", "--tests"]
    };
    if workspace.has("cargo-nextest") {
        let mut command = workspace.cargo(&["nextest", "run", "--workspace", "--locked"]);
        command.args(kinds).arg("--no-fail-fast");
        if io::stderr().is_terminal() {
            // Its output goes through a pipe here, where it would switch off colours.
            command.args(["--color", "always"]);
        }
        return counted(command);
    }
    let test = || {
        let mut command = workspace.cargo(&["test", "--workspace", "--locked", "--no-fail-fast"]);
        command.args(kinds).args(["--", "--quiet"]);
        command
    };
    let (mut shared, mut alone) = (test(), test());
    shared.arg(CLUSTERS_AT_ONCE);
    alone.arg("--test-threads=1");
    for name in timed_tests() {
        shared.args(["--skip", name]);
        alone.arg(name);
    }
    // Both run, so that one call shows all failures.
    let results = [shared, alone].map(process::run);
    to_found(results.into_iter().collect())
}

/// The names of the tests that measure time, and to which nextest's configuration gives the whole
/// machine.
fn timed_tests() -> impl Iterator<Item = &'static str> {
    let overrides = include_str!("../../../.config/nextest.toml").split("[[");
    overrides
        .filter(|table| table.contains("threads-required"))
        .flat_map(|table| table.split("test(").skip(1))
        .filter_map(|rest| Some(rest.split_once(')')?.0))
}

/// Runs the alerts in a real Prometheus.
pub(super) fn prometheus(workspace: &Workspace, _: Extent) -> Result<Found> {
    let args = ["test", "--workspace", "--locked", "--test", "alerts"];
    to_found(process::run(workspace.cargo(&args)))
}

/// Tests backups against a real S3 server. `.ci/run --nightly` also runs the test that takes minutes.
pub(super) fn s3(workspace: &Workspace, _: Extent) -> Result<Found> {
    let mut command = workspace.cargo(&["test", "--workspace", "--locked", "--test", "s3"]);
    command.args(["--", "--skip", "nightly_"]);
    to_found(process::run(command))
}

/// Runs the statistical tests of the advice. They share the simulator's optimised build.
pub(super) fn advice(workspace: &Workspace, _: Extent) -> Result<Found> {
    let mut command = sim::cargo(workspace, "test")?;
    command.args(["--test", "advice", "--", "--nocapture", "--test-threads=1"]);
    to_found(process::run(command))
}

pub(super) fn doc(workspace: &Workspace, _: Extent) -> Result<Found> {
    to_found(process::run(workspace.cargo(&[
        "test",
        "--workspace",
        "--locked",
        "--doc",
    ])))
}

/// Runs the model tests of `raft/loom`, which is not part of the workspace.
pub(super) fn interleavings(workspace: &Workspace, _: Extent) -> Result<Found> {
    let mut command = workspace.cargo(&["test", "--locked"]);
    command
        .args(["--manifest-path", "raft/loom/Cargo.toml"])
        .arg("--target-dir")
        .arg(workspace.target_dir()?.join("loom"));
    to_found(process::run(command))
}

/// Runs tests, and returns nextest's totals for the table.
fn counted(command: Command) -> Result<Found> {
    let (passed, text) = process::watched(command)?;
    let counts = counts(&text).context("the test run did not complete")?;
    if !passed {
        bail!("{counts}\n{}", failures(&text).join("\n"));
    }
    // A skipped test looks like a passed one.
    if !counts.ends_with(" 0 skipped") {
        bail!("{counts}: no test may be ignored");
    }
    Ok(Found::Passed(counts.to_owned()))
}

/// Extracts `2 tests run: 2 passed, 0 skipped` from nextest's last line.
fn counts(text: &str) -> Option<&str> {
    let line = text.lines().rev().find(|line| line.contains("Summary ["))?;
    line.split_once(']').map(|(_, counts)| counts.trim())
}

/// Extracts the failed tests, which nextest lists after its totals:
/// `FAIL [   0.008s] (1/2) evermind a::b`.
fn failures(text: &str) -> Vec<&str> {
    let listed = text.rsplit_once("Summary [").map_or("", |(_, rest)| rest);
    let lines = listed.lines().skip(1).map(str::trim);
    lines
        .filter(|line| line.contains("s] "))
        .filter(|line| {
            !["PASS", "SLOW", "LEAK ", "FLAKY"]
                .iter()
                .any(|ok| line.starts_with(ok))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timed_tests_come_from_the_configuration_of_nextest() {
        let names: Vec<_> = timed_tests().collect();
        assert!(names.contains(&"masses::"), "{names:?}");
        assert!(!names.contains(&"disconnected_clients::"), "{names:?}");
    }

    #[test]
    fn the_failed_tests_are_those_after_the_totals() {
        let text = "  FAIL [   0.008s] (1/3) lock a\n     Summary [   0.072s] 3 tests run: 2 passed (1 slow), 1 failed, 0 skipped\n        SLOW [  61.000s] (2/3) lock b\n        FAIL [   0.008s] (1/3) lock a\nerror: test run failed\n";
        assert_eq!(failures(text), ["FAIL [   0.008s] (1/3) lock a"]);
    }

    #[test]
    fn the_counts_are_those_of_the_closing_line() {
        let text = "  PASS [   0.008s] (1/2) a\n     Summary [   0.072s] 2 tests run: 2 passed, 0 skipped\n";
        assert_eq!(counts(text), Some("2 tests run: 2 passed, 0 skipped"));
        assert_eq!(counts("error: could not compile `evermind`\n"), None);
    }
}
