//! The archive: the binary, the systemd unit, completions, man pages and documents.

use anyhow::Result;

use super::binary::Binary;
use super::files;
use super::release::{LICENCES, Release};
use crate::process;

/// Packs reproducibly: sorted by name, without an owner, and with the date of the commit.
pub(super) fn build(release: &Release, binary: &Binary) -> Result<()> {
    let name = format!("evermind-{}-{}", release.version, binary.arch.target());
    let tree = release.work.join(&name);
    files::copy(&binary.path, &tree.join("evermind"))?;
    files::copy(&release.generated, &tree)?;
    let unit = release.source("deploy/evermind.service");
    files::copy(&unit, &tree.join("evermind.service"))?;
    release.copy_documents(&["README.md", "CHANGELOG.md"], &tree)?;
    release.copy_documents(&LICENCES, &tree)?;

    let mut tar = release.program("tar", &["--create", "--use-compress-program=gzip -n"]);
    tar.current_dir(&release.work).arg("--file");
    tar.arg(release.out.join(format!("{name}.tar.gz")));
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--mtime=@{}", release.date)).arg(name);
    process::run(tar)
}
