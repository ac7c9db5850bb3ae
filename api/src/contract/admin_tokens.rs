//! Admin tokens.

use std::fmt;
use std::sync::Arc;

use data_encoding::HEXLOWER_PERMISSIVE;
use evermind_lock::command::KeyHash;

use super::secrets::hash;

/// The minimum length of an admin token, in characters. This many hexadecimal digits encode 128
/// bits.
const CHARS_MIN: usize = 32;
/// The minimum number of distinct characters in a token. Rules out `aaaa…`.
const SYMBOLS_MIN: usize = 8;
/// The name in the audit log for an admin token that was configured without a name.
const UNNAMED: &str = "admin";
const NAME_CHARS_MAX: usize = 64;

/// The admin tokens of a node, each with a name for the audit log.
#[derive(Debug, Clone)]
pub struct AdminTokens(Vec<(Arc<str>, KeyHash)>);

/// The reason why a list of admin tokens is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvalidTokens {
    /// A token is missing, is not 32 to 256 visible ASCII characters, or has too few distinct ones.
    Weak,
    /// A line is not of the form `TOKEN` or `NAME TOKEN`, with a name of up to 64 characters.
    Line,
    /// A hash is not `sha256:` and 64 hexadecimal digits.
    Hash,
    /// Two lines have the same name or the same token.
    Duplicate,
}

impl fmt::Display for InvalidTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Weak => write!(
                f,
                "a token must be {CHARS_MIN} to 256 visible ASCII characters, at least {SYMBOLS_MIN} of them different: use 128 random bits or more"
            ),
            Self::Line => write!(
                f,
                "each line must be `TOKEN` or `NAME TOKEN`, with a name of up to {NAME_CHARS_MAX} characters"
            ),
            Self::Hash => f.write_str("a hash must be `sha256:` and 64 hexadecimal digits"),
            Self::Duplicate => f.write_str(
                "names and tokens must be unique, so only one line may be without a name",
            ),
        }
    }
}

impl AdminTokens {
    /// Parses a single token, or one `name token` line for each token.
    ///
    /// # Errors
    /// If there is no token, or any token is invalid. The error never quotes the input.
    pub fn parse(text: &str) -> Result<Self, InvalidTokens> {
        Self::parse_with(text, |token| {
            let hashed = is_strong(token).then(|| hash(token.as_bytes()));
            hashed.ok_or(InvalidTokens::Weak)
        })
    }

    /// Parses one `sha256:HEX` or `name sha256:HEX` line for each token, where `HEX` is the SHA-256
    /// of the token. The strength of such a token cannot be checked.
    ///
    /// # Errors
    /// If there is no line, or any line is invalid. The error never quotes the input.
    pub fn parse_hashes(text: &str) -> Result<Self, InvalidTokens> {
        Self::parse_with(text, |word| {
            let digits = word.strip_prefix("sha256:");
            let bytes = digits.and_then(|hex| HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok());
            let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
            bytes.map(KeyHash).ok_or(InvalidTokens::Hash)
        })
    }

    /// Returns the tokens of both lists. A token that is in both has its name from this list.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    fn parse_with(
        text: &str,
        to_hash: impl Fn(&str) -> Result<KeyHash, InvalidTokens>,
    ) -> Result<Self, InvalidTokens> {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let mut tokens: Vec<(Arc<str>, KeyHash)> = Vec::new();
        for line in lines {
            let words: Vec<&str> = line.split_whitespace().collect();
            let (name, token) = match words[..] {
                [token] => (UNNAMED, token),
                [name, token] if name.len() <= NAME_CHARS_MAX && is_visible(name) => (name, token),
                _ => return Err(InvalidTokens::Line),
            };
            let token = to_hash(token)?;
            if tokens
                .iter()
                .any(|(other, known)| &**other == name || *known == token)
            {
                return Err(InvalidTokens::Duplicate);
            }
            tokens.push((name.into(), token));
        }
        if tokens.is_empty() {
            return Err(InvalidTokens::Weak);
        }
        Ok(Self(tokens))
    }

    pub(crate) fn contains(&self, hash: &KeyHash) -> bool {
        self.0.iter().any(|(_, token)| token == hash)
    }

    /// Returns the name of a token. Compares hashes, so that timing reveals nothing about the
    /// tokens.
    pub(crate) fn name_of(&self, text: &[u8]) -> Option<&Arc<str>> {
        let presented = hash(text);
        let found = self.0.iter().find(|(_, token)| *token == presented);
        found.map(|(name, _)| name)
    }
}

fn is_visible(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns `true` if the token has enough characters, and enough distinct ones, to plausibly
/// contain 128 random bits.
fn is_strong(token: &str) -> bool {
    let mut symbols: Vec<u8> = token.bytes().collect();
    symbols.sort_unstable();
    symbols.dedup();
    (CHARS_MIN..=256).contains(&token.len()) && is_visible(token) && symbols.len() >= SYMBOLS_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRONG: &str = "0123456789abcdef0123456789abcdef";
    const OTHER: &str = "fedcba9876543210fedcba9876543210";

    #[test]
    fn a_token_has_the_name_of_its_line() {
        let one = AdminTokens::parse(&format!("{STRONG}\n")).unwrap();
        assert_eq!(one.name_of(STRONG.as_bytes()).unwrap().as_ref(), "admin");
        assert_eq!(one.name_of(OTHER.as_bytes()), None);
        let two = AdminTokens::parse(&format!("alice {STRONG}\n\nbob  {OTHER}")).unwrap();
        assert_eq!(two.name_of(OTHER.as_bytes()).unwrap().as_ref(), "bob");
    }

    #[test]
    fn a_hash_accepts_its_token_and_is_no_token_itself() {
        let word = format!(
            "sha256:{}",
            HEXLOWER_PERMISSIVE.encode(&hash(STRONG.as_bytes()).0)
        );
        let hashed = AdminTokens::parse_hashes(&format!("alice {word}")).unwrap();
        let both = hashed.and(AdminTokens::parse(OTHER).unwrap());
        assert_eq!(both.name_of(STRONG.as_bytes()).unwrap().as_ref(), "alice");
        assert_eq!(both.name_of(OTHER.as_bytes()).unwrap().as_ref(), "admin");
        assert_eq!(both.name_of(word.as_bytes()), None);
        for wrong in [STRONG, &word[..69], &word[7..], "sha256:"] {
            assert_eq!(
                AdminTokens::parse_hashes(wrong).unwrap_err(),
                InvalidTokens::Hash
            );
        }
    }

    #[test]
    fn unusable_tokens_are_refused() {
        for (text, why) in [
            ("", InvalidTokens::Weak),
            ("0123456789abcdef0123456789abcde", InvalidTokens::Weak),
            (&"ab".repeat(32), InvalidTokens::Weak),
            (&format!("a b {STRONG}"), InvalidTokens::Line),
            (&format!("{STRONG}\n{OTHER}"), InvalidTokens::Duplicate),
            (&format!("a {STRONG}\nb {STRONG}"), InvalidTokens::Duplicate),
        ] {
            assert_eq!(AdminTokens::parse(text).unwrap_err(), why, "{text:?}");
        }
    }
}
