//! The image, as one OCI archive for all architectures. It needs no daemon and no base image.

use anyhow::Result;

use super::binary::Binary;
use super::release::Release;
use crate::process;

pub(super) fn build(release: &Release, binaries: &[Binary]) -> Result<()> {
    let buildah = |args: &[&str]| {
        let mut command = release.program("buildah", &["--storage-driver", "vfs"]);
        command.arg("--root").arg(release.work.join("storage"));
        command.arg("--runroot").arg(release.work.join("run"));
        command.args(args);
        command
    };
    let name = format!("localhost/evermind:{}", release.version);
    for binary in binaries {
        let stage = release.work.join(format!("image-{}", binary.arch.name));
        let script = release.source("deploy/packages/image-files.sh");
        let mut collect = release.program(&script.to_string_lossy(), &[]);
        collect.arg(&binary.path).arg(stage.join("out"));
        process::run(collect)?;

        let mut build = buildah(&["build", "--quiet", "--isolation=chroot"]);
        build.args(["--file=deploy/Dockerfile", "--manifest", &name]);
        build.arg(format!("--build-context=build={}", stage.display()));
        build.arg(format!("--platform=linux/{}", binary.arch.debian));
        build.args(["--timestamp", &release.date]).arg(stage);
        process::run(build)?;
    }
    let file = format!("evermind-{}.oci.tar", release.version);
    let to = format!("oci-archive:{}:{name}", release.out.join(file).display());
    let push = ["manifest", "push", "--quiet", "--all", &name, &to];
    process::run(buildah(&push))
}
