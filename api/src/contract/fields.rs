//! Strict reading of a JSON object: known fields, each at most once, each of one type.
//!
//! A value stays unparsed until its field is read. A number such as `1e400`, or an array nested
//! 100,000 deep, is therefore an error in one named field. It uses no stack, and does not hide the
//! request's `softFail`.

use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;

use serde::Deserializer;
use serde::de::{DeserializeSeed, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::problem::Problem;

/// The maximum number of characters of client input that an error quotes.
const ECHO_CHARS_MAX: usize = 40;

/// The name of the request field that makes the server return errors with HTTP status 200.
pub(crate) const SOFT_FAIL: &str = "softFail";

/// Parses a JSON body with `read`. If the body sets `softFail`, errors get HTTP status 200.
pub(crate) fn read_body<const N: usize, T>(
    body: &[u8],
    names: &'static [&'static str; N],
    read: impl FnOnce(&Fields<'_, N>) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let fields = Fields::parse(body, names)?;
    let soft_fail = fields.soft_fail()?;
    read(&fields).map_err(|problem| problem.soften(soft_fail))
}

/// The unparsed values of a JSON object, one for each known field.
#[derive(Debug)]
pub(crate) struct Fields<'a, const N: usize> {
    names: &'static [&'static str; N],
    values: [Option<&'a RawValue>; N],
    repeated: [bool; N],
    unknown: Option<String>,
}

impl<'a, const N: usize> Fields<'a, N> {
    /// Splits the body into fields. Fails if it is not one JSON object.
    pub(crate) fn parse(
        body: &'a [u8],
        names: &'static [&'static str; N],
    ) -> Result<Self, Problem> {
        if body.is_empty() {
            return Err(Problem::invalid(
                "the body is empty; it must be a JSON object",
            ));
        }
        if body.starts_with(b"\xef\xbb\xbf") {
            return Err(Problem::invalid(
                "the body starts with a byte order mark; it must be a JSON object and nothing else",
            ));
        }
        let text = std::str::from_utf8(body)
            .map_err(|error| Problem::invalid(format!("the body is not UTF-8: {error}")))?;
        let mut reader = serde_json::Deserializer::from_str(text);
        let not_an_object = |error: serde_json::Error| {
            // For a value of another type, the error quotes the whole value, which may be a secret.
            if error.is_data() {
                return Problem::invalid(
                    "the body must be one JSON object, not another JSON value",
                );
            }
            Problem::invalid(format!("the body must be one JSON object: {error}"))
        };
        let fields = Reader { names }
            .deserialize(&mut reader)
            .map_err(not_an_object)?;
        reader.end().map_err(not_an_object)?;
        Ok(fields)
    }

    /// Returns the value of `softFail`. Fails with HTTP status 400 if it is invalid or duplicated.
    pub(crate) fn soft_fail(&self) -> Result<bool, Problem> {
        if self
            .names
            .iter()
            .zip(self.repeated)
            .any(|(name, twice)| *name == SOFT_FAIL && twice)
        {
            return Err(duplicate(SOFT_FAIL));
        }
        self.flag(SOFT_FAIL)
    }

    /// Fails on unknown and duplicate fields.
    pub(crate) fn only_known_once(&self) -> Result<(), Problem> {
        if let Some(name) = &self.unknown {
            let allowed = self.names.join(", ");
            return Err(Problem::invalid(format!(
                "{} is not a field of this request; allowed are {allowed}",
                echo(name)
            )));
        }
        match self
            .names
            .iter()
            .zip(self.repeated)
            .find(|(_, twice)| *twice)
        {
            Some((name, _)) => Err(duplicate(name)),
            None => Ok(()),
        }
    }

    /// Reads a required string. `allowed` describes the valid values in errors.
    pub(crate) fn required_text(
        &self,
        name: &str,
        allowed: &dyn fmt::Display,
    ) -> Result<Cow<'a, str>, Problem> {
        match self.value(name) {
            Some(raw) => text(name, raw, allowed),
            None => Err(Problem::invalid(format!("{name} is required: {allowed}"))),
        }
    }

    /// Reads a required string that errors must not quote.
    pub(crate) fn required_secret(
        &self,
        name: &str,
        allowed: &dyn fmt::Display,
    ) -> Result<Cow<'a, str>, Problem> {
        let wrong = || Problem::invalid(format!("{name} is required: a string, {allowed}"));
        let raw = self.given(name).ok_or_else(wrong)?;
        text(name, raw, allowed).map_err(|_| wrong())
    }

    pub(crate) fn optional_text(
        &self,
        name: &str,
        allowed: &dyn fmt::Display,
    ) -> Result<Option<Cow<'a, str>>, Problem> {
        self.given(name)
            .map(|raw| text(name, raw, allowed))
            .transpose()
    }

    pub(crate) fn number_or(
        &self,
        name: &str,
        default: u64,
        range: RangeInclusive<u64>,
    ) -> Result<u64, Problem> {
        self.given(name)
            .map_or(Ok(default), |raw| number(name, raw, &range))
    }

    pub(crate) fn optional_number(
        &self,
        name: &str,
        range: RangeInclusive<u64>,
    ) -> Result<Option<u64>, Problem> {
        let given = self.given(name);
        given.map(|raw| number(name, raw, &range)).transpose()
    }

    /// Reads an optional boolean, false by default.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Problem> {
        match self.given(name).map(RawValue::get) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => Err(Problem::invalid(format!(
                "{name} must be true or false; it is {}",
                echo(other)
            ))),
        }
    }

    /// Reads an optional array of strings.
    pub(crate) fn optional_words(
        &self,
        name: &str,
        allowed: &dyn fmt::Display,
    ) -> Result<Option<Vec<String>>, Problem> {
        let read = |raw: &RawValue| {
            let words = serde_json::from_str(raw.get());
            words.map_err(|_| Problem::invalid(format!("{name} must be {allowed}")))
        };
        self.given(name).map(read).transpose()
    }

    /// An optional value of any type, as unparsed JSON text.
    pub(crate) fn optional_json(&self, name: &str) -> Option<&'a str> {
        self.given(name).map(RawValue::get)
    }

    fn value(&self, name: &str) -> Option<&'a RawValue> {
        let at = self.names.iter().position(|known| *known == name)?;
        self.values[at]
    }

    /// Like [`Self::value`], but treats null as absent: many clients send unset fields as null.
    fn given(&self, name: &str) -> Option<&'a RawValue> {
        self.value(name).filter(|raw| raw.get() != "null")
    }
}

fn duplicate(name: &str) -> Problem {
    Problem::invalid(format!(
        "duplicate field {name}: each field is allowed once"
    ))
}

fn text<'a>(
    name: &str,
    raw: &'a RawValue,
    allowed: &dyn fmt::Display,
) -> Result<Cow<'a, str>, Problem> {
    let raw = raw.get();
    let Some(inner) = raw
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
    else {
        return Err(Problem::invalid(format!(
            "{name} must be a string ({allowed}); it is {}",
            echo(raw)
        )));
    };
    if !inner.contains('\\') {
        return Ok(Cow::Borrowed(inner));
    }
    serde_json::from_str(raw).map(Cow::Owned).map_err(|error| {
        Problem::invalid(format!(
            "{name} must be a string ({allowed}); it is malformed: {error}"
        ))
    })
}

fn number(name: &str, raw: &RawValue, range: &RangeInclusive<u64>) -> Result<u64, Problem> {
    let raw = raw.get();
    let digits = raw.bytes().all(|byte| byte.is_ascii_digit());
    match raw.parse() {
        Ok(number) if digits && range.contains(&number) => Ok(number),
        _ => Err(Problem::invalid(format!(
            "{name} must be a whole number from {} to {}, written in digits only; it is {}",
            range.start(),
            range.end(),
            echo(raw)
        ))),
    }
}

/// Truncates client input for use in an error message.
pub(super) fn echo(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(ECHO_CHARS_MAX) {
        None => Cow::Borrowed(text),
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
    }
}

struct Reader<const N: usize> {
    names: &'static [&'static str; N],
}

impl<'de, const N: usize> DeserializeSeed<'de> for Reader<N> {
    type Value = Fields<'de, N>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de, const N: usize> Visitor<'de> for Reader<N> {
    type Value = Fields<'de, N>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Fields {
            names: self.names,
            values: [None; N],
            repeated: [false; N],
            unknown: None,
        };
        while let Some(name) = map.next_key_seed(Name { names: self.names })? {
            let value = map.next_value::<&RawValue>()?;
            match name {
                FieldName::Known(at) => {
                    fields.repeated[at] |= fields.values[at].is_some();
                    fields.values[at] = Some(value);
                }
                FieldName::Unknown(name) => {
                    fields.unknown.get_or_insert(name);
                }
            }
        }
        Ok(fields)
    }
}

struct Name<const N: usize> {
    names: &'static [&'static str; N],
}

enum FieldName {
    Known(usize),
    Unknown(String),
}

impl<'de, const N: usize> DeserializeSeed<'de> for Name<N> {
    type Value = FieldName;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<FieldName, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<const N: usize> Visitor<'_> for Name<N> {
    type Value = FieldName;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E>(self, name: &str) -> Result<FieldName, E> {
        let known = self.names.iter().position(|known| *known == name);
        Ok(known.map_or_else(
            || FieldName::Unknown(echo(name).into_owned()),
            FieldName::Known,
        ))
    }
}
