//! Runs the conformance suite with each client.

use std::thread;

use anyhow::{Result, ensure};

use crate::conformance::{Outcome, Runner, rust_driver, typescript_driver};
use crate::process;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;

/// Checks the Rust client, and the TypeScript SDK if Node is installed. Both run at once, because
/// the cases spend most of their time waiting.
pub(super) fn conformance(workspace: &Workspace, extent: Extent) -> Result<Found> {
    let runner = Runner::build(workspace)?;
    let mut drivers = vec![("Rust", rust_driver(&workspace.target_dir()?))];
    let mut skipped = Vec::new();
    if workspace.has("node") && workspace.has("npm") {
        let directory = workspace.root().join("sdk/typescript");
        if !directory.join("node_modules").exists() {
            let mut install = workspace.program("npm", &["ci", "--prefer-offline"]);
            install.current_dir(directory);
            process::run(install)?;
        }
        drivers.push(("TypeScript", typescript_driver(workspace.root())?));
    } else {
        skipped.push("TypeScript: node or npm is not installed".to_owned());
    }
    let results: Vec<Result<Vec<Outcome>>> = thread::scope(|scope| {
        let runs: Vec<_> = (drivers.iter())
            .map(|(_, driver)| scope.spawn(|| runner.run(driver, &[])))
            .collect();
        let runs = runs.into_iter();
        runs.map(|run| run.join().expect("no panic")).collect()
    });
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
        ensure!(extent < Extent::All, "nothing may be skipped with --all");
        notes.push(format!("{} skipped, such as {}", skipped.len(), skipped[0]));
    }
    Ok(Found::Passed(notes.join("; ")))
}
