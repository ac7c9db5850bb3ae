//! Deserializes request bodies and query strings.
//!
//! `serde_json` reports errors with Rust type names, and quotes the offending value, which may be a
//! secret. Every error is therefore worded by our own deserializer, which is slower.

mod deserializer;
mod error;

use std::fmt;
use std::ops::RangeInclusive;

use serde::de::value::MapAccessDeserializer;
use serde::{Deserialize, Deserializer as _};

use self::deserializer::{Entries, Object};
pub(crate) use self::deserializer::{Source, percent_decode};
use self::error::Error;
pub(crate) use self::error::echo;
use super::problem::Problem;

/// Parses a JSON body. If it sets `softFail`, errors in its fields get HTTP status 200.
pub(crate) fn body<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Problem> {
    softened(bytes, Source::Body)
}

/// Parses a JSON body without ever quoting it in an error, because any field might contain a secret.
/// If it sets `softFail`, errors in its fields get HTTP status 200.
pub(crate) fn body_with_secrets<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Problem> {
    softened(bytes, Source::SecretBody)
}

/// Parses a JSON object in one pass of `serde_json`. After `None`, [`body`] or [`object`] words the
/// error.
///
/// `T` must not contain a derived struct or enum: `serde_json` would accept an array for the one,
/// and an object for the other.
pub(crate) fn fast<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    // A derived struct also accepts an array of its fields.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    serde_json::from_str(str::from_utf8(bytes).ok()?).ok()
}

/// Parses a JSON object to which `softFail` does not apply.
pub(crate) fn object<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    source: Source,
) -> Result<T, Problem> {
    deserialize(entries(bytes, None, source)?.into_iter(), source)
}

/// Returns the names and the unparsed values of a JSON object, including duplicates. With `only`,
/// skips the entries that have another name.
pub(crate) fn entries<'a>(
    bytes: &'a [u8],
    only: Option<&'static str>,
    source: Source,
) -> Result<Vec<(String, &'a str)>, Problem> {
    let invalid = |detail: String| match source {
        Source::SecretBody => Problem::invalid("the body must be one JSON object"),
        Source::Body | Source::Query => Problem::invalid(detail),
    };
    if bytes.is_empty() {
        return Err(invalid(
            "the body is empty; it must be a JSON object".into(),
        ));
    }
    if bytes.starts_with(b"\xef\xbb\xbf") {
        return Err(invalid(
            "the body starts with a byte order mark; it must be a JSON object and nothing else"
                .into(),
        ));
    }
    let text = str::from_utf8(bytes);
    let text = text.map_err(|error| invalid(format!("the body is not UTF-8: {error}")))?;
    let mut json = serde_json::Deserializer::from_str(text);
    let entries = json.deserialize_map(Entries { only });
    let entries = entries.and_then(|entries| json.end().map(|()| entries));
    entries.map_err(|error| {
        // For a value of another type, the error quotes the whole value, which may be a secret.
        invalid(if !error.is_data() {
            format!("the body must be one JSON object: {error}")
        } else if text.trim_ascii_start().starts_with('{') {
            // The only values in an object that `serde_json` refuses to leave unparsed.
            "the body has a field whose name is reserved: $serde_json::private::RawValue".into()
        } else {
            "the body must be one JSON object, not another JSON value".into()
        })
    })
}

pub(crate) fn query<'a, T: Deserialize<'a>>(query: Option<&'a str>) -> Result<T, Problem> {
    let pairs = query.unwrap_or_default().split('&');
    let pairs = pairs.filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value));
    deserialize(pairs, Source::Query)
}

/// Fails with `invalid_request` if the field `name` is outside `range`.
pub(crate) fn in_range<T: PartialOrd + fmt::Display>(
    name: &str,
    number: T,
    range: RangeInclusive<T>,
) -> Result<T, Problem> {
    if range.contains(&number) {
        return Ok(number);
    }
    let (min, max) = range.into_inner();
    let detail = format!("{name} must be a whole number from {min} to {max}");
    Err(Problem::invalid(detail))
}

/// Reads `softFail` first, so that it also applies to errors in the fields before it. An invalid or
/// duplicate `softFail` fails with HTTP status 400.
fn softened<'a, T: Deserialize<'a>>(bytes: &'a [u8], source: Source) -> Result<T, Problem> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct SoftFail {
        #[serde(default)]
        soft_fail: bool,
    }
    let sent = entries(bytes, Some("softFail"), source)?;
    let SoftFail { soft_fail } = deserialize(sent.into_iter(), source)?;
    object(bytes, source).map_err(|problem| problem.soften(soft_fail))
}

fn deserialize<'a, T: Deserialize<'a>>(
    entries: impl Iterator<Item = (String, &'a str)>,
    source: Source,
) -> Result<T, Problem> {
    let object = MapAccessDeserializer::new(Object::new(entries, source));
    T::deserialize(object).map_err(|error| {
        Problem::invalid(match (&error, source) {
            (Error::Unknown { name, allowed }, Source::Body) => {
                format!("{name} is not a field of this request; allowed are {allowed}")
            }
            (Error::Unknown { .. }, Source::SecretBody) => format!("the body {error}"),
            (Error::Unknown { allowed, .. }, Source::Query) => {
                format!("unknown parameter in the query; allowed are {allowed}")
            }
            _ => error.to_string(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default, PartialEq, serde::Deserialize)]
    #[serde(default, rename_all = "camelCase", deny_unknown_fields)]
    struct Example {
        uses: Option<u32>,
        ttl: Option<u64>,
        no_replace: bool,
        soft_fail: bool,
    }

    #[test]
    fn an_error_names_the_field_and_never_quotes_its_value() {
        let nested = format!(r#"{{"ttl":{}{}}}"#, "[".repeat(30_000), "]".repeat(30_000));
        for (text, expected) in [
            (r#"{"uses":"SECRET"}"#, "uses must be a whole number"),
            (r#"{"uses":4294967296}"#, "uses must be a whole number"),
            (r#"{"ttl":1.0}"#, "ttl must be a whole number"),
            (&nested, "ttl must be a whole number"),
            (r#"{"noReplace":"true"}"#, "noReplace must be true or false"),
            (r#"{"ttl":null,"t\u0074l":1}"#, "duplicate field ttl"),
            (r#"{"use":1}"#, "use is not a field"),
            ("[1,1000]", "the body must be one JSON object"),
        ] {
            let problem = body::<Example>(text.as_bytes()).unwrap_err();
            let detail = problem.detail();
            assert!(
                detail.starts_with(expected) && !detail.contains("SECRET"),
                "{detail}"
            );
        }
        let unset = br#"{"uses":null,"noReplace":null,"softFail":null}"#;
        assert_eq!(body::<Example>(unset).unwrap(), Example::default());
    }
}
