//! Patterns for the claims of a token.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::{STARS_PER_PATTERN_MAX, TRUST_TEXT_BYTES_MAX};

const DELIMITERS: [char; 2] = [':', '/'];

/// An anchored pattern of 1 to 512 bytes, in which `*` stands for one or more characters.
///
/// A `*` comes before a delimiter (`:` or `/`) or at the end. The text before the first `*` must
/// have the whole name of an owner or a namespace. So `repo:acme/*` and `repo:acme/svc-*` are
/// valid, whereas `repo:acme*`, which would match `acme-evil`, and `repo:*` are not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Pattern(String);

/// An invalid [`Pattern`]. The message follows the name of the field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The text is empty, too long, or has a control character.
    #[error("must be 1 to {TRUST_TEXT_BYTES_MAX} bytes of UTF-8 without control characters")]
    Text,
    /// There are more than [`STARS_PER_PATTERN_MAX`] wildcards.
    #[error("must have at most {STARS_PER_PATTERN_MAX} `*`")]
    TooManyStars,
    /// A `*` is followed by more of a name.
    #[error(
        "has a `*` that does not end a name: put `:` or `/` after it, or end the pattern with it, as in `repo:acme/svc-*`"
    )]
    NotAtEnd,
    /// A `*` is part of the name of the owner or the namespace.
    #[error(
        "has a `*` inside a name that may be the owner, and would admit similar owners: first give a whole name and a `:` or `/`, as in `repo:acme/*` or `refs/tags/v*`"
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
        if text.matches('*').count() > STARS_PER_PATTERN_MAX {
            return Err(PatternError::TooManyStars);
        }
        let Some((head, tail)) = text.split_once('*') else {
            return Ok(Self(text));
        };
        let mut literals = tail.split('*');
        let last = literals.next_back().filter(|last| !last.is_empty());
        if !literals.chain(last).all(|it| it.starts_with(DELIMITERS)) {
            return Err(PatternError::NotAtEnd);
        }
        let whole_names = head.trim_end_matches(|c: char| !DELIMITERS.contains(&c));
        if has_owner(whole_names) && !is_before_owner(whole_names) {
            Ok(Self(text))
        } else if whole_names == head {
            Err(PatternError::NoOwner)
        } else {
            Err(PatternError::InsideName)
        }
    }
}

/// Returns `true` if `head`, which ends in a delimiter, is shared by many owners although it has a
/// name: a web host, the path of Istio's namespaces, or the start of an AWS ARN before its resource.
fn is_before_owner(head: &str) -> bool {
    let address = head.strip_prefix("https://");
    let is_host = |rest: &str| rest.matches('/').count() == 1;
    address.map_or(
        head.contains('.') && !head.contains(':') && is_host(head),
        is_host,
    ) || head.ends_with("/ns/")
        || head.starts_with("arn:") && head.matches(':').count() < 5
}

/// Returns `true` if `head`, which is empty or ends in a delimiter, names an owner or a namespace.
fn has_owner(head: &str) -> bool {
    // The kind of a subject, such as `repo:` or `spiffe://`, is the same for all owners.
    // Bitbucket's subjects have none: they start with the `{uuid}` of a repository.
    let names = head
        .strip_prefix("system:serviceaccount:")
        .or_else(|| Some(head.split_once("://")?.1))
        .or_else(|| (!head.starts_with('{')).then_some(head.split_once(':')?.1))
        .or_else(|| head.strip_prefix('/'))
        .unwrap_or(head);
    !names.is_empty() && !names.starts_with(DELIMITERS)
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

    /// Returns `true` if some value matches both patterns. Takes linear time, because one log entry
    /// compares a rule with all others.
    pub fn overlaps(&self, other: &Self) -> bool {
        let mut rests = (self.0.as_bytes(), other.0.as_bytes());
        loop {
            rests = match rests {
                ([b'*', after @ ..], text) | (text, [b'*', after @ ..]) => {
                    let [delimiter, tail @ ..] = after else {
                        return !text.is_empty();
                    };
                    let end = text.iter().position(|it| it == delimiter || *it == b':');
                    match text.split_at(end.unwrap_or(text.len())) {
                        ([_, ..], [next, rest @ ..]) if next == delimiter => (tail, rest),
                        // The other `*` reaches further, so it can stand for the delimiter too.
                        ([head @ .., b'*'], _) => (after, &text[head.len()..]),
                        _ => return false,
                    }
                }
                ([x, a @ ..], [y, b @ ..]) if x == y => (a, b),
                (a, b) => return a.is_empty() && b.is_empty(),
            };
        }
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
mod tests {
    use super::*;

    #[test]
    fn a_star_needs_an_owner_and_delimiters() {
        let error = |text: &str| Pattern::try_from(text.to_owned()).err();
        for text in ["repo:acme/*x", "repo:acme/**", "a/b*c*", "*@acme.com"] {
            assert_eq!(error(text), Some(PatternError::NotAtEnd), "{text}");
        }
        for text in [
            "v*",
            "/acme*",
            "repo:acme*",
            "repo:acme*/app",
            "repo:/acme*",
            "spiffe://acme.org*",
            "https://github.com/acme*",
            "gitlab.com/acme*",
            "spiffe://cluster.local/ns/prod*",
            "arn:aws:iam::1*",
            "system:service*",
            "system:serviceaccount:prod*",
        ] {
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
            "https://github.com/*",
            "gitlab.com/*",
            "spiffe://cluster.local/ns/*",
            "arn:aws:iam::*",
            "system:*",
            "system:serviceaccount:*:worker",
        ] {
            assert_eq!(error(text), Some(PatternError::NoOwner), "{text}");
        }
        let most = "o/*/".repeat(STARS_PER_PATTERN_MAX);
        assert_eq!(error(&most), None);
        assert_eq!(error(&(most + "*")), Some(PatternError::TooManyStars));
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
            ("gitlab.com/acme/*", "gitlab.com/acme/app", true),
            ("arn:aws:iam::1:*", "arn:aws:iam::1:role/ci", true),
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
            ("refs/tags/v*", "refs/tags/v1.2", true),
            ("refs/tags/v*", "refs/tags/v", false),
            ("refs/tags/v*", "refs/tags/x/v1", false),
            ("repo:acme/svc-*", "repo:acme/svc-a:pull_request", true),
            ("repo:acme/svc-*", "repo:acme/app", false),
            ("p:acme/svc-*:main", "p:acme/svc-a:main", true),
            ("p:acme/svc-*:main", "p:acme/svc-a:x:main", false),
            ("https://h/acme/s*", "https://h/acme/svc", true),
        ] {
            let parsed = Pattern::try_from(pattern.to_owned()).unwrap();
            assert_eq!(parsed.matches(value), is_match, "{pattern} {value}");
            let exact = Pattern::try_from(value.to_owned()).unwrap();
            assert_eq!(parsed.overlaps(&exact), is_match, "{pattern} {value}");
            assert_eq!(exact.overlaps(&parsed), is_match, "{pattern} {value}");
        }
    }

    /// Returns `o/` followed by every text of up to `length` characters.
    fn texts(alphabet: &str, length: usize) -> Vec<String> {
        let mut all = vec!["o/".to_owned()];
        if length > 0 {
            for head in texts(alphabet, length - 1) {
                all.extend(alphabet.chars().map(|last| format!("{head}{last}")));
            }
        }
        all
    }

    #[test]
    fn all_short_patterns_overlap_exactly_if_they_share_a_value() {
        let values = texts("a:/", 7);
        let patterns = texts("a:/*", 4).into_iter().flat_map(Pattern::try_from);
        let patterns: Vec<_> = patterns.collect();
        for a in &patterns {
            let matched: Vec<_> = values.iter().filter(|value| a.matches(value)).collect();
            for b in &patterns {
                let is_shared = matched.iter().any(|value| b.matches(value));
                assert_eq!(a.overlaps(b), is_shared, "{a} {b}");
            }
        }
    }

    #[test]
    fn patterns_overlap_if_one_value_matches_both() {
        let main = "repo:acme/*:ref:refs/heads/main";
        for (a, b, is_overlap) in [
            (main, main, true),
            (main, "repo:acme/*", true),
            (main, "repo:acme/app:*", true),
            (main, "repo:acme/svc-*:ref:refs/heads/m*", true),
            (main, "repo:acme/*:ref:refs/tags/v*", false),
            (main, "repo:acme/*:environment:*", false),
            (main, "repo:acme-evil/*", false),
            ("p:acme/svc-*", "p:acme/s*", true),
            ("p:acme/svc-*", "p:acme/web-*", false),
            ("p:acme/*/app", "p:acme/*:app", false),
            ("p:acme/*/app:x", "p:acme/*:x", true),
        ] {
            let [a, b] = [a, b].map(|text| Pattern::try_from(text.to_owned()).unwrap());
            assert_eq!([a.overlaps(&b), b.overlaps(&a)], [is_overlap; 2], "{a} {b}");
        }
    }
}
