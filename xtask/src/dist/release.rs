//! The inputs and directories that all packages share.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::binary::Binary;
use super::components;
use crate::workspace::Workspace;
use crate::{files, process};

pub(super) const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

/// One version that is being packed.
pub(super) struct Release<'a> {
    pub(super) workspace: &'a Workspace,
    pub(super) version: &'a str,
    /// The time of the commit, in seconds since 1970. It is the date of every packed file.
    pub(super) date: String,
    /// The directory of the finished packages.
    pub(super) out: PathBuf,
    /// The directory for intermediate files.
    pub(super) work: PathBuf,
    /// The directory with `completions/`, `man/` and the list of components.
    pub(super) generated: PathBuf,
}

impl<'a> Release<'a> {
    /// Empties the directories, and generates the files that several packages include.
    pub(super) fn prepare(workspace: &'a Workspace, binaries: &[Binary]) -> Result<Self> {
        let date = process::output(workspace.program("git", &["log", "-1", "--format=%ct"]))?;
        let work = workspace.target_dir()?.join("packages-work");
        let release = Self {
            workspace,
            version: workspace.version()?,
            date: date.trim().to_owned(),
            out: workspace.target_dir()?.join("packages"),
            generated: work.join("generated"),
            work,
        };
        for directory in [&release.out, &release.work] {
            process::remove_dir(directory)?;
            files::create_dir(directory)?;
        }
        let host = binaries.iter().find(|binary| binary.arch.is_host());
        release.generate(host.context("none of the binaries runs on this machine")?)?;
        Ok(release)
    }

    fn generate(&self, host: &Binary) -> Result<()> {
        let evermind = |args: &[&str]| self.program(&host.path.to_string_lossy(), args);
        let printed = process::output(evermind(&["--version"]))?;
        ensure!(
            printed.split_whitespace().nth(1) == Some(self.version),
            "the binary reports {printed:?}, but the sources have version {}",
            self.version
        );
        for shell in ["bash", "fish", "zsh"] {
            let script = process::output(evermind(&["completions", shell]))?;
            let file = format!("completions/evermind.{shell}");
            files::write(&self.generated.join(file), script)?;
        }
        let mut man = evermind(&["man"]);
        man.arg(self.generated.join("man"));
        process::run(man)?;
        let list = components::list(self.workspace, &self.date, &host.arch.target())?;
        files::write(&self.generated.join(components::LIST), list)
    }

    /// Prepares a command that runs at the root of the workspace and uses the commit's date.
    pub(super) fn program(&self, program: &str, args: &[&str]) -> Command {
        let mut command = self.workspace.program(program, args);
        command.env("SOURCE_DATE_EPOCH", &self.date);
        command
    }

    /// Returns the path of a file of the repository.
    pub(super) fn source(&self, path: &str) -> PathBuf {
        self.workspace.root().join(path)
    }

    /// Copies files from the root of the repository into a directory.
    pub(super) fn copy_documents(&self, names: &[&str], to: &Path) -> Result<()> {
        (names.iter()).try_for_each(|name| files::copy(&self.source(name), &to.join(name)))
    }

    /// Writes a template from deploy/packages to a file, with `@VERSION@` and `values` filled in.
    pub(super) fn fill(&self, template: &str, values: &[(&str, &str)], to: &Path) -> Result<()> {
        let text = fs::read_to_string(self.source("deploy/packages").join(template));
        let mut text = text.with_context(|| format!("reading the template {template}"))?;
        for (name, value) in values.iter().chain(&[("VERSION", self.version)]) {
            text = text.replace(&format!("@{name}@"), value);
        }
        files::write(to, text)
    }
}
