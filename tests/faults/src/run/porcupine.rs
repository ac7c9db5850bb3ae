//! Gives the history of a run to Porcupine. `tests/porcupine/README.md` describes the program.

use std::fs;
use std::path::Path;
use std::process::Command;

use evermind_checker::history::History;
use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
pub(super) struct Verdict {
    /// The number of operations of the accepted locks.
    pub(super) accepted: u64,
    /// The first lock whose history is not linearizable.
    pub(super) rejected: Option<String>,
}

/// Writes `history.json` into `dir`, and checks it. Fails if the program gives no verdict.
pub(super) fn check(
    program: &Path,
    history: &History,
    drift_per_mille: u64,
    dir: &Path,
) -> Result<Verdict, String> {
    let file = dir.join("history.json");
    let json = serde_json::to_vec(history).expect("plain values");
    fs::write(&file, json).map_err(|error| format!("{}: {error}", file.display()))?;
    let output = Command::new(program)
        .args(["--drift-per-mille", &drift_per_mille.to_string(), "--html"])
        .args([dir.join("porcupine.html"), file])
        .output()
        .map_err(|error| format!("{}: {error}", program.display()))?;
    serde_json::from_slice(&output.stdout).map_err(|_| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        format!("{}: {}", output.status, stderr.trim())
    })
}
