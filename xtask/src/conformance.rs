//! Runs the conformance suite of the clients (`tests/conformance`).

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::drivers::{self, LANGUAGES};
use crate::workspace::Workspace;

/// The arguments of `cargo xtask conformance`.
#[derive(clap::Args)]
pub(crate) struct Conformance {
    /// The clients to test.
    #[arg(value_name = "LANGUAGE", value_parser = LANGUAGES, default_values = LANGUAGES)]
    languages: Vec<String>,
    /// Run only every Nth case.
    #[arg(long, value_name = "N", default_value_t = 1)]
    every: usize,
}

impl Conformance {
    /// Runs the suite with each client. Returns `false` if a case failed or was skipped.
    pub(crate) fn run(&self, workspace: &Workspace) -> Result<bool> {
        let runner = Runner::build(workspace)?;
        let mut suites = Vec::new();
        for language in &self.languages {
            suites.push((language.as_str(), drivers::build(workspace, language)?));
        }
        run_suites(&runner, &suites, &[&format!("--every={}", self.every)])
    }
}

/// Runs the selected cases with each language's driver, and prints the results. Returns `false` if
/// a case failed or was skipped.
pub(crate) fn run_suites(
    runner: &Runner,
    suites: &[(&str, Vec<OsString>)],
    selection: &[&str],
) -> Result<bool> {
    let mut is_clean = true;
    // Some cases have time limits that a crowded machine would miss, so the suites take turns.
    for (language, driver) in suites {
        let mut outcomes = runner.run(driver, selection)?;
        let count = outcomes.len();
        outcomes.retain(|outcome| outcome.verdict != "passed");
        println!(
            "{language}: {} of {count} cases passed",
            count - outcomes.len()
        );
        for outcome in &outcomes {
            println!("{}: {}: {}", outcome.verdict, outcome.case, outcome.detail);
        }
        is_clean &= count > 0 && outcomes.is_empty();
    }
    Ok(is_clean)
}

/// The built runner, with the server that it starts.
pub(crate) struct Runner {
    binaries: PathBuf,
    /// Replaces the server among the binaries.
    server: Option<PathBuf>,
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
        Ok(Self {
            binaries,
            server: None,
        })
    }

    /// Uses the runner that was built in the directory `binaries` with another server.
    pub(crate) fn with_server(binaries: PathBuf, server: &Path) -> Self {
        let server = Some(server.to_owned());
        Self { binaries, server }
    }

    /// Runs the cases that these arguments of the runner select, by default all. A failed case is
    /// not an error.
    pub(crate) fn run(&self, driver: &[OsString], selection: &[&str]) -> Result<Vec<Outcome>> {
        let mut runner = Command::new(self.binaries.join("evermind-conformance"));
        runner.arg("--json").args(selection).arg("--").args(driver);
        runner.envs(self.server.iter().map(|server| ("EVERMIND_BIN", server)));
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
