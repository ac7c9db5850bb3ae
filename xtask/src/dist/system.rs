//! The .deb and the .rpm, packed by the tools of their distributions.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::binary::Binary;
use super::components;
use super::release::{LICENCES, Release};
use crate::{files, process};

const DOCUMENTS: &str = "usr/share/doc/evermind";

pub(super) fn deb(release: &Release, binary: &Binary) -> Result<()> {
    let tree = release.work.join(format!("deb-{}", binary.arch.name));
    install(release, binary, &tree, "vendor-completions")?;

    // The project has no address of its own, so the committer of the release is the maintainer.
    let commit = |format| process::output(release.program("git", &["log", "-1", format]));
    let (maintainer, date) = (commit("--format=%cn <%ce>")?, commit("--format=%cD")?);
    let size_kib = (binary.path.metadata()?.len() / 1024).to_string();
    let licence = fs::read_to_string(release.source("LICENSE-MIT"))?;
    let values = [
        ("ARCH", binary.arch.debian),
        ("DATE", date.trim()),
        ("LICENSE_MIT", licence.trim()),
        ("MAINTAINER", maintainer.trim()),
        ("SIZE_KIB", &size_kib),
    ];
    let documents = tree.join(DOCUMENTS);
    let overrides = tree.join("usr/share/lintian/overrides/evermind");
    for (template, to) in [
        ("control", tree.join("DEBIAN/control")),
        ("copyright", documents.join("copyright")),
        ("changelog", documents.join("changelog.Debian")),
        ("lintian-overrides", overrides),
    ] {
        release.fill(&format!("debian/{template}"), &values, &to)?;
    }
    compress(release, &documents, &["changelog.Debian".into()])?;
    for script in ["postinst", "prerm"] {
        let from = release.source("deploy/packages/debian").join(script);
        files::copy(&from, &tree.join("DEBIAN").join(script))?;
    }
    let mut sums = release.program("find", &["usr", "-type", "f", "-exec", "md5sum", "{}", "+"]);
    sums.current_dir(&tree);
    let sums = process::output(sums)?;
    let mut sums: Vec<_> = sums.split_inclusive('\n').collect();
    sums.sort_unstable();
    files::write(&tree.join("DEBIAN/md5sums"), sums.concat())?;

    let mut pack = release.program("dpkg-deb", &["--root-owner-group", "-Zgzip", "-z6"]);
    pack.arg("--build").arg(tree).arg(&release.out);
    process::run(pack)
}

pub(super) fn rpm(release: &Release, binary: &Binary) -> Result<()> {
    let top = release.work.join(format!("rpm-{}", binary.arch.name));
    let tree = top.join("tree");
    install(release, binary, &tree, "site-functions")?;
    release.copy_documents(&LICENCES, &tree.join("usr/share/licenses/evermind"))?;

    let mut pack = release.program("rpmbuild", &["--quiet", "-bb", "--target"]);
    pack.arg(format!("{}-linux", binary.arch.name));
    for definition in [
        &format!("evermind_version {}", release.version),
        &format!("tree {}", tree.display()),
        &format!("_topdir {}", top.display()),
        &format!("_rpmdir {}", release.out.display()),
        "_rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm",
        "_buildhost localhost",
        "use_source_date_epoch_as_buildtime 1",
        "clamp_mtime_to_source_date_epoch 1",
    ] {
        pack.args(["--define", definition]);
    }
    pack.arg("deploy/packages/evermind.spec");
    process::run(pack)
}

/// Copies the files of both packages into `tree`. `zsh` is the directory that its completions use.
fn install(release: &Release, binary: &Binary, tree: &Path, zsh: &str) -> Result<()> {
    files::copy(&binary.path, &tree.join("usr/bin/evermind"))?;
    files::create_dir(&tree.join("etc/evermind"))?;
    let unit = tree.join("usr/lib/systemd/system/evermind.service");
    files::copy(&release.source("deploy/evermind.service"), &unit)?;
    let share = tree.join("usr/share");
    for (from, to) in [
        (
            "completions/evermind.bash",
            "bash-completion/completions/evermind",
        ),
        (
            "completions/evermind.fish",
            "fish/vendor_completions.d/evermind.fish",
        ),
        ("completions/evermind.zsh", &format!("zsh/{zsh}/_evermind")),
        ("man", "man/man1"),
        (
            components::LIST,
            &format!("doc/evermind/{}", components::LIST),
        ),
    ] {
        files::copy(&release.generated.join(from), &share.join(to))?;
    }
    let pages = share.join("man/man1");
    compress(release, &pages, &files::names(&pages)?)?;
    let documents = tree.join(DOCUMENTS);
    release.copy_documents(&["README.md"], &documents)?;
    files::copy(
        &release.source("CHANGELOG.md"),
        &documents.join("changelog"),
    )?;
    compress(release, &documents, &["changelog".into()])
}

fn compress(release: &Release, directory: &Path, names: &[String]) -> Result<()> {
    let mut gzip = release.program("gzip", &["--best", "--no-name"]);
    gzip.current_dir(directory).args(names);
    process::output(gzip).map(drop)
}
