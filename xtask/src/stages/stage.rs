//! One stage of `cargo xtask test`.

use anyhow::Result;

use crate::stages::need::Need;
use crate::workspace::Workspace;

/// The set of stages that `cargo xtask test` runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// Stages that take seconds once everything is built.
    Quick,
    /// The tests, and the lints that compile nothing. Passes with only Rust and a C linker
    /// installed.
    Usual,
    /// Everything, as in CI. A skipped stage is a failure.
    All,
    /// Only with `--only`: it takes minutes, and hardly any change can break it. CI runs it each
    /// night.
    Nightly,
}

/// The part of `.ci/run` that runs a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    Lint,
    Test,
    Clients,
    Upgrade,
    Sim,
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
    /// The smallest extent that includes it.
    pub(crate) from: Extent,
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
        from: Extent,
        needs: &'static [Need],
        run: fn(&Workspace, Extent) -> Result<Found>,
    ) -> Self {
        Self {
            name,
            part,
            from,
            needs,
            run,
        }
    }

    /// Returns the first required tool that is not installed.
    pub(crate) fn missing(&self, workspace: &Workspace) -> Option<&'static Need> {
        self.needs.iter().find(|need| !need.is_met(workspace))
    }
}
