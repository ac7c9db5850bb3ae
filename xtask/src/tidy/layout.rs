//! Checks the layout of the repository: small folders, and one module style.

use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of files and subfolders in a folder.
const ENTRIES_MAX: usize = 20;

/// Returns one message for each folder that is too large, and for each avoidable `mod.rs`.
pub(super) fn problems(files: &[&str]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut folders: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for &file in files {
        // The root has no limit, because tools look for their configuration there.
        let mut path = file;
        while let Some((folder, entry)) = path.rsplit_once('/') {
            folders.entry(folder).or_default().insert(entry);
            path = folder;
        }
        // Cargo would take `CRATE/tests/x.rs` for a test binary, so a shared module needs `mod.rs`.
        if let Some(module) = file.strip_suffix("/mod.rs")
            && !module
                .rsplit_once('/')
                .is_some_and(|(parent, _)| parent.ends_with("/tests") && !parent.contains("src/"))
        {
            problems.push(format!("{file}: rename it to {module}.rs"));
        }
    }
    for (folder, entries) in folders {
        let count = entries.len();
        if count > ENTRIES_MAX && !folder.starts_with("fuzz/corpus/") {
            problems.push(format!(
                "{folder}: {count} entries, at most {ENTRIES_MAX} are allowed"
            ));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_has_at_most_20_files_and_subfolders() {
        let check = |pattern: &str, count| {
            let files: Vec<_> = (0..count)
                .map(|n| pattern.replace('N', &format!("{n}")))
                .collect();
            problems(&files.iter().map(String::as_str).collect::<Vec<_>>())
        };
        assert_eq!(
            check("a/N/x", 21),
            ["a: 21 entries, at most 20 are allowed"]
        );
        for (pattern, count) in [("a/N", 20), ("N", 21), ("fuzz/corpus/a/N", 21)] {
            assert!(check(pattern, count).is_empty(), "{pattern}");
        }
    }

    #[test]
    fn only_a_module_that_test_binaries_share_is_named_mod_rs() {
        let found = problems(&["a/src/b/mod.rs", "a/tests/support/mod.rs"]);
        assert_eq!(found, ["a/src/b/mod.rs: rename it to a/src/b.rs"]);
    }
}
