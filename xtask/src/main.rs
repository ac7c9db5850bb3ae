//! The project's tasks: `cargo xtask check`, `cargo xtask sim`, `cargo xtask dist`.

mod bench;
mod claims;
mod conformance;
mod counts;
mod dist;
mod faults;
mod files;
mod fuzz;
mod mutants;
mod pgo;
mod porcupine;
mod process;
mod sim;
mod site;
mod stages;
mod tidy;
mod workspace;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::stages::{Extent, upgrade};
use crate::workspace::Workspace;

/// Evermind's development tasks.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the lints, and the tests that need more than `cargo test` does.
    Check {
        /// The stages to run.
        #[arg(value_name = "STAGE", value_parser = stages::names(), default_values = stages::DEFAULT)]
        stages: Vec<String>,
        /// Fail if a tool is missing, instead of skipping its checks.
        #[arg(long)]
        strict: bool,
    },
    /// Check the project's rules: dependencies, import cycles and module files.
    Tidy,
    /// Measure Evermind, alone or compared with other lock services.
    Bench(bench::Bench),
    /// Inject faults into real processes, and check the responses that their clients received.
    Faults(faults::Faults),
    /// Run the fuzz targets, one after the other.
    Fuzz {
        /// Minutes for each target; 0 runs only the committed corpus.
        #[arg(long, default_value_t = 10, value_name = "M")]
        minutes: u64,
        /// Run only this target.
        target: Option<String>,
    },
    /// Run simulated clusters, one for each seed. The seed determines the whole run, so a failure
    /// can be replayed.
    Sim(sim::Sim),
    /// Check that the simulator and the clients' tests catch every seeded bug.
    Mutants(mutants::Mutants),
    /// Compare the instruction counts of the hot paths with benches/counts.toml.
    Counts(counts::Counts),
    /// Check the time of the most expensive log entries, and the memory of the lock table.
    Bounds(counts::bounds::Bounds),
    /// Show how much code has changed since the results in docs/ were measured.
    Claims,
    /// Test a rolling upgrade from an earlier version to this one.
    Upgrade {
        /// The earlier version: a commit, or the path of a binary. Default: this version, which is
        /// then upgraded to a build with a cluster version for tests.
        #[arg(long, value_name = "COMMIT|FILE")]
        from: Option<String>,
    },
    /// Build the server with profile-guided optimisation, and print the path of the binary.
    Pgo,
    /// Build the documentation site in target/site, and print the path of its front page.
    Site,
    /// Build every package in target/packages: archives, wheels, npm, .deb, .rpm, image and
    /// checksums. With the profile `dist`, fails if `claims` does.
    Dist(dist::Dist),
}

fn main() -> ExitCode {
    match run(&Cli::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a task. Returns `true` on success.
fn run(cli: &Cli) -> Result<bool> {
    let workspace = Workspace::find()?;
    match &cli.command {
        Command::Check { stages, strict } => {
            let extent = if *strict {
                Extent::All
            } else {
                Extent::Installed
            };
            Ok(stages::run(&workspace, extent, stages))
        }
        Command::Tidy => {
            println!("{}", tidy::check(&workspace)?);
            Ok(true)
        }
        Command::Bench(arguments) => bench::run(&workspace, arguments),
        Command::Faults(arguments) => faults::run(&workspace, arguments),
        Command::Fuzz { minutes, target } => fuzz::run(&workspace, *minutes, target.as_deref()),
        Command::Sim(sim) => sim.run(&workspace),
        Command::Mutants(mutants) => mutants.run(&workspace),
        Command::Counts(arguments) => counts::run(&workspace, arguments),
        Command::Bounds(arguments) => counts::bounds::run(&workspace, arguments),
        Command::Claims => claims::run(&workspace),
        Command::Upgrade { from } => upgrade::run(&workspace, from.as_deref()).map(|()| true),
        Command::Pgo => {
            let host = workspace.compiler("host")?;
            let binary = pgo::build(&workspace, &["build"], &host, &[])?;
            println!("{}", binary.display());
            Ok(true)
        }
        Command::Site => {
            let site = site::build(&workspace)?;
            println!("{}", site.join("index.html").display());
            Ok(true)
        }
        Command::Dist(arguments) => {
            if arguments.is_for_release() && !claims::run(&workspace)? {
                return Ok(false);
            }
            println!("{}", dist::build(&workspace, arguments)?.display());
            Ok(true)
        }
    }
}
