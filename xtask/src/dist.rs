//! Builds the release tarball: the binary, the list of its crates, the README, the changelog and
//! the licences.

mod components;
pub(crate) mod pgo;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::process::{self, remove_dir};
use crate::tidy;
use crate::workspace::Workspace;

/// The documents in the tarball.
const DOCUMENTS: [&str; 4] = ["README.md", "CHANGELOG.md", "LICENSE-APACHE", "LICENSE-MIT"];

/// Builds and packs the release binary, then unpacks the tarball and runs the binary in it.
pub(crate) fn build(workspace: &Workspace) -> Result<PathBuf> {
    // Checked first, because the build takes minutes.
    components::check_tools(workspace)?;
    for document in DOCUMENTS {
        let document = workspace.root().join(document);
        ensure!(
            document.is_file(),
            "{} is missing, and is part of the tarball",
            document.display()
        );
    }
    let binary = pgo::build(workspace, &["auditable", "build"])?;

    let target = workspace.compiler("host")?;
    let name = format!("evermind-{}-{target}", workspace.version()?);
    tidy::check_binary(workspace, &binary)?;
    let dist = workspace.target_dir()?.join("dist");
    let stage = dist.join(&name);
    remove_dir(&stage)?;
    fs::create_dir_all(&stage).with_context(|| format!("creating {}", stage.display()))?;
    copy(&binary, &stage.join("evermind"))?;
    for document in DOCUMENTS {
        copy(&workspace.root().join(document), &stage.join(document))?;
    }

    let date = process::output(workspace.program("git", &["log", "-1", "--format=%ct"]));
    let date = date.unwrap_or_else(|_| "0".to_owned());
    components::write(workspace, date.trim(), &stage.join(components::LIST))?;

    let tarball = dist.join(format!("{name}.tar.gz"));
    pack(workspace, &dist, &name, date.trim(), &tarball)?;
    remove_dir(&stage)?;
    try_out(workspace, &dist, &name, &tarball)?;
    Ok(tarball)
}

/// Packs a directory reproducibly: sorted by name, without an owner, and with the date of the
/// commit.
fn pack(workspace: &Workspace, dist: &Path, name: &str, date: &str, tarball: &Path) -> Result<()> {
    let mut tar = workspace.program("tar", &["--create", "--use-compress-program=gzip -n -9"]);
    tar.arg("--file").arg(tarball).arg("--directory").arg(dist);
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--mtime=@{date}")).arg(name);
    process::run(tar)?;

    let mut sum = workspace.program("sha256sum", &[]);
    sum.current_dir(dist).arg(format!("{name}.tar.gz"));
    let sum = process::output(sum)?;
    let file = dist.join(format!("{name}.tar.gz.sha256"));
    fs::write(&file, sum).with_context(|| format!("writing {}", file.display()))
}

/// Tests the tarball: verifies the checksum, unpacks it, and runs `evermind --version`.
fn try_out(workspace: &Workspace, dist: &Path, name: &str, tarball: &Path) -> Result<()> {
    let mut check = workspace.program("sha256sum", &["--check", "--quiet"]);
    check.current_dir(dist).arg(format!("{name}.tar.gz.sha256"));
    process::run(check)?;

    let trial = dist.join("trial");
    remove_dir(&trial)?;
    fs::create_dir_all(&trial).with_context(|| format!("creating {}", trial.display()))?;
    let mut tar = workspace.program("tar", &["--extract", "--file"]);
    tar.arg(tarball).arg("--directory").arg(&trial);
    process::run(tar)?;
    let binary = trial.join(name).join("evermind");
    let printed = process::output(workspace.program(&binary.to_string_lossy(), &["--version"]))?;
    let expected = format!("evermind {}", workspace.version()?);
    ensure!(
        printed.starts_with(&expected),
        "the binary in the tarball reports {printed:?} where {expected:?} was expected"
    );
    let crates = components::check(&trial.join(name))?;
    eprintln!("the tarball lists {crates} components");
    remove_dir(&trial)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::copy(from, to).with_context(|| format!("copying {}", from.display()))?;
    Ok(())
}
