//! `cargo xtask faults`: builds the server and the fault matrix, and runs the matrix.

use anyhow::Result;
use clap::Args;

use crate::process;
use crate::workspace::Workspace;

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Faults {
    /// Arguments of the fault matrix, and --release for optimised builds
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

// `--bin` selects among the targets of every package named, so each binary is named.
const EVERMIND: [&str; 4] = ["--package", "evermind", "--bin", "evermind"];
const MATRIX: [&str; 4] = ["--package", "evermind-faults", "--bin", "evermind-faults"];

/// Runs the matrix. Returns false if a row failed.
pub(crate) fn run(workspace: &Workspace, faults: &Faults) -> Result<bool> {
    let target_dir = workspace.target_dir()?;
    let is_release = |argument: &&String| *argument == "--release";
    let (server, matrix) = if faults.arguments.iter().any(|a| is_release(&a)) {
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
        .args(faults.arguments.iter().filter(|a| !is_release(a)))
        .arg("--dir")
        .arg(target_dir.join("faults"));
    Ok(process::status(&mut command)?.success())
}
