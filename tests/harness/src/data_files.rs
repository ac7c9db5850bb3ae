//! The files of a data directory. The matrix of accidents in `tests/scenarios` damages each.

use std::path::{Path, PathBuf};

/// The paths in the data directory of a healthy node. `*` stands for any part of a name.
pub const PATTERNS: [&str; 19] = [
    "addresses",
    "history",
    "issuers",
    "issuers/*.json",
    "lock",
    "member",
    "node",
    "peers",
    "snapshot",
    "snapshot/0*",
    "table",
    "table/blobs",
    "table/conf",
    "table/db",
    "table/snap.*",
    "wal",
    "wal/*.wal",
    "wal/reserve.tmp",
    "wal/spare.tmp",
];

/// Files that exist only while another is replaced, and that no start reads.
const UNFINISHED: [&str; 4] = ["*.new", "issuers/*.tmp", "snapshot/*.tmp", "wal/fresh.tmp"];

/// Returns the files and directories below `dir`, sorted.
pub fn below(dir: &Path) -> Vec<PathBuf> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.extend(
        paths
            .iter()
            .flat_map(|path| below(path))
            .collect::<Vec<_>>(),
    );
    paths.sort();
    paths
}

/// Returns the paths in the data directory `dir` that match `pattern`, sorted.
pub fn matching(dir: &Path, pattern: &str) -> Vec<PathBuf> {
    let mut paths = below(dir);
    paths.retain(|path| {
        let name = path.strip_prefix(dir).unwrap().to_str().unwrap();
        let ends = pattern.split_once('*');
        ends.map_or(name == pattern, |(start, end)| {
            name.starts_with(start) && name.ends_with(end)
        })
    });
    paths
}

/// Asserts that the data directory `dir` has nothing that [`PATTERNS`] lacks.
#[track_caller]
pub fn assert_all_known(dir: &Path) {
    let mut unknown = below(dir);
    for pattern in PATTERNS.into_iter().chain(UNFINISHED) {
        let known = matching(dir, pattern);
        // A running node may have renamed a file since.
        unknown.retain(|path| !known.contains(path) && path.exists());
    }
    assert!(
        unknown.is_empty(),
        "add these to `data_files::PATTERNS`, and run `just accidents`: {unknown:?}"
    );
}
