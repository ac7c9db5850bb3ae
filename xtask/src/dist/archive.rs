//! The archives: one for each binary, and one with the documentation site.

use anyhow::Result;

use super::binary::Binary;
use super::release::{LICENCES, Release};
use crate::{files, process, site};

/// Packs the binary, the systemd unit, completions, man pages and documents.
pub(super) fn build(release: &Release, binary: &Binary) -> Result<()> {
    let name = format!("evermind-{}-{}", release.version, binary.arch.target());
    let tree = release.work.join(&name);
    files::copy(&binary.path, &tree.join("evermind"))?;
    files::copy(&release.generated, &tree)?;
    let unit = release.source("deploy/evermind.service");
    files::copy(&unit, &tree.join("evermind.service"))?;
    release.copy_documents(&["README.md", "CHANGELOG.md"], &tree)?;
    release.copy_documents(&LICENCES, &tree)?;
    pack(release, &name)
}

/// Packs the site, for readers without access to the repository.
pub(super) fn documentation(release: &Release) -> Result<()> {
    let name = format!("evermind-docs-{}", release.version);
    let tree = release.work.join(&name);
    files::copy(&site::build(release.workspace)?, &tree)?;
    release.copy_documents(&LICENCES, &tree)?;
    pack(release, &name)
}

/// Packs reproducibly: sorted by name, without an owner, and with the date of the commit.
fn pack(release: &Release, name: &str) -> Result<()> {
    let mut tar = release.program("tar", &["--create", "--use-compress-program=gzip -n"]);
    tar.current_dir(&release.work).arg("--file");
    tar.arg(release.out.join(format!("{name}.tar.gz")));
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--mtime=@{}", release.date)).arg(name);
    process::run(tar)
}
