//! Keeps the seeded bugs out of releases.
//!
//! The compiler does most of it: the type `Mutant` exists only under `--cfg evermind_mutants`, and
//! the macro `mutant!` is empty without it, so any other use fails to compile.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::workspace::Workspace;

/// The cfg, which only a command line may set.
const CFG: &str = "evermind_mutants";

/// A text that every binary with the seeded bugs contains: `MARK` in `lock/src/mutant.rs`.
const MARK: &str = "this evermind was built with seeded bugs";

/// A text that every binary with the lock rules contains, as a positive control.
const CONTROL: &str = "the fencing tokens are used up";

/// Fails if the workspace itself enables the seeded bugs.
pub(super) fn check(workspace: &Workspace) -> Result<()> {
    let list = workspace.root().join("lock/src/mutant.rs");
    let list = fs::read_to_string(&list).with_context(|| format!("reading {}", list.display()))?;
    ensure!(
        list.contains(MARK),
        "control: lock/src/mutant.rs has no {MARK:?}"
    );
    for file in [".cargo/config.toml", ".cargo/config"] {
        let config = fs::read_to_string(workspace.root().join(file)).unwrap_or_default();
        ensure!(!config.contains(CFG), "{file} must not set {CFG}");
    }
    Ok(())
}

/// Fails if a binary has the seeded bugs.
pub(crate) fn check_binary(workspace: &Workspace, binary: &Path) -> Result<()> {
    let path = workspace.root().join(binary);
    let bytes = fs::read(&path).with_context(|| format!("reading {}", path.display()))?;
    let contains = |text: &str| {
        let text = text.as_bytes();
        bytes.windows(text.len()).any(|window| window == text)
    };
    ensure!(
        contains(CONTROL),
        "control: {CONTROL:?} is not in the binary"
    );
    ensure!(!contains(MARK), "{} has the seeded bugs", path.display());
    Ok(())
}
