//! Features of our own packages that no shipped binary may enable.

use anyhow::{Result, ensure};

use crate::process;
use crate::workspace::Workspace;

/// The test doubles of `evermind-storage`, as `cargo tree` prints the feature.
const TESTING: &str = "evermind-storage feature \"testing\"";

/// The shipped package.
const PRODUCT: &str = "evermind";

/// A package that needs the test doubles: the search must find the feature there.
const CONTROL: &str = "evermind-sim";

/// Fails if the product is built with the test doubles.
pub(super) fn check(workspace: &Workspace) -> Result<()> {
    ensure!(
        has_testing(workspace, CONTROL)?,
        "control: the search did not find {TESTING} in the tree of {CONTROL}"
    );
    ensure!(
        !has_testing(workspace, PRODUCT)?,
        "{PRODUCT} is built with {TESTING}\nhint: cargo tree -e normal,features -p {PRODUCT} -i evermind-storage"
    );
    Ok(())
}

fn has_testing(workspace: &Workspace, package: &str) -> Result<bool> {
    let command = workspace.cargo(&[
        "tree",
        "--locked",
        "-e",
        "normal,features",
        "--prefix",
        "none",
        "-p",
        package,
    ]);
    Ok(process::output(command)?
        .lines()
        .any(|line| line.starts_with(TESTING)))
}
