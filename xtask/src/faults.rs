//! `cargo xtask faults`: builds the server and the fault matrix, and runs the matrix.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use crate::drivers::{self, LANGUAGES};
use crate::porcupine;
use crate::process;
use crate::workspace::Workspace;

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Faults {
    /// Arguments of the fault matrix, --release for optimised builds, and --clients for the SDKs
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

// `--bin` selects among the targets of every package named, so each binary is named.
const EVERMIND: [&str; 4] = ["--package", "evermind", "--bin", "evermind"];
const MATRIX: [&str; 4] = ["--package", "evermind-faults", "--bin", "evermind-faults"];

/// Runs the matrix. Returns false if a row failed.
pub(crate) fn run(workspace: &Workspace, faults: &Faults) -> Result<bool> {
    let target_dir = workspace.target_dir()?;
    let (own, others): (Vec<&str>, Vec<&str>) = (faults.arguments.iter().map(String::as_str))
        .partition(|argument| matches!(*argument, "--release" | "--clients"));
    let (server, matrix) = if own.contains(&"--release") {
        process::run(
            workspace.cargo(&[&["build", "--locked", "--release"], &EVERMIND[..]].concat()),
        )?;
        // A failing row panics, which would abort a release build.
        process::run(
            workspace.cargo(&[&["build", "--locked", "--profile", "sim"], &MATRIX[..]].concat()),
        )?;
        ("release/evermind", "sim/evermind-faults")
    } else {
        workspace.build_binaries()?;
        ("debug/evermind", "debug/evermind-faults")
    };
    let matrix = target_dir.join(matrix);
    let mut command = workspace.program(&matrix.to_string_lossy(), &[]);
    command
        .env("EVERMIND_BIN", target_dir.join(server))
        .args(&others)
        .arg("--dir")
        .arg(target_dir.join("faults"));
    let only_prints = |argument: &&str| matches!(*argument, "--list" | "--help" | "-h");
    if !others.iter().any(only_prints) {
        command.arg("--porcupine").arg(porcupine::build(workspace)?);
    }
    if own.contains(&"--clients") {
        command.arg("--drivers").arg(write_drivers(workspace)?);
    }
    Ok(process::status(&mut command)?.success())
}

/// Builds the driver of every client library, and returns the file with their commands.
fn write_drivers(workspace: &Workspace) -> Result<PathBuf> {
    let mut commands = BTreeMap::new();
    for language in LANGUAGES {
        let words = drivers::build(workspace, language)?;
        let words: Vec<_> = words
            .iter()
            .map(|word| word.display().to_string())
            .collect();
        commands.insert(language, words);
    }
    let path = workspace.target_dir()?.join("drivers.json");
    fs::write(&path, serde_json::to_vec(&commands)?)?;
    Ok(path)
}
