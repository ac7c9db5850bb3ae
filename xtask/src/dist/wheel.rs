//! The wheel `evermind-server`. The binary is a script of the wheel, so Python does not start it.

use anyhow::Result;

use super::binary::Binary;
use super::components;
use super::release::{LICENCES, Release};
use crate::{files, process};

pub(super) fn build(release: &Release, binary: &Binary) -> Result<()> {
    let tree = release.work.join(format!("wheel-{}", binary.arch.name));
    let name = format!("evermind_server-{}", release.version);
    let script = tree.join(format!("{name}.data/scripts/evermind"));
    files::copy(&binary.path, &script)?;
    let module = tree.join("evermind_server.py");
    release.fill("wheel/evermind_server.py", &[], &module)?;

    let info = tree.join(format!("{name}.dist-info"));
    let arch = [("ARCH", binary.arch.name)];
    release.fill("wheel/METADATA", &[], &info.join("METADATA"))?;
    release.fill("wheel/WHEEL", &arch, &info.join("WHEEL"))?;
    release.copy_documents(&LICENCES, &info.join("licenses"))?;
    let list = release.generated.join(components::LIST);
    files::copy(&list, &info.join("sboms").join(components::LIST))?;

    let mut pack = release.program("wheel", &["pack", "--dest-dir"]);
    pack.arg(&release.out).arg(tree);
    process::run(pack)
}
