//! `cargo xtask bench`: builds the server and `benches/compare`, and runs the benchmark.

use std::process::Command;

use anyhow::{Result, bail};
use clap::Args;

use crate::process;
use crate::workspace::Workspace;

/// The mode, and the arguments for the benchmark.
#[derive(Args)]
#[command(after_help = "\
Modes:
  --compare  Compare Evermind with a baseline and with other lock services
  --own      Measure Evermind alone: many leases, many keys, backups, subscribers, sessions

Common arguments: --only NAME,…  --rounds N  --duration TIME  --evermind FILE  --json
`MODE --help` builds the benchmark and lists all of them. See also docs/concepts/performance.md.")]
pub(crate) struct Bench {
    /// A mode, then the arguments for the benchmark
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Returns `true` if the benchmark completed.
pub(crate) fn run(workspace: &Workspace, bench: &Bench) -> Result<bool> {
    let (mode, arguments) = (bench.arguments[0].as_str(), &bench.arguments[1..]);
    let subcommand = match mode {
        "--compare" => None,
        "--own" => Some("own"),
        _ => bail!("{mode} is not a mode\nhint: start with --compare or --own"),
    };
    let target_dir = workspace.target_dir()?;
    let compare = target_dir.join("compare");
    let mut build = workspace.cargo(&["build", "--locked", "--release", "--manifest-path"]);
    build
        .args(["benches/compare/Cargo.toml", "--target-dir"])
        .arg(&compare);
    process::run(build)?;

    let mut command = Command::new(compare.join("release/evermind-bench-compare"));
    command.args(subcommand).args(arguments);
    let has = |flag| {
        arguments
            .iter()
            .any(|word| word.split('=').next() == Some(flag))
    };
    if !has("--evermind") && !has("--help") {
        process::run(workspace.cargo(&["build", "--locked", "--profile=dist", "-p", "evermind"]))?;
        command
            .arg("--evermind")
            .arg(target_dir.join("dist/evermind"));
    }
    if !has("--dir") {
        command.arg("--dir").arg(target_dir.join("bench"));
    }
    Ok(process::status(&mut command)?.success())
}
