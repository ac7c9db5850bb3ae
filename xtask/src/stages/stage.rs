//! One stage of `cargo xtask check`.

use anyhow::Result;

use crate::stages::need::Need;
use crate::workspace::Workspace;

/// The checks that must run for a stage to pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// The checks whose tools are installed. The others are reported as skipped.
    Installed,
    /// Every check, as in CI. A skipped check is a failure.
    All,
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
    /// The name on the command line.
    pub(crate) name: &'static str,
    /// The stage is skipped if one of these is not installed.
    pub(crate) needs: &'static [Need],
    /// Runs the check. An error means that it failed or could not be made.
    pub(crate) run: fn(&Workspace, Extent) -> Result<Found>,
}

impl Stage {
    /// Creates a stage.
    pub(crate) const fn new(
        name: &'static str,
        needs: &'static [Need],
        run: fn(&Workspace, Extent) -> Result<Found>,
    ) -> Self {
        Self { name, needs, run }
    }

    /// Returns the first required tool that is not installed.
    pub(crate) fn missing(&self, workspace: &Workspace) -> Option<&'static Need> {
        self.needs.iter().find(|need| !need.is_met(workspace))
    }
}
