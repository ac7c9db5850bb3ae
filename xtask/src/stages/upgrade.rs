//! Builds an earlier version, and tests a rolling upgrade from it.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow};

use crate::process;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;

/// The commit of the last release, 0.2.0.
pub(crate) const RELEASE: &str = "ae42d246f23aa7571d8caeeda1f91e8fcea13819";

/// Tests the upgrade from the last release.
pub(super) fn stage(workspace: &Workspace, _: Extent) -> Result<Found> {
    run(workspace, RELEASE)?;
    Ok(Found::Passed(format!("from {}", &RELEASE[..7])))
}

/// Runs the operating procedures and accidents of `tests/scenarios`.
pub(super) fn scenarios(workspace: &Workspace, _: Extent) -> Result<Found> {
    // The upgrade is a stage of its own, and the membership changes need an optimised server.
    let filters = ["--skip=upgrade::", "--skip=members::"];
    run_scenarios(workspace, RELEASE, &filters)?;
    Ok(Found::Passed(String::new()))
}

/// Tests the upgrade from a commit, or from a binary if `from` is the path of a file.
pub(crate) fn run(workspace: &Workspace, from: &str) -> Result<()> {
    run_scenarios(workspace, from, &["upgrade::"])
}

/// Runs the selected scenarios one at a time, with `from` as the earlier version.
fn run_scenarios(workspace: &Workspace, from: &str, filters: &[&str]) -> Result<()> {
    let previous = match std::fs::canonicalize(from) {
        Ok(binary) if binary.is_file() => binary,
        _ => build(workspace, from)?,
    };
    let mut command = workspace.cargo(&["test", "--locked", "--test", "scenarios"]);
    command.args(["--", "--nocapture", "--test-threads=1"]);
    command.args(filters).env("EVERMIND_PREVIOUS", previous);
    process::run(command)
}

/// Builds the server of a commit unless it is cached, and returns the path of the binary.
pub(crate) fn build(workspace: &Workspace, from: &str) -> Result<PathBuf> {
    let resolve = workspace.program(
        "git",
        &["rev-parse", "--verify", &format!("{from}^{{commit}}")],
    );
    let commit = process::output(resolve)
        .map_err(|_| anyhow!("this checkout has no commit {from}\nhint: git fetch --unshallow"))?;
    let commit = commit.trim();
    let dir = workspace.target_dir()?.join("previous");
    let program = dir.join(format!("evermind-{}", &commit[..12]));
    if program.exists() {
        return Ok(program);
    }
    let source = dir.join("source");
    process::remove_dir(&source)?;
    std::fs::create_dir_all(&source).context("creating a directory for the source")?;
    let archive = dir.join("source.tar").display().to_string();
    let source = source.display().to_string();
    process::run(workspace.program("git", &["archive", "--output", &archive, commit]))?;
    // Fresh modification times: otherwise cargo would keep the build of a later commit.
    process::run(workspace.program("tar", &["-xm", "-f", &archive, "-C", &source]))?;
    // The features and the profile of this version's dependencies, so that cargo reuses most.
    let mut build = workspace.cargo(&["build", "--locked", "--workspace", "--bin", "evermind"]);
    build.env("CARGO_PROFILE_DEV_DEBUG", "false");
    build.env("CARGO_BUILD_BUILD_DIR", workspace.target_dir()?);
    // Cargo would confuse our own crates in the two checkouts. It caches the output of a wrapper
    // separately, as it does for clippy, and `env` only runs the compiler.
    build.env("RUSTC_WORKSPACE_WRAPPER", "env");
    // The binary must not replace this version's binary.
    let target = dir.join("target");
    build.current_dir(&source).env("CARGO_TARGET_DIR", &target);
    process::run(build)?;
    std::fs::copy(target.join("debug/evermind"), &program).context("copying the binary")?;
    Ok(program)
}
