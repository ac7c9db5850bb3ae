//! Checks the rules of ARCHITECTURE.md. Each search has a control, something that it must find, so
//! that a misspelled name or a renamed crate does not pass for an absence.

mod cycles;
mod direction;
mod features;
mod layout;
mod mutants;
mod references;
mod sources;
mod tree;

use anyhow::{Result, ensure};

pub(crate) use mutants::check_binary;

use crate::process;
use crate::workspace::Workspace;

/// Runs every check, and returns a summary.
pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    let names = tree::check(workspace)?;
    let edges = direction::check(workspace)?;
    features::check(workspace)?;
    let imports = cycles::check(workspace)?;
    mutants::check(workspace)?;
    let references = references::check(workspace)?;
    let files = process::output(workspace.program("git", &["ls-files", "-z"]))?;
    let files: Vec<&str> = files.split_terminator('\0').collect();
    ensure!(
        files.contains(&"Cargo.toml"),
        "control: git does not list Cargo.toml"
    );
    let problems = layout::problems(&files);
    ensure!(
        problems.is_empty(),
        "{} problems:\n{}",
        problems.len(),
        problems.join("\n")
    );
    Ok(format!(
        "{names} packages absent, no test doubles or seeded bugs shipped, {edges} dependencies and {imports} imports in one direction, {references} references"
    ))
}
