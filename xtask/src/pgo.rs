//! `cargo xtask pgo`: builds the server with profile-guided optimisation (the rustc book, chapter
//! of that name).
//!
//! A request passes through thousands of small functions, and none of them takes much of the time.
//! Only the compiler can improve such a profile, once it knows which branches are taken.

mod training;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::process;
use crate::workspace::Workspace;

const PROFDATA: &str = "llvm-profdata";
const HINT: &str = "hint: rustup component add llvm-tools";
/// With a profile, LLVM inlines a function of any size if it is called often enough. That puts the
/// busiest tasks into tokio's scheduler loop, and a function of that size stalls the compiler.
const BOUNDED_INLINING: &str = "-Cllvm-args=-inline-enable-cost-benefit-analysis=false";

/// Builds a server that counts its branches, runs it under load, and builds it again with these
/// counts. Returns the path of the binary. `verb` is the cargo command that builds, such as
/// `["build"]`. Binaries for `target` must run on this machine. The second build also gets
/// the compiler flags in `flags`.
pub(crate) fn build(
    workspace: &Workspace,
    verb: &[&str],
    target: &str,
    flags: &[&str],
) -> Result<PathBuf> {
    // Checked first, because each build takes minutes.
    let mut merge = profdata(workspace)?;
    let dir = workspace.target_dir()?.join("pgo");
    let build = |name, flags: &[&str]| build_with(workspace, verb, target, &dir.join(name), flags);
    // Zig cannot link the profiler: it takes the symbol after `-u` for a file.
    let counting = build("generate", &["-Cprofile-generate", "-Clinker=cc"])?;

    let counts = dir.join("counts");
    process::remove_dir(&counts)?;
    training::run(workspace, &counting, &counts)?;
    let profile = dir.join("evermind.profdata");
    merge.args(["merge", "--output"]).arg(&profile).arg(&counts);
    process::run(merge)?;

    let flag = format!("-Cprofile-use={}", profile.display());
    let optimised = build("use", &[flags, &[&flag, BOUNDED_INLINING]].concat())?;
    let program = dir.join("evermind");
    // A running binary cannot be overwritten, only replaced.
    let _ = fs::remove_file(&program);
    fs::copy(&optimised, &program).with_context(|| format!("copying {}", optimised.display()))?;
    Ok(program)
}

fn build_with(
    workspace: &Workspace,
    verb: &[&str],
    target: &str,
    dir: &Path,
    flags: &[&str],
) -> Result<PathBuf> {
    // With `--target` the flags do not apply to build scripts, whose counts would be mixed in.
    let mut cargo = workspace.cargo(verb);
    cargo
        .args(["--locked", "--profile", "dist", "--package", "evermind"])
        .args(["--bin", "evermind", "--target", target, "--target-dir"])
        .arg(dir);
    add_rustflags(&mut cargo, flags);
    process::run(cargo)?;
    Ok(dir.join(target).join("dist/evermind"))
}

/// Passes `flags` to the compiler, in addition to the flags in `RUSTFLAGS`.
pub(crate) fn add_rustflags(cargo: &mut Command, flags: &[&str]) {
    let inherited = std::env::var("RUSTFLAGS").unwrap_or_default();
    let mut all: Vec<_> = inherited.split_whitespace().collect();
    all.extend(flags);
    // Unlike `RUSTFLAGS`, this allows spaces in a path.
    cargo.env("CARGO_ENCODED_RUSTFLAGS", all.join("\u{1f}"));
}

/// Prepares the tool that merges counts: the toolchain's own, or else the one in the path.
fn profdata(workspace: &Workspace) -> Result<Command> {
    let libraries = process::output(workspace.program("rustc", &["--print", "target-libdir"]))?;
    let own = Path::new(libraries.trim())
        .with_file_name("bin")
        .join(PROFDATA);
    let program = if own.is_file() {
        own.to_string_lossy()
    } else {
        ensure!(
            workspace.has(PROFDATA),
            "{PROFDATA} is not installed\n{HINT}"
        );
        PROFDATA.into()
    };
    let version = process::output(workspace.program(&program, &["merge", "--version"]))?;
    check_version(&version, &workspace.compiler("LLVM version")?)?;
    Ok(workspace.program(&program, &[]))
}

/// The format of the counts changes with the major version of LLVM.
fn check_version(printed: &str, llvm: &str) -> Result<()> {
    let major = llvm.split('.').next().unwrap_or_default();
    ensure!(
        printed.contains(&format!("LLVM version {major}.")),
        "{PROFDATA} is not from LLVM {major}, which rustc uses\n{HINT}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_of_another_llvm_is_refused() {
        assert!(check_version("LLVM:\n  LLVM version 22.1.0-rust\n", "22.1.2").is_ok());
        for other in ["Debian LLVM version 14.0.22\n", "LLVM version 220.1.2", ""] {
            assert!(check_version(other, "22.1.2").is_err(), "{other}");
        }
    }
}
