//! The errors of a request's fields, worded for its sender.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, Expected, Unexpected};

use crate::contract::ids::SESSION_PREFIX;
use crate::contract::secrets::SecretKind::{ApiKey, LicenceKey};

/// The maximum number of characters of client input that an error quotes.
const ECHO_CHARS_MAX: usize = 40;

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("may have the fields {allowed} and nothing else")]
    Unknown { name: String, allowed: String },
    /// A numeric field has a value outside its range. Contains the description of the range.
    #[error("must be {0}")]
    OutOfRange(String),
    #[error("{0}")]
    Invalid(String),
}

impl de::Error for Error {
    fn custom<T: fmt::Display>(detail: T) -> Self {
        Self::Invalid(detail.to_string())
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::OutOfRange(expected.to_string())
    }

    fn unknown_field(name: &str, allowed: &'static [&'static str]) -> Self {
        let name = echo(name).into_owned();
        let allowed = allowed.join(", ");
        Self::Unknown { name, allowed }
    }

    fn missing_field(name: &'static str) -> Self {
        Self::Invalid(format!("{name} is required"))
    }

    fn duplicate_field(name: &'static str) -> Self {
        Self::Invalid(format!(
            "duplicate field {name}: each field is allowed once"
        ))
    }
}

pub(super) fn must_be(expected: &str) -> Error {
    Error::Invalid(format!("must be {expected}"))
}

/// Truncates client input for use in an error message. Omits input that contains an API key, a
/// licence key or a session id, which a client may have sent in the wrong place.
pub(crate) fn echo(text: &str) -> Cow<'_, str> {
    let prefixes = [ApiKey.prefix(), LicenceKey.prefix(), SESSION_PREFIX];
    if prefixes.iter().any(|prefix| text.contains(prefix)) {
        return Cow::Borrowed("a secret");
    }
    match text.char_indices().nth(ECHO_CHARS_MAX) {
        None => Cow::Borrowed(text),
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_in_the_wrong_place_is_not_quoted() {
        assert_eq!(echo("\"1000\""), "\"1000\"");
        for secret in ["\"evk_abc\"", "[\"evl_abc\"]", "evs_abc"] {
            assert_eq!(echo(secret), "a secret");
        }
    }
}
