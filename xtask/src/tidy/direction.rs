//! Checks the direction of dependencies: `lock <- storage <- raft <- api <- redis <- server <-
//! evermind`. The packages under `tests/` may use all of them, and no shipped package uses those.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::workspace::Workspace;

/// A package may depend only on those before it.
const LINE: [&str; 7] = [
    "evermind-lock",
    "evermind-storage",
    "evermind-raft",
    "evermind-api",
    "evermind-redis",
    "evermind-server",
    "evermind",
];

/// Libraries outside the line: a package, the packages that it may use, and the lowest package of
/// the line that may use it.
const LIBRARIES: [(&str, &[&str], &str); 4] = [
    ("evermind-admission", &["evermind-lock"], "evermind-raft"),
    ("evermind-advice", &["evermind-lock"], "evermind-raft"),
    ("evermind-console", &[], "evermind-api"),
    ("evermind-process", &[], "evermind-server"),
];

/// The client uses only HTTP, and none of the server's packages.
const CLIENT: &str = "evermind-client";

/// The JSON types that the server and the client share. They depend on no other package.
const PROTOCOL: &str = "evermind-protocol";

/// The reader of text files, which depends on no other package.
const TEXT: &str = "evermind-text";

/// The packages under `tests/` and `benches/`. Only they and the tests of `evermind` may use them.
const PROOFS: [&str; 8] = [
    "evermind-checker",
    "evermind-conformance",
    "evermind-harness",
    "evermind-histories",
    "evermind-sim",
    "evermind-faults",
    "evermind-hot-paths",
    "evermind-workspace-hack",
];

/// A package, one of its dependencies, and whether only its tests need it.
type Edge = (String, String, Kind);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Shipped,
    TestsOnly,
}

/// Fails on a dependency in the wrong direction, and returns the number of dependencies.
pub(super) fn check(workspace: &Workspace) -> Result<usize> {
    let edges = edges(workspace.packages()?)?;
    for (from, to, kind) in &edges {
        ensure!(
            is_allowed(from, to, *kind),
            "{from} must not depend on {to}\nhint: ARCHITECTURE.md has the allowed direction"
        );
    }
    for pair in LINE.windows(2) {
        let edge = (pair[1].to_owned(), pair[0].to_owned(), Kind::Shipped);
        ensure!(
            edges.contains(&edge),
            "control: the dependency of {} on {} was not found",
            pair[1],
            pair[0]
        );
    }
    Ok(edges.len())
}

fn is_allowed(from: &str, to: &str, kind: Kind) -> bool {
    let rank = |name: &str| LINE.iter().position(|member| *member == name);
    let is_proof = |name: &str| PROOFS.contains(&name);
    if is_proof(to) {
        return is_proof(from) || (from == "evermind" && kind == Kind::TestsOnly);
    }
    if (from, to) == ("evermind-process", TEXT) {
        return true;
    }
    if [from, to]
        .iter()
        .any(|name| [PROTOCOL, TEXT].contains(name))
    {
        return from == CLIENT || is_proof(from) || rank(from) >= rank("evermind-api");
    }
    let library = |name: &str| LIBRARIES.iter().find(|library| library.0 == name);
    if let Some((_, _, lowest)) = library(to) {
        return is_proof(from) || rank(from) >= rank(lowest);
    }
    if let Some((_, allowed, _)) = library(from) {
        return allowed.contains(&to);
    }
    if is_proof(from) || kind == Kind::TestsOnly {
        return rank(to).is_some() || to == CLIENT;
    }
    match (rank(from), rank(to)) {
        (Some(from), Some(to)) => to < from,
        _ => from == "evermind" && to == CLIENT,
    }
}

/// Every dependency between packages of the workspace.
fn edges(packages: &[Value]) -> Result<Vec<Edge>> {
    let name = |value: &Value| {
        value["name"]
            .as_str()
            .map(ToOwned::to_owned)
            .context("a package without a name")
    };
    let ours = packages.iter().map(name).collect::<Result<Vec<_>>>()?;
    let mut edges = Vec::new();
    for package in packages {
        let dependencies = package["dependencies"]
            .as_array()
            .context("no dependencies listed")?;
        for dependency in dependencies {
            let kind = match dependency["kind"].as_str() {
                Some("dev") => Kind::TestsOnly,
                _ => Kind::Shipped,
            };
            let to = name(dependency)?;
            if ours.contains(&to) {
                edges.push((name(package)?, to, kind));
            }
        }
    }
    Ok(edges)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ships(from: &str, to: &str) -> bool {
        is_allowed(from, to, Kind::Shipped)
    }

    fn tests_with(from: &str, to: &str) -> bool {
        is_allowed(from, to, Kind::TestsOnly)
    }

    #[test]
    fn a_package_depends_only_on_lower_ones() {
        assert!(ships("evermind-raft", "evermind-storage"));
        assert!(ships("evermind-api", "evermind-lock"));
        assert!(!ships("evermind-storage", "evermind-raft"));
        assert!(!ships("evermind-lock", "evermind-lock"));
        assert!(ships("evermind-api", "evermind-advice"));
        assert!(!ships("evermind-storage", "evermind-advice"));
        assert!(!ships("evermind-advice", "evermind-storage"));
    }

    #[test]
    fn the_client_and_xtask_use_no_server_package() {
        assert!(ships("evermind", "evermind-client"));
        assert!(!ships("evermind-client", "evermind-lock"));
        assert!(!ships("evermind-api", "evermind-client"));
        assert!(ships("evermind-api", PROTOCOL) && ships(CLIENT, PROTOCOL));
        assert!(!ships(PROTOCOL, "evermind-lock") && !ships("evermind-raft", PROTOCOL));
        assert!(!ships("evermind-server", "evermind-client"));
        assert!(!ships("xtask", "evermind-lock"));
        assert!(!ships("evermind", "xtask"));
    }

    #[test]
    fn only_tests_use_the_packages_for_tests() {
        assert!(ships("evermind-sim", "evermind-checker"));
        assert!(ships("evermind-checker", "evermind-storage"));
        assert!(ships("evermind-faults", "evermind-client"));
        assert!(!ships("evermind-sim", "xtask"));
        assert!(tests_with("evermind", "evermind-checker"));
        assert!(!ships("evermind", "evermind-checker"));
        assert!(!ships("evermind-lock", "evermind-checker"));
        assert!(!tests_with("evermind-lock", "evermind-checker"));
        assert!(!ships("xtask", "evermind-sim"));
    }

    #[test]
    fn dev_dependencies_are_recognized() {
        let packages: Vec<Value> = serde_json::from_str(
            r#"[{"name":"a","dependencies":[{"name":"b","kind":null},{"name":"c","kind":"dev"}]},
                {"name":"b","dependencies":[{"name":"serde","kind":null}]},
                {"name":"c","dependencies":[]}]"#,
        )
        .expect("valid JSON");
        let edge = |to: &str, kind| ("a".to_owned(), to.to_owned(), kind);
        assert_eq!(
            edges(&packages).expect("edges"),
            [edge("b", Kind::Shipped), edge("c", Kind::TestsOnly)]
        );
    }
}
