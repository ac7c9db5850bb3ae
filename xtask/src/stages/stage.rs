//! One stage of `cargo xtask test`.

use anyhow::Result;

use crate::stages::need::Need;
use crate::workspace::Workspace;

/// The set of stages that `cargo xtask test` runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// The stages to run before each commit. Passes with only Rust and a C linker installed,
    /// and takes no longer with more tools.
    Quick,
    /// Everything, as in CI. A skipped stage is a failure.
    All,
}

/// The part of `.ci/run` that runs a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// The stages that run by default.
    Quick,
    Lint,
    Test,
    Clients,
    Upgrade,
    Sim,
    /// Stages that take minutes, and that hardly any change can break. `--all` leaves them out.
    Nightly,
}

/// The outcome of a stage that did not fail.
pub(crate) enum Found {
    /// Passed. The text is shown in the table.
    Passed(String),
    /// Could not be checked here, for this reason. Shown, but not a failure of the change.
    NotChecked(String),
}

/// One check.
pub(crate) struct Stage {
    /// The name for `--only`.
    pub(crate) name: &'static str,
    /// The part of CI that it belongs to.
    pub(crate) part: Part,
    /// The stage is skipped if one of these is not installed.
    pub(crate) needs: &'static [Need],
    /// Runs the check. An error means that it failed or could not be made.
    pub(crate) run: fn(&Workspace, Extent) -> Result<Found>,
}

impl Stage {
    /// Creates a stage.
    pub(crate) const fn new(
        name: &'static str,
        part: Part,
        needs: &'static [Need],
        run: fn(&Workspace, Extent) -> Result<Found>,
    ) -> Self {
        Self {
            name,
            part,
            needs,
            run,
        }
    }

    /// Returns the first required tool that is not installed.
    pub(crate) fn missing(&self, workspace: &Workspace) -> Option<&'static Need> {
        self.needs.iter().find(|need| !need.is_met(workspace))
    }
}
