//! Checks dependencies: licences, sources, duplicates and advisories.

use anyhow::{Result, bail};

use super::to_found;
use crate::process;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;

pub(super) fn deny(workspace: &Workspace, _: Extent) -> Result<Found> {
    let checks = [
        "deny",
        "--workspace",
        "--all-features",
        "--locked",
        "check",
        "--hide-inclusion-graph",
    ];
    let mut command = workspace.cargo(&checks);
    command.args(["bans", "licenses", "sources"]);
    to_found(process::run(command))
}

/// Checks for known vulnerabilities. The database is downloaded on every run. If it cannot be
/// reached, the report shows that, and the stage does not fail.
pub(super) fn advisories(workspace: &Workspace, _: Extent) -> Result<Found> {
    let command = workspace.cargo(&[
        "deny",
        "--workspace",
        "--all-features",
        "--locked",
        "check",
        "advisories",
    ]);
    let (passed, text) = process::watched(command)?;
    if passed {
        return Ok(Found::Passed(String::new()));
    }
    if text.contains("failed to fetch advisory database") {
        return Ok(Found::NotChecked(
            "the advisory database could not be reached".into(),
        ));
    }
    bail!("cargo deny found advisories without an exception in deny.toml");
}
