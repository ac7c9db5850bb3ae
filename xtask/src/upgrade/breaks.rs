//! The deliberate breaks since the last release. Any other difference fails the upgrade test.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// The section of `CHANGELOG.md` that has the upgrade steps.
const HEADING: &str = "Upgrading from 0.4.0";

pub(super) const HINT: &str = concat!(
    "hint: restore the behaviour, or list the break in ",
    file!(),
    " and give it a step in CHANGELOG.md"
);

/// A change after which a program that follows the release's manual needs an upgrade step.
pub(super) struct Break {
    /// Words that the break's upgrade step must contain.
    name: &'static str,
    /// The commands, flags and variables that are gone, such as `lock run --wait`.
    pub(super) removes: &'static [&'static str],
    /// The upgrade step, as edits of the release's files: a path, a text and its replacement.
    edits: &'static [[&'static str; 3]],
}

impl Break {
    /// A break that no page of the release meets.
    const fn named(name: &'static str) -> Self {
        Self {
            name,
            removes: &[],
            edits: &[],
        }
    }
}

pub(super) const BREAKS: &[Break] = &[
    // Pipelines.
    Break::named("A second adopter"),
    Break::named("--ignore-freezes"),
    Break::named("`--lease` for a longer outage"),
    Break::named("`--keep-lease`"),
    Break::named("A release by another process"),
    Break::named("`lock release --outcome success`"),
    Break::named("`--grant` exits with 77"),
    // Jobs and sessions.
    Break::named("the lock was lost"),
    Break::named("`--min-hold`"),
    Break::named("The response is 202"),
    Break::named("`lock run --session`"),
    Break::named("`lock acquire --max-hold`"),
    Break::named("`EVERMIND_API_KEY_FILE`"),
    Break::named("`job-watchdog`"),
    Break::named("a JWT has expired"),
    // Clients.
    Break::named("Closing a session"),
    Break::named("the interpreter's exit"),
    Break::named("`noOverlap"),
    Break::named("`Elector.Close`"),
    Break::named("`Mono`"),
    Break::named("`LockInfo`"),
    Break::named("`LockEvent`"),
    Break::named("A candidate of an election"),
    Break::named("returns a generator"),
    Break::named("Handle `Skipped`"),
    Break::named("`skip_if_locked`"),
    Break::named("`@SchedulerLock`"),
    Break::named("`lockAtLeastFor`"),
    Break::named("`OnFailedToAcquireMutexEvent`"),
    Break::named("`RecordOutcome`"),
    Break::named("`Lock.Update`"),
    // Operators.
    Break::named("`EvermindLongWait`"),
    Break::named("A console tab"),
    Break::named("`optimize`"),
    Break::named("`keys delete`"),
    Break::named("end-hold-off"),
    Break::named("A restored, recovered or replacing cluster"),
    Break::named("--hold-off 0s"),
    Break::named("`rescued.backup`"),
    Break::named("`M`"),
    Break::named("--tenant NAME"),
    Break::named("read all licences in pages"),
    Break::named("differs only in case"),
    Break::named("`--supersede`"),
    Break::named("`cluster replace`"),
    // Files and backups.
    Break::named("A byte order mark"),
    Break::named("the path of a file"),
    Break::named("must be UTF-8"),
    Break::named("the form of a secret"),
    Break::named("`NO_PROXY`"),
    Break::named("`AWS_REQUEST_CHECKSUM_CALCULATION"),
    // Helm.
    Break::named("`kubectl rollout restart`"),
    Break::named("`--no-hooks`"),
    Break::named("`image.tag`"),
    Break::named("`kubectl patch statefulset"),
    Break::named("`clusterDomain`"),
    // The command and the clients have a new version.
    Break {
        edits: &[["docs/start/install.md", "evermind 0.4.0", "evermind …"]],
        ..Break::named("sh.evermind")
    },
];

/// Fails unless the changelog has an upgrade step for each break.
pub(super) fn check_changelog(root: &Path) -> Result<()> {
    let text = fs::read_to_string(root.join("CHANGELOG.md")).context("reading CHANGELOG.md")?;
    let steps = upgrade_steps(&text);
    let names = BREAKS.iter().map(|one| one.name);
    let missing: Vec<_> = names.filter(|name| !steps.contains(name)).collect();
    ensure!(
        missing.is_empty(),
        "these breaks have no upgrade step: {missing:?}\n\
         hint: name each under \"{HEADING}\" in CHANGELOG.md"
    );
    Ok(())
}

/// Returns the section with the upgrade steps, including its subsections.
fn upgrade_steps(changelog: &str) -> String {
    let level = |line: &str| {
        let marks = line.split_once(' ').map_or("", |(marks, _)| marks);
        // A line with one mark is a comment in a code block.
        (marks.len() > 1 && marks.bytes().all(|mark| mark == b'#')).then_some(marks.len())
    };
    let lines = changelog.lines();
    let mut lines = lines.skip_while(|line| level(line).is_none() || !line.ends_with(HEADING));
    let own = lines.next().and_then(level);
    let steps = lines.take_while(|line| level(line).is_none() || level(line) > own);
    steps.collect::<Vec<_>>().join("\n")
}

/// Applies the upgrade steps to a copy of the release.
pub(super) fn follow_steps(tree: &Path) -> Result<()> {
    for [file, old, new] in BREAKS.iter().flat_map(|one| one.edits) {
        let path = tree.join(file);
        let text = fs::read_to_string(&path).with_context(|| format!("reading {file}"))?;
        ensure!(
            text.contains(old),
            "the release's {file} does not contain {old:?}\nhint: correct the edit in {}",
            file!()
        );
        fs::write(&path, text.replace(old, new)).with_context(|| format!("writing {file}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_section_of_the_steps_counts() {
        let text = format!("## New\nbefore\n### {HEADING}\none\n#### Go\ntwo\n### Fixed\nafter");
        assert_eq!(upgrade_steps(&text), "one\n#### Go\ntwo");
        assert_eq!(upgrade_steps("## New\nbefore"), "");
    }
}
