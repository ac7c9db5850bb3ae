//! `cargo xtask bounds`: measures the most expensive log entries, and the memory of the lock table.

use anyhow::Result;
use clap::Args;

use super::{build, count};
use crate::process;
use crate::workspace::Workspace;

/// Options.
#[derive(Args)]
pub(crate) struct Bounds {
    /// Run only the cases whose name contains this text. `_` selects all, including those that fill
    /// the cluster, which need 4 GB of memory.
    filter: Option<String>,
    /// Count the instructions of each entry with valgrind, instead of measuring time and memory.
    #[arg(long)]
    instructions: bool,
}

/// Returns `true` if every case is within its bound.
pub(crate) fn run(workspace: &Workspace, bounds: &Bounds) -> Result<bool> {
    // `release` is slower than the profile that ships, so the bounds hold for both.
    let program = build(workspace, "release", "evermind-lock", "bounds")?;
    let filter = bounds.filter.as_deref();
    if !bounds.instructions {
        let mut command = workspace.program(&program, filter.as_slice());
        return Ok(process::status(&mut command)?.success());
    }
    let mut list = workspace.program(&program, &["--list-cases"]);
    list.args(filter);
    println!("{:<36} {:>12}", "ENTRY", "INSTRUCTIONS");
    for name in process::output(list)?.lines() {
        // The set-up is long, so the case itself turns the instrumentation on.
        let counted = count(workspace, &["--instr-atstart=no", &program], name)?;
        println!("{name:<36} {counted:>12}");
    }
    Ok(true)
}
