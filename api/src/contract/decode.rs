//! Deserializes admin request bodies and query strings with serde.
//!
//! `serde_json` reports errors with Rust type names, and quotes the offending value, which may be a
//! secret. This deserializer names the field and the expected type instead. It recurses only as deep
//! as the request's type.

use std::fmt;
use std::ops::RangeInclusive;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeSeed, IntoDeserializer as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::value::RawValue;

use super::fields::{Fields, SOFT_FAIL, echo};
use super::problem::Problem;

/// Parses a JSON body. If it sets `softFail`, errors in its fields get HTTP status 200.
pub(crate) fn body<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Problem> {
    let soft_fail = Fields::parse(bytes, &[SOFT_FAIL])?.soft_fail()?;
    object(bytes, Source::Body).map_err(|problem| problem.soften(soft_fail))
}

/// Like [`body`], but errors never quote the body, because any field might contain a secret.
pub(crate) fn body_with_secrets<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Problem> {
    let fields = Fields::parse(bytes, &[SOFT_FAIL]).map_err(|_| not_an_object())?;
    let invalid = |_| Problem::invalid("softFail must be true or false, and appear only once");
    let soft_fail = fields.soft_fail().map_err(invalid)?;
    object(bytes, Source::SecretBody).map_err(|problem| problem.soften(soft_fail))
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

/// Decodes percent-encoding strictly. Common libraries accept `%zz` and invalid UTF-8, which would
/// select a different key.
pub(super) fn percent_decode(text: &str) -> Option<String> {
    let hex = |digit| u8::try_from(char::from(digit).to_digit(16)?).ok();
    let mut bytes = text.bytes();
    let mut decoded = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => hex(bytes.next()?)? << 4 | hex(bytes.next()?)?,
            other => other,
        });
    }
    String::from_utf8(decoded).ok()
}

fn not_an_object() -> Problem {
    Problem::invalid("the body must be one JSON object")
}

fn object<'a, T: Deserialize<'a>>(bytes: &'a [u8], source: Source) -> Result<T, Problem> {
    let entries = serde_json::Deserializer::from_slice(bytes).deserialize_map(Entries);
    deserialize(entries.map_err(|_| not_an_object())?.into_iter(), source)
}

fn deserialize<'a, T: Deserialize<'a>>(
    entries: impl Iterator<Item = (String, &'a str)>,
    source: Source,
) -> Result<T, Problem> {
    let object = Object {
        entries,
        source,
        current: Default::default(),
    };
    T::deserialize(MapAccessDeserializer::new(object)).map_err(|error| {
        Problem::invalid(match (error, source) {
            (Error::Invalid(detail), _) => detail,
            (Error::Unknown { name, allowed }, Source::Body) => {
                format!("{name} is not a field of this request; allowed are {allowed}")
            }
            (Error::Unknown { allowed, .. }, Source::SecretBody) => {
                format!("the body may have the fields {allowed} and nothing else")
            }
            (Error::Unknown { allowed, .. }, Source::Query) => {
                format!("unknown parameter in the query; allowed are {allowed}")
            }
        })
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Body,
    SecretBody,
    Query,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("unknown field")]
    Unknown { name: String, allowed: String },
    #[error("{0}")]
    Invalid(String),
}

impl de::Error for Error {
    fn custom<T: fmt::Display>(detail: T) -> Self {
        Self::Invalid(detail.to_string())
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
        Self::Invalid(format!("{name} is allowed only once"))
    }
}

fn must_be(expected: &str) -> Error {
    Error::Invalid(format!("must be {expected}"))
}

/// The maximum number of JSON fields that are read from a body. No request type has this many, so a
/// body that reaches the limit has an unknown or duplicate field, and is rejected.
const ENTRIES_MAX: usize = 32;

/// Splits a JSON object into names and unparsed values, and keeps duplicates.
struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<(String, &'de str)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries = Vec::new();
        while let Some((name, value)) = map.next_entry::<_, &RawValue>()? {
            entries.push((name, value.get()));
            if entries.len() == ENTRIES_MAX {
                while map
                    .next_entry::<de::IgnoredAny, de::IgnoredAny>()?
                    .is_some()
                {}
                break;
            }
        }
        Ok(entries)
    }
}

/// Feeds name-value pairs to a derived `Deserialize`, and adds the field name to each error.
struct Object<'a, I> {
    entries: I,
    source: Source,
    current: (String, &'a str),
}

impl<'de, I: Iterator<Item = (String, &'de str)>> MapAccess<'de> for Object<'de, I> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        let Some(entry) = self.entries.next() else {
            return Ok(None);
        };
        self.current = entry;
        let name = self.current.0.as_str();
        seed.deserialize(name.into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let (name, text) = &self.current;
        let is_json = self.source != Source::Query;
        let value = seed.deserialize(Value { text, is_json });
        value.map_err(|error| Error::Invalid(format!("{name} {error}")))
    }
}

/// An unparsed field value: JSON text, or a percent-encoded query parameter.
struct Value<'a> {
    text: &'a str,
    is_json: bool,
}

impl Value<'_> {
    fn is_null(&self) -> bool {
        self.is_json && self.text == "null"
    }

    /// Returns the raw text of a JSON value, or the decoded text of a query parameter.
    fn literal(&self) -> Result<String, Error> {
        if self.is_json {
            return Ok(self.text.to_owned());
        }
        // HTML forms and `URLSearchParams` encode a space as `+`.
        percent_decode(&self.text.replace('+', " ")).ok_or_else(|| must_be("percent-encoded UTF-8"))
    }
}

impl<'de> Deserializer<'de> for Value<'de> {
    type Error = Error;

    /// Deserializes the value as a string. Used for every type that has no dedicated method.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(if self.is_json {
            serde_json::from_str(self.text).map_err(|_| must_be("a string"))?
        } else {
            self.literal()?
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_null() {
            return visitor.visit_none();
        }
        visitor.visit_some(self)
    }

    /// Accepts null as false: many clients send unset fields as null.
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let flag = self
            .literal()?
            .parse()
            .ok()
            .or(self.is_null().then_some(false));
        visitor.visit_bool(flag.ok_or_else(|| must_be("true or false"))?)
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let invalid = || must_be("a whole number in the allowed range, written in digits only");
        let number = self.literal()?.parse().map_err(|_| invalid())?;
        visitor.visit_u64(number).map_err(|_: Error| invalid())
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let array = serde_json::Deserializer::from_str(self.text).deserialize_seq(visitor);
        array.map_err(|_| must_be("an array of strings"))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let entries = serde_json::Deserializer::from_str(self.text).deserialize_map(Entries);
        let object = Object {
            entries: entries.map_err(|_| must_be("an object"))?.into_iter(),
            source: Source::Body,
            current: Default::default(),
        };
        visitor.visit_map(object).map_err(|error| match error {
            Error::Unknown { allowed, .. } => {
                Error::Invalid(format!("may have the fields {allowed} and nothing else"))
            }
            invalid @ Error::Invalid(_) => invalid,
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    /// Supports fields of the type `&RawValue`.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let mut json = serde_json::Deserializer::from_str(self.text);
        let value = json.deserialize_newtype_struct(name, visitor);
        value.map_err(|_| must_be("valid JSON"))
    }

    /// Skips the value without decoding it, so that no error quotes the name of an unknown field.
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 f32 f64 char str string bytes byte_buf unit unit_struct tuple
        tuple_struct enum identifier
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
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
            (r#"{"ttl":null,"t\u0074l":1}"#, "ttl is allowed only once"),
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
