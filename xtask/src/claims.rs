//! `cargo xtask claims`: how much code has changed since the published results were measured.
//!
//! Results are rows of a table whose last column names a commit, in [`SOURCES`] or [`pages`]. A
//! release needs recent results: `cargo xtask dist` runs this first.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::process;
use crate::workspace::Workspace;

/// The page that names the commits of the results on the user pages.
const SOURCES: &str = "docs/internals/lab/results.md";

/// Pages that must name the commits of their results.
const PAGES_WITH_RESULTS: [&str; 2] = [SOURCES, "docs/internals/verification.md"];

/// The files that the results depend on: the server, every client library, and the dependencies.
const PRODUCT: &[&str] = &[
    "lock/src",
    "storage/src",
    "raft/src",
    "api/src",
    "api/redis/src",
    "raft/admission/src",
    "lock/advice/src",
    "server/process/src",
    "server/src",
    "api/protocol/src",
    // The earlier places of moved crates. Without them, git would count a move as new code.
    "admission/src",
    "advice/src",
    "client/src",
    "process/src",
    "protocol/src",
    "redis/src",
    "src",
    "sdk",
    "Cargo.lock",
    ":(exclude,glob)sdk/**/*.md",
    ":(exclude,glob)sdk/**/*_test.go",
    ":(exclude,glob)sdk/**/conformance/**",
    ":(exclude,glob)sdk/**/examples/**",
    ":(exclude,glob)sdk/**/mutants/**",
    ":(exclude,glob)sdk/**/test/**",
    ":(exclude,glob)**/tests.rs",
    ":(exclude,glob)**/tests/**",
];

/// A result must be measured again once more than this many lines have changed.
const CHANGED_MAX: usize = 10_000;

/// One row: the page, what was measured, and the commit.
type Claim<'a> = (&'a str, String, String);

/// Prints the table. Returns `true` if every result is recent enough.
pub(crate) fn run(workspace: &Workspace) -> Result<bool> {
    let (text, old) = check(workspace)?;
    println!("{text}");
    if old > 0 {
        println!(
            "{old} results are older than {CHANGED_MAX} changed lines\n\
             hint: measure them again, and name the new commit on the page"
        );
    }
    Ok(old == 0)
}

/// Every published page. Lab notes and decision records are dated, and describe an earlier commit.
fn pages(workspace: &Workspace) -> Result<String> {
    let args = [
        "ls-files",
        "*.md",
        ":!docs/internals/lab",
        ":!docs/internals/adr",
    ];
    process::output(workspace.program("git", &args))
}

/// Returns the table, and the number of outdated results.
fn check(workspace: &Workspace) -> Result<(String, usize)> {
    let git = |args: &[&str]| process::output(workspace.program("git", args));
    ensure!(
        git(&["rev-parse", "--is-shallow-repository"])?.trim() == "false",
        "a shallow clone has no history\nhint: git fetch --unshallow"
    );
    let pages = pages(workspace)?;
    let mut claims = Vec::new();
    for page in pages.lines().chain([SOURCES]) {
        let text = fs::read_to_string(workspace.root().join(page)).context(page.to_owned())?;
        let rows = rows(&text);
        let is_missing = rows.is_empty() && PAGES_WITH_RESULTS.contains(&page);
        ensure!(!is_missing, "{page} has no table with commits");
        claims.extend(rows.into_iter().map(|(what, commit)| (page, what, commit)));
    }
    let mut changed = BTreeMap::new();
    for (page, what, commit) in &claims {
        if changed.contains_key(commit) {
            continue;
        }
        git(&["merge-base", "--is-ancestor", commit, "HEAD"])
            .with_context(|| format!("{page}, {what}: {commit} is not an ancestor of HEAD"))?;
        let diff = ["diff", "-M", "--unified=0", "--no-color", commit, "--"];
        let diff = git(&[&diff[..], PRODUCT].concat())?;
        changed.insert(commit.clone(), lines_changed(&diff));
    }
    Ok(table(&claims, &changed))
}

fn table(claims: &[Claim<'_>], changed: &BTreeMap<String, usize>) -> (String, usize) {
    let mut lines = Vec::new();
    let mut old = 0;
    for (page, what, commit) in claims {
        let changed = changed[commit];
        old += usize::from(changed > CHANGED_MAX);
        lines.push(format!("{changed:>6} lines since {commit}: {page}, {what}"));
    }
    (lines.join("\n"), old)
}

/// The first cell and the commit of each row whose last cell is a commit.
fn rows(page: &str) -> Vec<(String, String)> {
    let row = |line: &str| {
        let cells = line.trim().strip_prefix('|')?.strip_suffix('|')?;
        let (rest, last) = cells.rsplit_once('|')?;
        let commit = last.trim().strip_prefix('`')?.strip_suffix('`')?;
        let is_hash = commit.len() >= 7 && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
        let what = rest.split('|').next().unwrap_or_default().trim();
        is_hash.then(|| (what.to_owned(), commit.to_owned()))
    };
    page.lines().filter_map(row).collect()
}

/// Counts the changed lines of a diff, without comments and blank lines. A line that was replaced
/// by another one counts once, and a moved file not at all.
fn lines_changed(diff: &str) -> usize {
    let mut all = 0;
    let mut added = 0_usize;
    let mut removed = 0_usize;
    for line in diff.lines() {
        if line.starts_with("@@") {
            all += std::mem::take(&mut added).max(std::mem::take(&mut removed));
        }
        let is_code = |text: &str| !text.trim().is_empty() && !text.trim().starts_with("//");
        match line.split_at_checked(1) {
            Some(("+", text)) if !text.starts_with("++ ") && is_code(text) => added += 1,
            Some(("-", text)) if !text.starts_with("-- ") && is_code(text) => removed += 1,
            _ => {}
        }
    }
    all + added.max(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rows_that_end_in_a_commit_are_results() {
        let page = "| what | result | commit |\n| --- | --- | --- |\n| `a b` | 1 | `0d16b8b` |\n\
                    | bug | found by | `cargo test` |\n| no commit | 2 | |\n";
        assert_eq!(rows(page), [("`a b`".to_owned(), "0d16b8b".to_owned())]);
    }

    #[test]
    fn comments_and_both_sides_of_a_change_count_once_at_most() {
        let diff = "--- a/x.rs\n+++ b/x.rs\n@@ -1,2 +1,3 @@\n-let a = 1;\n-// gone\n+let a = 2;\n+let b = 3;\n\
                    +\n@@ -9 +10,0 @@\n-let c = 4;\n";
        assert_eq!(lines_changed(diff), 3);
    }

    #[test]
    fn the_pages_name_their_commits() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for page in PAGES_WITH_RESULTS {
            let text = fs::read_to_string(root.join(page)).expect(page);
            assert!(!rows(&text).is_empty(), "{page}");
        }
        let sources = fs::read_to_string(root.join(SOURCES)).expect(SOURCES);
        for page in [
            "capacity",
            "comparison",
            "optimization",
            "performance",
            "scaling",
            "security",
        ] {
            let row = sources
                .lines()
                .find(|line| line.contains(&format!("/{page}.md")));
            assert_eq!(rows(row.expect(page)).len(), 1, "{page}");
        }
    }
}
