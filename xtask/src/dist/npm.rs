//! The npm packages: the client, `evermind`, and a package with the binary for each platform.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::binary::Binary;
use super::release::{LICENCES, Release};
use crate::{files, process};

const DIRECTORY: &str = "sdk/typescript";

pub(super) fn build(release: &Release, binaries: &[Binary]) -> Result<()> {
    let sources = release.source(DIRECTORY);
    for args in [["ci", "--prefer-offline"], ["run", "build"]] {
        let mut npm = release.program("npm", &args);
        npm.arg("--silent").current_dir(&sources);
        process::run(npm)?;
    }
    // The client has the version that `evermind` depends on, or the smoke test fails.
    pack(release, &sources.join("packages/sdk"))?;

    let command = release.work.join("npm");
    files::copy(&sources.join("packages/evermind"), &command)?;
    let mut manifest: Value = serde_json::from_slice(&fs::read(command.join("package.json"))?)?;
    ensure!(
        manifest["version"] == release.version,
        "the npm package `evermind` has version {}, and the server {}",
        manifest["version"],
        release.version
    );
    for binary in binaries {
        let name = format!("@evermind-sh/server-linux-{}", binary.arch.npm);
        // Not in the sources: `npm ci` would need these packages before they are published.
        manifest["optionalDependencies"][&name] = release.version.into();
        let platform = json!({
            "name": name,
            "version": release.version,
            "description": "The server's binary for the package `evermind`.",
            "license": manifest["license"],
            "publishConfig": manifest["publishConfig"],
            "os": ["linux"],
            "cpu": [binary.arch.npm],
            // Yarn would otherwise keep the binary in a zip file.
            "preferUnplugged": true,
        });
        let tree = release.work.join(format!("npm-{}", binary.arch.npm));
        files::write(&tree.join("package.json"), format!("{platform:#}\n"))?;
        files::copy(&binary.path, &tree.join("evermind"))?;
        release.copy_documents(&LICENCES, &tree)?;
        pack(release, &tree)?;
    }
    // `npm pkg` keeps the order of the fields, which matters in `exports`.
    let optional = format!("optionalDependencies={}", manifest["optionalDependencies"]);
    let mut set = release.program("npm", &["pkg", "set", "--json", &optional]);
    set.current_dir(&command);
    process::run(set)?;
    pack(release, &command)
}

fn pack(release: &Release, package: &Path) -> Result<()> {
    // The packages are built already, and the copy of `evermind` has no tools for its `prepack`.
    let args = ["pack", "--silent", "--ignore-scripts", "--pack-destination"];
    let mut npm = release.program("npm", &args);
    npm.arg(&release.out).current_dir(package);
    process::run(npm)
}
