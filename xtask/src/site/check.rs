//! Checks the documentation site: its table of contents, its code blocks, and its links.

use std::fs;

use anyhow::{Context, Result, ensure};
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag};
use serde_json::Value;

use crate::process;
use crate::site::{self, SUMMARY};
use crate::workspace::Workspace;

/// Builds and checks the site, and returns a summary.
pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    ensure!(
        workspace.has("lychee"),
        "lychee is not installed\nhint: cargo install --locked lychee@0.23.0"
    );
    let pages = site::pages(workspace.root())?;
    let mut problems = Vec::new();
    let tracked = process::output(workspace.program("git", &["ls-files", "docs/*.md"]))?;
    ensure!(!tracked.is_empty(), "control: no page was found in docs");
    for file in tracked.lines() {
        if file != SUMMARY && !pages.iter().any(|page| page == file) {
            problems.push(format!("{file}: add this page to {SUMMARY}"));
        }
    }
    for page in &pages {
        let text = fs::read_to_string(workspace.root().join(page));
        let text = text.with_context(|| format!("reading {page}, which {SUMMARY} lists"))?;
        problems.extend(blocks_without_language(&text).map(|line| {
            format!("{page}:{line}: name the language of this block, or write `text`")
        }));
    }

    let mut lychee = workspace.program("lychee", &["--offline", "--include-fragments"]);
    lychee.args(["--no-progress", "--format=json", "**/*.html"]);
    // A broken link makes lychee fail. Its report has the details.
    let output = lychee.current_dir(site::build(workspace)?).output()?;
    let report: Value = serde_json::from_slice(&output.stdout)
        .with_context(|| format!("lychee: {}", String::from_utf8_lossy(&output.stderr)))?;
    for (page, links) in report["error_map"].as_object().into_iter().flatten() {
        for link in links.as_array().into_iter().flatten() {
            let (url, reason) = (&link["url"], &link["status"]["text"]);
            problems.push(format!("{page}: broken link {url}: {reason}"));
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    ensure!(output.status.success(), "lychee: {report}");
    let links = report["successful"].as_u64().unwrap_or_default();
    ensure!(links > 1000, "control: only {links} links were checked");
    Ok(format!("{} pages, {links} links", pages.len()))
}

/// Returns the line of each fenced code block that names no language.
fn blocks_without_language(text: &str) -> impl Iterator<Item = usize> {
    let events = Parser::new(text).into_offset_iter();
    events.filter_map(|(event, range)| match event {
        Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(language))) if language.is_empty() => {
            Some(text[..range.start].matches('\n').count() + 1)
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_without_a_language_is_found_also_in_a_list() {
        let text = "```sh\na\n```\n\n- item\n\n  ```\n  b\n  ```\n";
        assert_eq!(blocks_without_language(text).collect::<Vec<_>>(), [7]);
    }
}
