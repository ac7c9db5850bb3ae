//! Builds `tests/porcupine`, and checks that it finds seeded bugs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::process;
use crate::workspace::Workspace;

/// Seeded bugs of the server that break the rules of an exclusive lock.
pub(crate) const MUTANTS: [&str; 2] = ["hand-off-grants-two", "release-of-anothers-lock"];

/// The last seed to try. Seed 8 restores a backup, which the model does not describe.
const SEED_MAX: u64 = 7;

/// The maximum rate by which a simulated clock is fast.
const DRIFT_PER_MILLE: &str = "100";

/// Tests and builds the checker. Returns the path of its binary.
pub(crate) fn build(workspace: &Workspace) -> Result<PathBuf> {
    ensure!(
        workspace.has("go"),
        "the Porcupine checker needs Go 1.27 or newer\nhint: see https://go.dev/doc/install"
    );
    let binary = workspace.target_dir()?.join("porcupine");
    let go = |verb| workspace.program("go", &["-C", "tests/porcupine", verb, "-buildvcs=false"]);
    let mut test = go("test");
    // Standard output may be a report in JSON.
    test.arg(".").stdout(std::io::stderr());
    process::run(test)?;
    let mut build = go("build");
    build.arg("-o").arg(&binary);
    process::run(build)?;
    Ok(binary)
}

/// Returns a seed whose history Porcupine rejects with the bug, and accepts without the bug.
pub(crate) fn catch(porcupine: &Path, simulator: &Path, mutant: &str) -> Result<Option<u64>> {
    let history = porcupine.with_file_name("simulated-history.json");
    for seed in 1..=SEED_MAX {
        // With a bug, a node may panic before there is a history.
        if !simulate(simulator, seed, Some(mutant), &history)? || accepts(porcupine, &history)? {
            continue;
        }
        ensure!(
            simulate(simulator, seed, None, &history)?,
            "seed {seed} has no history\nhint: cargo xtask sim --seed {seed}"
        );
        ensure!(
            accepts(porcupine, &history)?,
            "Porcupine rejects seed {seed} without any seeded bug\nhint: the history is {}",
            history.display()
        );
        return Ok(Some(seed));
    }
    Ok(None)
}

/// Runs one seed. Returns `false` if the run wrote no history.
fn simulate(simulator: &Path, seed: u64, mutant: Option<&str>, history: &Path) -> Result<bool> {
    // Do not mistake the history of the previous run for the new history.
    fs::write(history, "").with_context(|| format!("emptying {}", history.display()))?;
    let mut command = Command::new(simulator);
    command
        .args(["--seed", &seed.to_string(), "--history"])
        .arg(history)
        .envs(mutant.map(|name| ("EVERMIND_MUTANT", name)));
    if let Err(error) = process::output(command) {
        eprintln!("{error:#}");
        return Ok(false);
    }
    Ok(fs::metadata(history)?.len() > 0)
}

/// Returns Porcupine's verdict. Fails if there is none, as after a timeout.
fn accepts(porcupine: &Path, history: &Path) -> Result<bool> {
    let mut command = Command::new(porcupine);
    command
        .args(["--drift-per-mille", DRIFT_PER_MILLE])
        .arg(history);
    let output = command.output().context("starting Porcupine")?;
    match output.status.code() {
        Some(0) => Ok(true),
        Some(1) => Ok(false),
        _ => bail!(
            "Porcupine has no verdict on {}: {}",
            history.display(),
            String::from_utf8_lossy(&output.stderr).trim()
        ),
    }
}
