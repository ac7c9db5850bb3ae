//! Tests the upgrade from the last release, with that commit's own server, clients and manual.

mod breaks;
mod flags;
mod guides;
mod release;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use self::release::Release;
use crate::conformance::{self, Runner};
use crate::drivers::{self, LANGUAGES};
use crate::process;
use crate::workspace::Workspace;

/// The commit of the last release, 0.4.0.
const RELEASE: &str = "9524607ef";

/// The arguments of `cargo xtask upgrade`.
#[derive(clap::Args)]
pub(crate) struct Upgrade {
    /// The parts to run. `EVERMIND_BIN` replaces the new binary.
    #[arg(
        value_name = "PART",
        default_values = ["flags", "rolling", "clients", "old-guides", "new-guides"]
    )]
    parts: Vec<Part>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// The new binary has every command, flag and variable of the release.
    Flags,
    /// A rolling upgrade, a rollback and the raise of the cluster version, under load.
    Rolling,
    /// The release's clients pass its conformance suite at the new server.
    Clients,
    /// The release's guides, with its clients and its command line, at the new server.
    OldGuides,
    /// The release's guides, with the new clients, command line and server.
    NewGuides,
    /// The manual's procedure for an upgrade, with TLS and 64 clients. Needs a quiet machine.
    Procedure,
}

impl Upgrade {
    /// Runs the selected parts, also after a failure. Returns `true` if all of them passed.
    pub(crate) fn run(&self, workspace: &Workspace) -> Result<bool> {
        breaks::check_changelog(workspace.root())?;
        let release = Release::build(workspace, RELEASE)?;
        let new = new_binary(workspace)?;
        let mut has_passed = true;
        for part in &self.parts {
            let result = match part {
                Part::Flags => flags::check(&release.binary(), &new),
                Part::Rolling => scenarios(workspace, "upgrade::", &release, &new),
                Part::Clients => clients(&release, &new),
                Part::OldGuides => guides::with_old_clients(&release, &new),
                Part::NewGuides => guides::with_new_clients(&release, &new),
                Part::Procedure => {
                    scenarios(workspace, "procedures::a_rolling_upgrade", &release, &new)
                }
            };
            let name = part.to_possible_value().expect("no part is hidden");
            let name = name.get_name();
            match &result {
                Ok(()) => println!("passed: {name}"),
                Err(error) => {
                    println!("FAILED: {name}: {error:#}\nto repeat: cargo xtask upgrade {name}");
                }
            }
            has_passed &= result.is_ok();
        }
        Ok(has_passed)
    }
}

fn new_binary(workspace: &Workspace) -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("EVERMIND_BIN") {
        return Ok(std::path::absolute(path)?);
    }
    process::run(workspace.cargo(&["build", "--locked", "--bin", "evermind"]))?;
    Ok(workspace.target_dir()?.join("debug/evermind"))
}

/// Runs the scenarios that `filter` selects, one at a time. Fails if it selects none, as after a
/// rename, which cargo would report as a success.
fn scenarios(workspace: &Workspace, filter: &str, release: &Release<'_>, new: &Path) -> Result<()> {
    let cargo_test = |last: &[&str]| {
        workspace.cargo(&[&["test", "--locked", "--test", "scenarios", filter], last].concat())
    };
    // The listing would hide the progress of the build.
    process::run(cargo_test(&["--no-run"]))?;
    let listed = process::output(cargo_test(&["--", "--list"]))?;
    ensure!(
        listed.lines().any(|line| line.ends_with(": test")),
        "{filter} selects no scenario\nhint: update the filter in {}",
        file!()
    );
    let mut command = cargo_test(&["--", "--nocapture", "--test-threads=1"]);
    command.env("EVERMIND_PREVIOUS", release.binary());
    command.env("EVERMIND_BIN", new);
    process::run(command)
}

/// Runs the release's conformance runner, cases and drivers against the new server.
fn clients(release: &Release<'_>, new: &Path) -> Result<()> {
    let source = release.source();
    let mut suites = Vec::new();
    for language in LANGUAGES {
        let driver = match language {
            "rust" => drivers::rust_driver(&source.join("target")),
            "typescript" => {
                drivers::install_typescript(source)?;
                drivers::typescript_driver(source)?
            }
            _ => drivers::scripted_driver(source, language)?,
        };
        suites.push((language, driver));
    }
    // The runner bootstraps its cluster as the release's command line expects.
    let server = release.command_with_server(new)?;
    let runner = Runner::with_server(source.join("target/debug"), &server);
    let has_passed = conformance::run_suites(&runner, &suites, &[])?;
    ensure!(has_passed, "a released client fails at the new server");
    Ok(())
}
