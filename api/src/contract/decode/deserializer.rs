//! A deserializer whose errors name the field and the expected type.
//!
//! A value stays unparsed until its field is read. A number such as `1e400`, or an array nested
//! 30,000 deep, is therefore an error in one named field, and uses no stack.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, IntoDeserializer as _, MapAccess, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::value::RawValue;

use super::error::{Error, echo, must_be};

/// The part of a request that is deserialized.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Body,
    /// A body that errors must not quote, because any field might contain a secret.
    SecretBody,
    Query,
}

/// The maximum number of JSON fields that are read from a body. No request type has this many, so a
/// body that reaches the limit has an unknown or duplicate field, and is rejected.
const ENTRIES_MAX: usize = 32;

/// Splits a JSON object into names and unparsed values, and keeps duplicates.
pub(super) struct Entries {
    /// If set, entries with other names are skipped.
    pub(super) only: Option<&'static str>,
}

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<(String, &'de str)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries = Vec::new();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            if entries.len() < ENTRIES_MAX && self.only.is_none_or(|only| only == name) {
                entries.push((name, value.get()));
            }
        }
        Ok(entries)
    }
}

/// Feeds name-value pairs to a derived `Deserialize`, and adds the field name to each error.
pub(super) struct Object<'a, I> {
    entries: I,
    source: Source,
    current: (String, &'a str),
}

impl<I> Object<'_, I> {
    pub(super) fn new(entries: I, source: Source) -> Self {
        Self {
            entries,
            source,
            current: Default::default(),
        }
    }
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
        value.map_err(|error| {
            Error::Invalid(match (&error, self.source) {
                // Only a number is quoted: a string field, such as `uuid`, may be a secret.
                (Error::OutOfRange(_), Source::Body) => {
                    format!("{name} {error}; it is {}", echo(text))
                }
                _ => format!("{name} {error}"),
            })
        })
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
        let mut json = serde_json::Deserializer::from_str(self.text);
        let entries = json.deserialize_map(Entries { only: None });
        let entries = entries.map_err(|_| must_be("an object"))?;
        // A map would silently keep only the last value.
        let mut names = BTreeSet::new();
        if let Some((name, _)) = entries.iter().find(|(name, _)| !names.insert(name)) {
            let name = echo(name);
            return Err(Error::Invalid(format!("has the duplicate field {name}")));
        }
        visitor.visit_map(Object::new(entries.into_iter(), Source::Body))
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

/// Decodes percent-encoding strictly. Common libraries accept `%zz` and invalid UTF-8, which would
/// select a different key.
pub(crate) fn percent_decode(text: &str) -> Option<String> {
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
