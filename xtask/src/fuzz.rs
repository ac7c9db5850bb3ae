//! `cargo xtask fuzz`: tries random input that an attacker or a damaged disk can produce.
//!
//! The targets are in `tests/fuzz/`, each with a committed corpus. They use the stable toolchain with
//! `RUSTC_BOOTSTRAP=1`, which enables the address sanitizer, and a separate target directory,
//! because their flags would cause everything else to be rebuilt. `tests/fuzz/cc` adds the
//! sanitizers to the C code of Lua.

mod corpus;
mod fuzzer;

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;

use self::corpus::Corpus;
use self::fuzzer::Fuzzer;
use crate::process;
use crate::workspace::Workspace;

/// The targets of `tests/fuzz/Cargo.toml`, each with its minimum of executions. See "Minimums" in
/// `docs/internals/fuzzing.md`.
const TARGETS: [(&str, usize); 11] = [
    ("peer_frames", 50_000),
    ("log_records", 5_000),
    ("snapshots", 5_000),
    ("request_bodies", 5_000),
    ("nested_bodies", 2_000),
    ("lock_table", 5_000),
    ("handshakes", 20_000),
    ("certificates", 20_000),
    ("redis_commands", 10_000),
    ("redis_scripts", 5_000),
    ("tokens", 20_000),
];

#[derive(Args)]
pub(crate) struct Fuzz {
    /// Only execute each input of the committed corpus.
    #[arg(long, group = "mode")]
    replay: bool,
    /// Add the inputs of earlier runs to the committed corpus, if they have new coverage.
    #[arg(long, group = "mode")]
    pack: bool,
    /// Continue after the minimum of executions, until each target has run for this long.
    #[arg(long, group = "mode", value_name = "M")]
    minutes: Option<u64>,
    /// Run only this target.
    #[arg(value_parser = TARGETS.map(|(name, _)| name))]
    target: Option<String>,
}

impl Fuzz {
    /// Returns `true` if every target has passed. A failure does not stop the other targets.
    pub(crate) fn run(&self, workspace: &Workspace) -> Result<bool> {
        let sources = workspace.root().join("tests/fuzz");
        let build_dir = workspace.target_dir()?.join("fuzz");
        let host = workspace.compiler("host")?;
        self.build(workspace, &build_dir, &host)?;
        let mut results = Vec::new();
        for (name, minimum) in TARGETS {
            if self.target.as_ref().is_some_and(|chosen| chosen != name) {
                continue;
            }
            let fuzzer = Fuzzer {
                binary: build_dir.join(&host).join("release").join(name),
                corpus: Corpus::open(&sources.join("corpus"), &build_dir, name)?,
                dictionary: sources.join(format!("dictionaries/{name}.dict")),
                artifacts: sources.join("artifacts").join(name),
            };
            fs::create_dir_all(&fuzzer.artifacts)?;
            let result = if self.replay {
                fuzzer.replay()
            } else if self.pack {
                fuzzer.pack()
            } else {
                fuzzer.fuzz(minimum, Duration::from_mins(self.minutes.unwrap_or(0)))
            };
            results.push((name, result));
        }
        for (name, result) in &results {
            match result {
                Ok(summary) => println!("{name:15} passed: {summary}"),
                Err(error) => println!("{name:15} FAILED: {error:#}"),
            }
        }
        Ok(results.iter().all(|(_, result)| result.is_ok()))
    }

    fn build(&self, workspace: &Workspace, build_dir: &Path, host: &str) -> Result<()> {
        ensure!(
            workspace.has("cargo-fuzz"),
            "cargo-fuzz is not installed\nhint: cargo install --locked cargo-fuzz"
        );
        ensure!(
            workspace.has("clang"),
            "clang is not installed\nhint: apt install clang"
        );
        let mut command = workspace.cargo(&["fuzz", "build", "--fuzz-dir", "tests/fuzz"]);
        command
            .args(["--sanitizer", "address", "--target", host, "--target-dir"])
            .arg(build_dir)
            .args(&self.target)
            .env("RUSTC_BOOTSTRAP", "1")
            .env("CC", workspace.root().join("tests/fuzz/cc"))
            .env_remove("CARGO_TARGET_DIR");
        process::run(command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_target_of_the_manifest_is_run() {
        let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/Cargo.toml");
        let manifest = fs::read_to_string(manifest).expect("the manifest exists");
        let names = manifest.lines().filter_map(|line| {
            let path = line.strip_prefix("path = \"fuzz_targets/")?;
            path.strip_suffix(".rs\"")
        });
        let names: Vec<&str> = names.filter(|name| *name != "seeds").collect();
        assert_eq!(names, TARGETS.map(|(name, _)| name));
    }

    #[test]
    fn every_target_is_a_gate() {
        let justfile = Path::new(env!("CARGO_MANIFEST_DIR")).join("../justfile");
        let justfile = fs::read_to_string(justfile).expect("the justfile exists");
        let names = TARGETS.map(|(name, _)| name).join("|");
        let pattern = format!("pattern=\"{names}\"");
        assert!(justfile.contains(&pattern), "`fuzz` needs {pattern}");
    }
}
