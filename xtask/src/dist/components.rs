//! The software bill of materials for vulnerability scanners: a `CycloneDX` file in the packages.
//! `cargo auditable` puts a second list inside the binary.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::process;
use crate::workspace::Workspace;

/// The name of the file.
pub(super) const LIST: &str = "evermind.cdx.json";
/// The suffix of the files that `cargo cyclonedx` writes next to each manifest of the workspace.
const WRITTEN: &str = "_bin.cdx.json";
/// The `CycloneDX` components of the vendored JavaScript libraries.
const VENDORED: &str = "api/console/vendor/components.json";

/// Returns the list of every crate in the binary, reproducibly. `date` is in seconds since 1970.
pub(super) fn list(workspace: &Workspace, date: &str, target: &str) -> Result<String> {
    let mut list = workspace.cargo(&["cyclonedx", "--quiet", "--format=json"]);
    list.args([
        "--describe=binaries",
        "--no-build-deps",
        "--spec-version=1.5",
    ]);
    list.args(["--target", target]);
    list.env("SOURCE_DATE_EPOCH", date);
    process::run(list)?;
    let root = workspace.root();
    let mut written = String::new();
    for package in workspace.packages()? {
        let manifest = PathBuf::from(package["manifest_path"].as_str().unwrap_or_default());
        let folder = manifest.parent().unwrap_or(root);
        for file in fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))? {
            let file = file?;
            let name = file.file_name();
            if !name.to_string_lossy().ends_with(WRITTEN) {
                continue;
            }
            if name == *format!("evermind{WRITTEN}") {
                written = fs::read_to_string(file.path())?;
            }
            fs::remove_file(file.path())?;
        }
    }
    // The build path is private, and would differ between builds.
    let written = written.replace(&format!("file://{}", root.display()), "file://.");
    // Cargo does not report the JavaScript libraries that the console embeds.
    let mut list: Value = serde_json::from_str(&written).context("parsing the SBOM")?;
    let vendored: Vec<Value> = serde_json::from_slice(&fs::read(root.join(VENDORED))?)
        .with_context(|| format!("parsing {VENDORED}"))?;
    let components = list["components"].as_array_mut();
    components
        .context("the SBOM has no components")?
        .extend(vendored);
    let has = |name: &str| {
        let mut crates = list["components"].as_array().into_iter().flatten();
        crates.any(|component| component["name"] == name)
    };
    ensure!(
        has("openraft") && has("evermind-lock") && has("swagger-ui-dist") && !has("turmoil"),
        "{LIST} does not list the binary's dependencies"
    );
    Ok(serde_json::to_string_pretty(&list)?)
}
