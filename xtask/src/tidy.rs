//! Checks the rules of ARCHITECTURE.md. Each search has a control, something that it must find, so
//! that a misspelled name or a renamed crate does not pass for an absence.

mod cycles;
mod direction;
mod features;
mod mutants;
mod sources;
mod tree;

use anyhow::Result;

pub(crate) use mutants::check_binary;

use crate::workspace::Workspace;

/// Runs every check, and returns a summary.
pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    let names = tree::check(workspace)?;
    let edges = direction::check(workspace)?;
    features::check(workspace)?;
    let imports = cycles::check(workspace)?;
    mutants::check(workspace)?;
    Ok(format!(
        "{names} packages absent, no test doubles or seeded bugs shipped, {edges} dependencies and {imports} imports in one direction"
    ))
}
