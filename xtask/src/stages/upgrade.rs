//! Builds the previous release, to test that this version can take its place.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::process;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;

/// The commit of version 0.1.0.
const COMMIT: &str = "5a010706af71a8c5ba49cef205cb602223dc79ba";

/// Runs a mixed cluster of both versions.
pub(crate) fn stage(workspace: &Workspace, _: Extent) -> Result<Found> {
    let known = workspace.program("git", &["cat-file", "-e", &format!("{COMMIT}^{{commit}}")]);
    ensure!(
        process::output(known).is_ok(),
        "this checkout does not reach back to {COMMIT}\nhint: git fetch --unshallow"
    );
    let previous = build(workspace)?;
    let programs = workspace.build_programs()?;
    let upgrade = programs.join("evermind-upgrade");
    let mut upgrade = workspace.program(&upgrade.display().to_string(), &[]);
    upgrade
        .env("EVERMIND_PREVIOUS", previous)
        .env("EVERMIND_BIN", programs.join("evermind"));
    process::run(upgrade)?;
    Ok(Found::Well(format!("from {}", &COMMIT[..7])))
}

/// Builds the program of the previous release, and returns its path.
pub(crate) fn build(workspace: &Workspace) -> Result<PathBuf> {
    let dir = workspace.target_dir()?.join("previous");
    let program = dir.join(format!("evermind-{}", &COMMIT[..12]));
    if program.exists() {
        return Ok(program);
    }
    let source = dir.join("source");
    process::remove_dir(&source)?;
    std::fs::create_dir_all(&source).context("creating a directory for the source")?;
    let archive = dir.join("source.tar");
    let (archive, source) = (archive.display().to_string(), source.display().to_string());
    process::run(workspace.program("git", &["archive", "--output", &archive, COMMIT]))?;
    process::run(workspace.program("tar", &["-x", "-f", &archive, "-C", &source]))?;
    // Not in the target folder of this version: cargo takes the crates of two checkouts for the same.
    let target = dir.join("target");
    let mut build = workspace.cargo(&["build", "--locked", "-p", "evermind"]);
    build.current_dir(&source).env("CARGO_TARGET_DIR", &target);
    process::run(build)?;
    std::fs::copy(target.join("debug/evermind"), &program).context("keeping the program")?;
    Ok(program)
}
