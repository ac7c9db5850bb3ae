//! `cargo xtask bench --compare` and `--own`: builds the server and the benchmark, and runs the benchmark.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use crate::process;
use crate::workspace::Workspace;

/// Options, passed on to the benchmark.
#[derive(Args)]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Bench {
    /// Compare Evermind with its limit and with other lock services (`evermind bench` measures a
    /// running cluster)
    #[arg(long, required_unless_present = "own", conflicts_with = "own")]
    compare: bool,
    /// Measure Evermind alone: hand-off, failover, many leases, many keys, idling
    #[arg(long)]
    own: bool,
    /// Draw the figures of the last comparison again, without measuring
    #[arg(long, conflicts_with = "own")]
    redraw: bool,
    /// Number of rounds; each starts every system [default: 3]
    #[arg(long, value_name = "N")]
    rounds: Option<u32>,
    /// Duration of each measurement [default: 4s]
    #[arg(long, value_name = "TIME")]
    duration: Option<String>,
    /// Numbers of clients [default: 1,8,64,256]
    #[arg(long, value_name = "N,…", conflicts_with = "own")]
    clients: Option<String>,
    /// Only these rows, such as evermind,limit, or parts of --own; see docs/performance.md
    #[arg(long, value_name = "NAME,…")]
    only: Option<String>,
    /// What to compare: cycles, hand-off, held, failover, idle [default: cycles]
    #[arg(long, value_name = "NAME,…", conflicts_with = "own")]
    parts: Option<String>,
    /// The program of an etcd 3.5 server, which Debian does not have
    #[arg(long = "etcd-3-5", value_name = "FILE", conflicts_with = "own")]
    etcd_3_5: Option<PathBuf>,
    /// Measure this build of the server, such as that of `cargo xtask pgo` [default: a build of the profile `dist`]
    #[arg(long, value_name = "FILE")]
    evermind: Option<PathBuf>,
    /// Print JSON instead of tables
    #[arg(long)]
    json: bool,
}

/// Returns whether the benchmark ran to its end.
pub(crate) fn run(workspace: &Workspace, bench: &Bench) -> Result<bool> {
    if !bench.redraw && bench.evermind.is_none() {
        let build = [
            "build",
            "--locked",
            "--profile",
            "dist",
            "--package",
            "evermind",
        ];
        process::run(workspace.cargo(&build))?;
    }
    let target_dir = workspace.target_dir()?;
    // A workspace of its own has a target directory of its own.
    let compare = target_dir.join("compare");
    let mut build = workspace.cargo(&["build", "--locked", "--release", "--manifest-path"]);
    build
        .arg("benches/compare/Cargo.toml")
        .arg("--target-dir")
        .arg(&compare);
    process::run(build)?;

    let program = compare.join("release/evermind-bench-compare");
    let program = program.to_string_lossy();
    let mut command = workspace.program(&program, &[]);
    if bench.redraw {
        command
            .arg("draw")
            .arg("--dir")
            .arg(target_dir.join("bench"));
        return Ok(process::status(&mut command)?.success());
    }
    if bench.own {
        command.arg("own");
    }
    let server = match &bench.evermind {
        Some(program) => std::path::absolute(program)?,
        None => target_dir.join("dist/evermind"),
    };
    command
        .arg("--evermind")
        .arg(server)
        .arg("--dir")
        .arg(target_dir.join("bench"));
    if let Some(rounds) = bench.rounds {
        command.args(["--rounds", &rounds.to_string()]);
    }
    let texts = [
        ("--duration", &bench.duration),
        ("--clients", &bench.clients),
        ("--only", &bench.only),
        ("--parts", &bench.parts),
    ];
    for (flag, value) in texts {
        if let Some(value) = value {
            command.args([flag, value]);
        }
    }
    if let Some(program) = &bench.etcd_3_5 {
        // The benchmark runs in the root of the workspace.
        command.arg("--etcd-3-5").arg(std::path::absolute(program)?);
    }
    if bench.json {
        command.arg("--json");
    }
    Ok(process::status(&mut command)?.success())
}
