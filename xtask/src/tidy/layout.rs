//! Checks the layout of the repository: one module style.

/// Returns one message for each avoidable `mod.rs`.
pub(super) fn problems(files: &[&str]) -> Vec<String> {
    let mut problems = Vec::new();
    for &file in files {
        // Cargo would take `CRATE/tests/x.rs` for a test binary, so a shared module needs `mod.rs`.
        if let Some(module) = file.strip_suffix("/mod.rs")
            && !module
                .rsplit_once('/')
                .is_some_and(|(parent, _)| parent.ends_with("/tests") && !parent.contains("src/"))
        {
            problems.push(format!("{file}: rename it to {module}.rs"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_module_that_test_binaries_share_is_named_mod_rs() {
        let found = problems(&["a/src/b/mod.rs", "a/tests/support/mod.rs"]);
        assert_eq!(found, ["a/src/b/mod.rs: rename it to a/src/b.rs"]);
    }
}
