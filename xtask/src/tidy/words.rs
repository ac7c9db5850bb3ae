//! Checks the unambiguous wording rules of docs/internals/style.md that `typos` cannot express:
//! phrases, words that are allowed in identifiers, and the first word of a docstring.

/// Phrases to avoid, each with its replacement.
const PHRASES: [(&str, &str); 8] = [
    ("sign of life", "keep-alive"),
    ("signs of life", "keep-alives"),
    ("that of", "the noun again"),
    ("those of", "the noun again"),
    ("behind this cursor", "after this cursor"),
    ("behind a cursor", "after a cursor"),
    ("behind the cursor", "after the cursor"),
    ("behind its cursor", "after its cursor"),
];

/// Words to avoid in prose. Identifiers may have them, because some are stored or JSON fields.
const WORDS: [(&str, &str); 5] = [
    ("mend", "fix"),
    ("founder", "initial member"),
    ("founders", "initial members"),
    ("witness", "disk history"),
    ("witnesses", "disk histories"),
];

/// A docstring starts with a noun or a verb, not with one of these.
const OPENINGS: [&str; 6] = ["What", "Who", "Whom", "Whose", "How", "Whether"];

/// Files that list the rules, and third-party or generated files.
const EXEMPT: [&str; 4] = [
    "docs/internals/style.md",
    "xtask/src/tidy/words.rs",
    "console/vendor/",
    "fuzz/corpus/",
];

/// Folders whose pages state results, and leave the commits to the lab notebook.
const USER_PAGES: [&str; 3] = ["docs/concepts/", "docs/guides/", "docs/operate/"];

/// Returns one message for each violation in a file.
pub(super) fn problems(file: &str, mut text: &str) -> Vec<String> {
    if EXEMPT.iter().any(|prefix| file.starts_with(prefix)) {
        return Vec::new();
    }
    if file == "CHANGELOG.md" {
        // Released entries stay as they were published.
        text = text
            .match_indices("\n## ")
            .nth(1)
            .map_or(text, |(at, _)| &text[..at]);
    }
    let is_page = std::path::Path::new(file)
        .extension()
        .is_some_and(|end| end == "md");
    let is_for_users = USER_PAGES.iter().any(|folder| file.starts_with(folder));
    let mut problems = Vec::new();
    let mut recent = Vec::new();
    let mut previous = "";
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        let first = docstring(previous, line).and_then(|text| text.split_whitespace().next());
        if let Some(word) = first.filter(|word| OPENINGS.contains(word)) {
            problems.push(format!(
                "{file}:{number}: start the docstring with a noun or a verb, not \"{word}\""
            ));
        }
        if is_for_users && line.split('`').skip(1).any(is_commit) {
            problems.push(format!(
                "{file}:{number}: move the commit to docs/internals/lab/results.md"
            ));
        }
        previous = line;
        let is_prose = is_page || line.starts_with(['/', '*', '#']) || line.contains('"');
        let rules = || PHRASES.iter().chain(WORDS.iter().filter(|_| is_prose));
        // Comment markers are skipped, so that a phrase is found across a line break.
        for word in line
            .split([' ', '"'])
            .filter(|word| word.contains(char::is_alphabetic))
        {
            recent.push(
                word.trim_matches(['.', ',', ';', '(', ')', '\''])
                    .to_lowercase(),
            );
            for (phrase, better) in rules() {
                let mut last = recent.iter().rev();
                if phrase
                    .rsplit(' ')
                    .all(|word| last.next().is_some_and(|last| last == word))
                {
                    problems.push(format!(
                        "{file}:{number}: instead of \"{phrase}\", write {better}"
                    ));
                }
            }
        }
    }
    problems
}

fn is_commit(text: &str) -> bool {
    matches!(text.len(), 7..=12 | 40)
        && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        && text.contains(char::is_alphabetic)
}

/// Returns the text of `line` if it is the first line of a Rust or TypeScript docstring.
fn docstring<'t>(previous: &str, line: &'t str) -> Option<&'t str> {
    let after = |marker| {
        line.strip_prefix(marker)
            .filter(|_| !previous.starts_with(marker))
    };
    let in_block = || line.strip_prefix('*').filter(|_| previous == "/**");
    after("///")
        .or(after("//!"))
        .or(line.strip_prefix("/**"))
        .or_else(in_block)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_wording_is_reported() {
        for text in [
            "// One sign of\n// life.",
            "bail!(\"that of {node} has expired\")",
            "/// Asks the founder.",
            "/// Whether it is held.",
            "/**\n * How long to wait.\n */",
        ] {
            assert_eq!(problems("a.rs", text).len(), 1, "{text}");
        }
    }

    #[test]
    fn only_user_pages_must_not_name_a_commit() {
        let text = "Measured at `f372824d`.\nThe limit is `1000000`.";
        assert_eq!(problems("docs/operate/upgrade.md", text).len(), 1);
        assert!(problems("docs/internals/faults.md", text).is_empty());
    }

    #[test]
    fn identifiers_later_lines_and_released_entries_are_allowed() {
        let code = "/// Sets `founders`.\n/// How is not specified.\nlet founders = 1;";
        assert!(problems("a.rs", code).is_empty());
        let log = "#\n## [Unreleased]\nthat of\n## [0.1.0]\nthose of";
        assert_eq!(
            problems("CHANGELOG.md", log),
            ["CHANGELOG.md:3: instead of \"that of\", write the noun again"]
        );
    }
}
