//! The Rust tests that need another program, or a build of their own.

use anyhow::Result;

use super::to_found;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;
use crate::{process, sim};

/// Runs the alerts in a real Prometheus.
pub(super) fn prometheus(workspace: &Workspace, _: Extent) -> Result<Found> {
    let args = ["test", "--locked", "--test", "alerts"];
    to_found(process::run(workspace.cargo(&args)))
}

/// Tests backups against a real S3 server. `.ci/run --nightly` also runs the test that takes minutes.
pub(super) fn s3(workspace: &Workspace, _: Extent) -> Result<Found> {
    let mut command = workspace.cargo(&["test", "--locked", "--test", "s3"]);
    command.args(["--", "--skip", "nightly_"]);
    to_found(process::run(command))
}

/// Runs the statistical tests of the advice. They share the simulator's optimised build.
pub(super) fn advice(workspace: &Workspace, _: Extent) -> Result<Found> {
    let mut command = sim::cargo(workspace, "test")?;
    command.args(["--test", "advice", "--", "--nocapture", "--test-threads=1"]);
    to_found(process::run(command))
}

/// Runs the model tests of `raft/loom`, which is not part of the workspace.
pub(super) fn interleavings(workspace: &Workspace, _: Extent) -> Result<Found> {
    let mut command = workspace.cargo(&["test", "--locked"]);
    command
        .args(["--manifest-path", "raft/loom/Cargo.toml"])
        .arg("--target-dir")
        .arg(workspace.target_dir()?.join("loom"));
    to_found(process::run(command))
}
