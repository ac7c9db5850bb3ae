//! Runs the conformance suite of the clients (`tests/conformance`).

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process;
use crate::workspace::Workspace;

/// The built runner, with the server that it starts.
pub(crate) struct Runner {
    binaries: PathBuf,
}

/// The outcome of one case.
pub(crate) struct Outcome {
    pub(crate) case: String,
    /// `passed`, `failed` or `skipped`.
    pub(crate) verdict: String,
    /// The reason for a failure or a skip.
    pub(crate) detail: String,
}

impl Runner {
    /// Builds the runner, the server and the driver of the Rust client.
    pub(crate) fn build(workspace: &Workspace) -> Result<Self> {
        let binaries = workspace.build_binaries()?;
        Ok(Self { binaries })
    }

    /// Runs the cases that these arguments of the runner select, by default all. A failed case is
    /// not an error.
    pub(crate) fn run(&self, driver: &[OsString], selection: &[&str]) -> Result<Vec<Outcome>> {
        let mut runner = Command::new(self.binaries.join("evermind-conformance"));
        runner.arg("--json").args(selection).arg("--").args(driver);
        let output = runner.output().context("starting evermind-conformance")?;
        let outcomes: Vec<Value> = serde_json::from_slice(&output.stdout).with_context(|| {
            let stderr = String::from_utf8_lossy(&output.stderr);
            format!("the runner gave no results ({}):\n{stderr}", output.status)
        })?;
        let outcomes = outcomes.iter().map(|outcome| {
            let text = |field: &str| outcome[field].as_str().unwrap_or_default().to_owned();
            Outcome {
                case: text("case"),
                verdict: text("verdict"),
                detail: text("detail"),
            }
        });
        Ok(outcomes.collect())
    }
}

/// Returns the command of the Rust driver that was built in the directory `target`.
pub(crate) fn rust_driver(target: &Path) -> Vec<OsString> {
    vec![target.join("debug/examples/conformance").into()]
}

/// Builds the SDK of the working tree at `root`, and returns the command of its driver.
pub(crate) fn typescript_driver(root: &Path) -> Result<Vec<OsString>> {
    let directory = root.join("sdk/typescript");
    let mut build = Command::new(directory.join("node_modules/.bin/tsdown"));
    // Generating type declarations takes most of the time. Existing declarations are kept.
    build.args(["--no-dts", "--no-clean"]);
    build.current_dir(directory.join("packages/sdk"));
    process::output(build)?;
    let driver = directory.join("conformance/driver.mjs");
    Ok(vec!["node".into(), driver.into()])
}
