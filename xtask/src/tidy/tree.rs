//! Checks which packages are absent from a package's dependencies, with `cargo tree`.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};

use crate::process;
use crate::workspace::Workspace;

/// A package, and the packages that it must not use.
struct Absence {
    package: &'static str,
    /// Selects direct or all dependencies.
    depth: Depth,
    absent: &'static [&'static str],
    /// Packages that the search must find.
    control: &'static [&'static str],
}

#[derive(Clone, Copy)]
enum Depth {
    Whole,
    Direct,
}

const ABSENCES: &[Absence] = &[
    Absence {
        package: "evermind-lock",
        depth: Depth::Whole,
        absent: &[
            "tokio",
            "openraft",
            "sled",
            "rand",
            "getrandom",
            "bincode",
            "hyper",
            "axum",
            "tracing",
        ],
        control: &["serde", "thiserror"],
    },
    Absence {
        package: "evermind-admission",
        depth: Depth::Whole,
        absent: &["openraft", "getrandom", "hyper", "serde_json"],
        control: &["evermind-lock", "tokio"],
    },
    Absence {
        package: "evermind-advice",
        depth: Depth::Whole,
        absent: &["tokio", "openraft", "getrandom", "hyper", "tracing"],
        control: &["evermind-lock"],
    },
    Absence {
        package: "evermind-storage",
        depth: Depth::Whole,
        absent: &["axum", "hyper"],
        control: &["evermind-lock", "openraft", "sled", "bincode"],
    },
    Absence {
        package: "evermind-raft",
        depth: Depth::Whole,
        absent: &["axum", "hyper", "serde_json"],
        control: &["evermind-storage", "openraft", "tokio", "sled"],
    },
    // The API uses sled and openraft indirectly, through the node. It does not depend on them
    // itself, and `sources` checks that its code does not name them.
    Absence {
        package: "evermind-api",
        depth: Depth::Direct,
        absent: &["sled", "openraft", "bincode", "evermind-storage"],
        control: &["evermind-raft", "axum", "hyper"],
    },
    Absence {
        package: "evermind-client",
        depth: Depth::Whole,
        absent: &[
            "evermind-lock",
            "evermind-storage",
            "evermind-raft",
            "evermind-api",
            "openraft",
            "sled",
            "axum",
        ],
        control: &["hyper", "serde_json"],
    },
];

/// Fails on a package that must be absent, and returns the number of absent packages.
pub(super) fn check(workspace: &Workspace) -> Result<usize> {
    // Each name must be a dependency of the `evermind` binary. A misspelled one is not.
    let whole = reached(workspace, "evermind", Depth::Whole)?;
    for absence in ABSENCES {
        for name in absence.absent {
            ensure!(
                whole.contains(*name),
                "control: {name} is not a dependency of evermind\n\
                 hint: xtask/src/tidy/tree.rs misspells it, or it is no longer used"
            );
        }
    }
    let mut absent = 0;
    for absence in ABSENCES {
        let tree = reached(workspace, absence.package, absence.depth)?;
        for name in absence.control {
            ensure!(
                tree.contains(*name),
                "control: the search did not find {name}, which {} depends on",
                absence.package
            );
        }
        for name in absence.absent {
            if tree.contains(*name) {
                bail!(
                    "{} must not depend on {name}\nhint: cargo tree -e normal -p {} -i {name}",
                    absence.package,
                    absence.package
                );
            }
            absent += 1;
        }
    }
    Ok(absent)
}

/// The names of a package's dependencies, without dev-dependencies.
fn reached(workspace: &Workspace, package: &str, depth: Depth) -> Result<BTreeSet<String>> {
    let mut command = workspace.cargo(&[
        "tree", "--locked", "-e", "normal", "--prefix", "none", "-p", package,
    ]);
    if let Depth::Direct = depth {
        command.args(["--depth", "1"]);
    }
    Ok(names(&process::output(command)?))
}

/// The names in the output of `cargo tree --prefix none`, which has one package a line.
fn names(tree: &str) -> BTreeSet<String> {
    tree.lines()
        .filter_map(|line| line.split_whitespace().next())
        .map(ToOwned::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_whole_first_word() {
        let names =
            names("evermind-lock v0.1.0 (/src/lock)\nserde_core v1.0.0\nserde v1.0.0 (*)\n");
        assert!(names.contains("serde"));
        assert!(names.contains("evermind-lock"));
        assert!(!names.contains("evermind"));
        assert!(!names.contains("lock"));
    }
}
