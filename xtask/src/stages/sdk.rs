//! Checks the TypeScript client and the npm command.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::process;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;

/// The npm workspace.
const DIRECTORY: &str = "sdk/typescript";

/// The scripts in its package.json that check the code. The tests use the types of the built
/// packages, so the build comes before the type check.
const SCRIPTS: &[&str] = &[
    "check:format",
    "check:generated",
    "build",
    "check:types",
    "check:lint",
    "check:console",
    "check:size",
    "check:publint",
    "check:attw",
];

/// The test files that take 20 s or more. They wait for real time limits, drive a browser through
/// many screens, or install the packages.
const SLOW_TESTS: &[&str] = &[
    "tests/console/licences.test.ts",
    "tests/console/load.test.ts",
    "tests/console/lock.test.ts",
    "tests/console/log-in.test.ts",
    "tests/console/views.test.ts",
    "tests/failover.test.ts",
    "tests/long-wait.test.ts",
    "tests/packed.test.ts",
    "tests/proxies.test.ts",
];

fn npm(workspace: &Workspace, args: &[&str]) -> Command {
    let mut command = workspace.program("npm", args);
    command.current_dir(workspace.root().join(DIRECTORY));
    command
}

/// Installs the workspace's dependencies, unless they were installed after the lock file changed.
pub(super) fn install_if_missing(workspace: &Workspace) -> Result<()> {
    let directory = workspace.root().join(DIRECTORY);
    let modified = |file| fs::metadata(directory.join(file))?.modified();
    let locked = modified("package-lock.json").context("reading package-lock.json")?;
    if modified("node_modules/.package-lock.json").is_ok_and(|installed| installed >= locked) {
        return Ok(());
    }
    process::run(npm(workspace, &["ci", "--prefer-offline", "--no-audit"]))
}

/// Checks the format, the types, the lints and the built packages.
pub(super) fn lint(workspace: &Workspace, _: Extent) -> Result<Found> {
    install_if_missing(workspace)?;
    for script in SCRIPTS {
        process::run(npm(workspace, &["run", "--silent", script]))?;
    }
    Ok(Found::Passed(String::new()))
}

/// Runs all tests except [`SLOW_TESTS`].
pub(super) fn quick_tests(workspace: &Workspace, _: Extent) -> Result<Found> {
    let excluded = SLOW_TESTS.iter().flat_map(|file| ["--exclude", file]);
    test(workspace, &excluded.collect::<Vec<_>>())
}

/// Runs [`SLOW_TESTS`].
pub(super) fn slow_tests(workspace: &Workspace, _: Extent) -> Result<Found> {
    test(workspace, SLOW_TESTS)
}

/// Runs the tests that these arguments of vitest select, with the server of the other tests.
fn test(workspace: &Workspace, selection: &[&str]) -> Result<Found> {
    let binaries = workspace.build_binaries()?;
    install_if_missing(workspace)?;
    process::run(npm(workspace, &["run", "--silent", "build"]))?;
    let counts = workspace.target_dir()?.join("sdk-tests.json");
    let mut tests = npm(workspace, &["test", "--silent", "--"]);
    tests
        .args(selection)
        .args(["--reporter=default", "--reporter=json"])
        .arg(format!("--outputFile.json={}", counts.display()))
        .env("EVERMIND_BIN", binaries.join("evermind"));
    counted(tests, &counts)
}

/// The lines of a failed test's message that are repeated at the end: the error, and where it was
/// thrown.
const MESSAGE_LINES: usize = 8;

/// Runs the tests, and returns the totals of their report. An error lists the failed tests.
fn counted(tests: Command, report: &Path) -> Result<Found> {
    // Do not mistake the report of an earlier run for the new report.
    if report.exists() {
        fs::remove_file(report).with_context(|| format!("removing {}", report.display()))?;
    }
    let (passed, errors) = process::watched(tests)?;
    let report = fs::read_to_string(report)
        .with_context(|| format!("reading {}", report.display()))
        .and_then(|text| serde_json::from_str(&text).context("reading the tests' report"));
    if passed {
        return counts(&report?).map(Found::Passed);
    }
    let failures = report.map(|report| failures(&report)).unwrap_or_default();
    if failures.is_empty() {
        // An error outside the tests, for example in their setup, is only in the output.
        let lines: Vec<_> = errors.lines().rev().take(4 * MESSAGE_LINES).collect();
        let last: Vec<_> = lines.into_iter().rev().collect();
        bail!("npm test failed outside the tests\n{}", last.join("\n"));
    }
    bail!("{} tests failed\n{}", failures.len(), failures.join("\n"));
}

/// The name and the first lines of the message of each failed test, and of each file that failed as
/// a whole.
fn failures(report: &Value) -> Vec<String> {
    let all = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let mut failures = Vec::new();
    for file in all(&report["testResults"]) {
        let path = file["name"].as_str().unwrap_or_default();
        let path = path.split_once("/tests/").map_or(path, |(_, name)| name);
        let mut add = |name: &str, message: &str| {
            let name = format!("{path}: {name}");
            let lines = message.lines().take(MESSAGE_LINES);
            failures.push(
                [name.as_str()]
                    .into_iter()
                    .chain(lines)
                    .collect::<Vec<_>>()
                    .join("\n    "),
            );
        };
        let message = file["message"].as_str().unwrap_or_default();
        if !message.is_empty() {
            add("the whole file", message);
        }
        for test in all(&file["assertionResults"]) {
            if test["status"] == "failed" {
                let name = test["fullName"].as_str().unwrap_or_default();
                add(
                    name,
                    test["failureMessages"][0].as_str().unwrap_or_default(),
                );
            }
        }
    }
    failures
}

fn counts(report: &Value) -> Result<String> {
    let count = |name| {
        let count = report[name].as_u64();
        count.with_context(|| format!("the tests' report has no {name}"))
    };
    let (passed, all) = (count("numPassedTests")?, count("numTotalTests")?);
    ensure!(all > 0, "no test ran");
    // A skipped test looks like a passed one.
    if passed != all {
        bail!("{passed} of {all} tests passed, and none may be skipped");
    }
    Ok(format!("{all} tests run: {passed} passed"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_test_counts() {
        let report = |passed, all| json!({ "numPassedTests": passed, "numTotalTests": all });
        assert_eq!(counts(&report(2, 2)).unwrap(), "2 tests run: 2 passed");
        assert!(counts(&report(1, 2)).is_err());
        assert!(counts(&report(0, 0)).is_err());
        assert!(counts(&json!({})).is_err());
    }

    #[test]
    fn a_failed_test_is_listed_with_its_message() {
        let report = json!({ "testResults": [
            { "name": "/a/tests/run.test.ts", "message": "", "assertionResults": [
                { "status": "passed", "fullName": "works" },
                { "status": "failed", "fullName": "breaks", "failureMessages": ["Error: no\n at run"] },
            ] },
            { "name": "/a/tests/b.test.ts", "message": "no import", "assertionResults": [] },
        ] });
        assert_eq!(
            failures(&report),
            [
                "run.test.ts: breaks\n    Error: no\n     at run",
                "b.test.ts: the whole file\n    no import"
            ]
        );
    }
}
