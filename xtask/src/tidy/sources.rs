//! The Rust files of a crate, and which of them are tests.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::tidy::lexer::{tokens, without_tests};

/// The modules that are compiled only for tests, as paths without extension.
pub(super) fn test_files(files: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut tests = Vec::new();
    for file in files {
        let source = read(file)?;
        let (_, names) = without_tests(&tokens(&source));
        let stem = file.file_stem().unwrap_or_default();
        let home = match stem.to_str() {
            Some("lib" | "mod" | "main") => file.with_file_name(""),
            _ => file.with_extension(""),
        };
        tests.extend(names.into_iter().map(|name| home.join(name)));
    }
    Ok(tests)
}

pub(super) fn is_test(file: &Path, tests: &[PathBuf]) -> bool {
    tests
        .iter()
        .any(|test| file.with_extension("") == *test || file.starts_with(test))
}

/// Every `.rs` file under a directory.
pub(super) fn rust_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let entries = fs::read_dir(directory);
    for entry in entries.with_context(|| format!("reading {}", directory.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}

pub(super) fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_of_tests_in_a_file_of_its_own_is_found_beside_its_parent() {
        let tests = [PathBuf::from("src/table/script")];
        assert!(is_test(Path::new("src/table/script.rs"), &tests));
        assert!(is_test(Path::new("src/table/script/runner.rs"), &tests));
        assert!(!is_test(Path::new("src/table/scripted.rs"), &tests));
    }
}
