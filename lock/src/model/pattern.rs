//! Patterns for the claims of a token.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::TRUST_TEXT_BYTES_MAX;

const DELIMITERS: [char; 2] = [':', '/'];

/// An anchored pattern of 1 to 512 bytes, in which `*` stands for one or more characters.
///
/// A `*` fills the place between two delimiters (`:` or `/`), or between a delimiter and the end.
/// The text before the first `*` must name an owner or a namespace. So `repo:acme/*` is valid,
/// whereas `repo:acme*`, which would admit `acme-evil`, and `repo:*` are not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Pattern(String);

/// An invalid [`Pattern`]. The message follows the name of the field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The text is empty, too long, or has a control character.
    #[error("must be 1 to {TRUST_TEXT_BYTES_MAX} bytes of UTF-8 without control characters")]
    Text,
    /// A `*` is part of a name.
    #[error(
        "has a `*` inside a name, which would admit similar names: put `:` or `/` on both sides of it, or end with `:*` or `/*`, as in `repo:acme/*`"
    )]
    InsideName,
    /// A `*` stands for the owner or the namespace.
    #[error(
        "has a `*` that would admit every owner or namespace: name one first, as in `repo:acme/*` or `system:serviceaccount:prod:*`"
    )]
    NoOwner,
}

impl TryFrom<String> for Pattern {
    type Error = PatternError;

    fn try_from(text: String) -> Result<Self, PatternError> {
        if !is_trust_text(&text) {
            return Err(PatternError::Text);
        }
        let Some((head, _)) = text.split_once('*') else {
            return Ok(Self(text));
        };
        let mut parts = text.split(DELIMITERS);
        if parts.any(|part| part != "*" && part.contains('*')) {
            return Err(PatternError::InsideName);
        }
        // The kind of a subject, such as `repo:` or `spiffe://`, is the same for all owners.
        // Bitbucket's subjects have none: they start with the `{uuid}` of a repository.
        let names = head
            .strip_prefix("system:serviceaccount:")
            .or_else(|| Some(head.split_once("://")?.1))
            .or_else(|| Some(head.split_once(':')?.1).filter(|_| !head.starts_with('{')))
            .or_else(|| head.strip_prefix('/'))
            .unwrap_or(head);
        if names.is_empty() || names.starts_with(DELIMITERS) {
            return Err(PatternError::NoOwner);
        }
        Ok(Self(text))
    }
}

impl Pattern {
    /// Returns `true` if the pattern matches all of `value`. Takes linear time.
    ///
    /// A final `*` matches the rest. Any other `*` ends at the delimiter that follows it or at a
    /// `:`, so that text in a later field of a subject cannot stand in for an earlier field.
    pub fn matches(&self, value: &str) -> bool {
        let mut literals = self.0.split('*');
        let mut rest = literals.next().and_then(|head| value.strip_prefix(head));
        for literal in literals {
            rest = rest.and_then(|rest| {
                let end = match literal.chars().next() {
                    Some(delimiter) => rest.find([delimiter, ':'])?,
                    None => rest.len(),
                };
                rest[end..].strip_prefix(literal).filter(|_| end > 0)
            });
        }
        rest == Some("")
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

pub(crate) fn is_trust_text(text: &str) -> bool {
    (1..=TRUST_TEXT_BYTES_MAX).contains(&text.len()) && !text.chars().any(char::is_control)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_star_needs_an_owner_and_delimiters() {
        let error = |text: &str| Pattern::try_from(text.to_owned()).err();
        for text in ["repo:acme*", "repo:acme/*x", "repo:acme/**", "*@acme.com"] {
            assert_eq!(error(text), Some(PatternError::InsideName), "{text}");
        }
        for text in [
            "*",
            "/*",
            "*/app",
            "repo:*",
            "repo:/*",
            "repo:*/app",
            "spiffe://*",
            "system:*",
            "system:serviceaccount:*:worker",
        ] {
            assert_eq!(error(text), Some(PatternError::NoOwner), "{text}");
        }
        for text in ["", "a\n", &"a".repeat(TRUST_TEXT_BYTES_MAX + 1)] {
            assert_eq!(error(text), Some(PatternError::Text));
        }
    }

    #[test]
    fn a_pattern_matches_whole_values() {
        let main = "repo:acme/*:ref:refs/heads/main";
        for (pattern, value, is_match) in [
            ("a", "a", true),
            ("a", "ab", false),
            ("a", "xa", false),
            ("a", "A", false),
            ("acme/*", "acme/group/app", true),
            ("/acme/*", "/acme/admins", true),
            ("{1de4}:*", "{1de4}:{77aa}", true),
            ("spiffe://acme.org/*", "spiffe://acme.org/db", true),
            ("repo:acme/*", "repo:acme/app:pull_request", true),
            ("repo:acme/*", "repo:acme/", false),
            ("repo:acme/*", "repo:acme-evil/app", false),
            ("repo:acme/*", "x:repo:acme/app", false),
            (main, "repo:acme/group/app:ref:refs/heads/main", true),
            (main, "repo:acme/app:ref:refs/heads/main2", false),
            (main, "repo:acme/:ref:refs/heads/main", false),
            (
                main,
                "repo:acme/app:environment:x:ref:refs/heads/main",
                false,
            ),
            ("p:acme/*/app", "p:acme/é/app", true),
            ("p:acme/*/app", "p:acme/x:ref:y/app", false),
            ("p:acme/*/*", "p:acme/x/y", true),
            ("p:acme/*/*", "p:acme/x", false),
        ] {
            let parsed = Pattern::try_from(pattern.to_owned()).unwrap();
            assert_eq!(parsed.matches(value), is_match, "{pattern} {value}");
        }
    }
}
