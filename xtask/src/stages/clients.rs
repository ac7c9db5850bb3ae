//! Checks the Python, Go and Java clients, and runs the tests that all clients share.

use std::ffi::OsString;
use std::thread;

use anyhow::{Result, ensure};

use super::{sdk, to_found};
use crate::conformance::{Outcome, Runner, rust_driver, typescript_driver};
use crate::process;
use crate::stages::need::{CURL, GO, JDK, JQ, MAVEN, NODE, NPM, Need, POSTGRESQL, PYTHON};
use crate::stages::ports::{PORTS, Port};
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;

/// The number of clients that run the conformance suite at once. The cases spend most of their time
/// waiting, but some have time limits that a crowded machine would miss.
const CONCURRENT_SUITES: usize = 2;

/// The number of lines at the end of a failed task's output that are repeated in the report.
const FAILURE_LINES: usize = 40;

/// The tools that the code blocks of the guides call.
pub(super) const GUIDES: &[Need] = &[CURL, JQ, POSTGRESQL, NODE, NPM, PYTHON, GO, JDK, MAVEN];

/// Runs the linters of one port.
pub(super) fn lint(workspace: &Workspace, port: &Port) -> Result<Found> {
    to_found(process::run(
        workspace.program("bash", &[&port.script(), "lint"]),
    ))
}

/// Runs the tests of one port.
pub(super) fn test(workspace: &Workspace, port: &Port) -> Result<Found> {
    script(workspace, &format!("{} test", port.script())).map(Found::Passed)
}

/// Lets the clients whose toolchains are installed increment one fenced counter, under faults.
pub(super) fn counter(workspace: &Workspace, extent: Extent) -> Result<Found> {
    let ports = PORTS.iter().filter(|port| port.is_usable(workspace));
    let mut languages: Vec<&str> = ports.map(|port| port.name).chain(["rust"]).collect();
    if workspace.has("node") && workspace.has("npm") {
        languages.push("typescript");
    }
    let mut command = "python3 -m tests.interop.counter --seconds 25".to_owned();
    // By default the script needs all languages, and fails without one.
    if extent < Extent::All {
        command = format!("{command} --languages {}", languages.join(","));
    }
    script(workspace, &command).map(Found::Passed)
}

/// Runs the Redis lock libraries for Python and Node.js. `.ci/run redis` runs the others.
pub(super) fn redis(workspace: &Workspace, _: Extent) -> Result<Found> {
    script(
        workspace,
        "python3 -m tests.interop.redis.libraries --quick",
    )
    .map(Found::Passed)
}

/// Checks the markers and the included files of every page, and runs the code blocks of the README.
pub(super) fn readme(workspace: &Workspace, _: Extent) -> Result<Found> {
    script(workspace, "python3 -m tests.interop.docs --static")?;
    script(workspace, "python3 -m tests.interop.docs README.md").map(Found::Passed)
}

/// Runs the code blocks of the README, the tutorial and the guides.
pub(super) fn guides(workspace: &Workspace, _: Extent) -> Result<Found> {
    script(workspace, "python3 -m tests.interop.docs").map(Found::Passed)
}

/// Runs a shell command with the server that the other tests built. Returns its last line, which is
/// its summary.
fn script(workspace: &Workspace, line: &str) -> Result<String> {
    let mut command = workspace.program("sh", &["-c", &format!("{line} >&2")]);
    command.env("EVERMIND_BIN", workspace.build_binaries()?.join("evermind"));
    let (is_passed, output) = process::watched(command)?;
    let lines: Vec<&str> = output.lines().collect();
    let last = lines[lines.len().saturating_sub(FAILURE_LINES)..].join("\n");
    ensure!(is_passed, "{line} failed\n{last}");
    // On stdout, where CI collects the checks that did not run.
    for line in lines.iter().filter(|line| line.starts_with("not run: ")) {
        println!("{line}");
    }
    Ok(lines.last().copied().unwrap_or_default().to_owned())
}

/// A language, and the command of its conformance driver.
type Driver = (&'static str, Vec<OsString>);

/// Builds the drivers of the SDKs. Returns them after the Rust driver, which the caller builds, and
/// the reason for each that is missing.
pub(crate) fn drivers(workspace: &Workspace) -> Result<(Vec<Driver>, Vec<String>)> {
    let mut drivers = vec![("rust", rust_driver(&workspace.target_dir()?))];
    let mut skipped = Vec::new();
    if workspace.has("node") && workspace.has("npm") {
        sdk::install_if_missing(workspace)?;
        drivers.push(("typescript", typescript_driver(workspace.root())?));
    } else {
        skipped.push("typescript: node or npm is not installed".to_owned());
    }
    for port in &PORTS {
        if port.is_usable(workspace) {
            drivers.push((port.name, port.driver(workspace.root())?));
        } else {
            skipped.push(format!("{}: its toolchain is not installed", port.name));
        }
    }
    Ok((drivers, skipped))
}

/// Runs the whole conformance suite.
pub(super) fn conformance(workspace: &Workspace, extent: Extent) -> Result<Found> {
    run_cases(workspace, extent, &[])
}

/// Runs a quarter of the conformance suite.
pub(super) fn conformance_sample(workspace: &Workspace, extent: Extent) -> Result<Found> {
    run_cases(workspace, extent, &["--every=4"])
}

/// Runs the selected cases with the Rust client, and with each client whose toolchain is installed.
fn run_cases(workspace: &Workspace, extent: Extent, selection: &[&str]) -> Result<Found> {
    let runner = Runner::build(workspace)?;
    let (drivers, mut skipped) = drivers(workspace)?;
    let mut results: Vec<Result<Vec<Outcome>>> = Vec::new();
    for drivers in drivers.chunks(CONCURRENT_SUITES) {
        thread::scope(|scope| {
            let runs: Vec<_> = (drivers.iter())
                .map(|(_, driver)| scope.spawn(|| runner.run(driver, selection)))
                .collect();
            results.extend(runs.into_iter().map(|run| run.join().expect("no panic")));
        });
    }
    let (mut notes, mut failed) = (Vec::new(), Vec::new());
    for ((client, _), outcomes) in drivers.iter().zip(results) {
        let mut passed = 0;
        for outcome in outcomes? {
            let line = format!("{client}: {}: {}", outcome.case, outcome.detail);
            match outcome.verdict.as_str() {
                "passed" => passed += 1,
                "skipped" => skipped.push(line),
                _ => failed.push(line),
            }
        }
        notes.push(format!("{client}: {passed} cases passed"));
    }
    let (count, failed) = (failed.len(), failed.join("\n"));
    ensure!(count == 0, "{count} cases failed\n{failed}");
    for line in &skipped {
        eprintln!("skipped: {line}");
    }
    if !skipped.is_empty() {
        ensure!(extent < Extent::All, "nothing may be skipped with --strict");
        notes.push(format!("{} skipped, such as {}", skipped.len(), skipped[0]));
    }
    Ok(Found::Passed(notes.join("; ")))
}
