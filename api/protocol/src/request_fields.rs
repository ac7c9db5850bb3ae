//! Deserializes the fields of requests. Null selects a field's default, because many clients send
//! unset fields as null.

use std::borrow::Cow;
use std::ops::Deref;

use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer};

const MILLISECONDS: &str = " of milliseconds";

/// A JSON string that is borrowed from the input, unless it contains an escape sequence. A plain
/// `Cow<str>` inside an `Option` or a `Vec` would always allocate.
#[derive(Deserialize)]
#[serde(transparent)]
pub struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// Deserializes a boolean, or null as false.
pub(crate) fn flag<'de, D: Deserializer<'de>>(input: D) -> Result<bool, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// Deserializes a whole number from `MIN` to `MAX`, or null. The error for any other value states
/// the range, even if the value is not a number.
pub(crate) fn number<'de, const MIN: u64, const MAX: u64, T: TryFrom<u64>, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<T>, D::Error> {
    let invalid = || out_of_range::<D::Error>(MIN, MAX, "");
    match Option::<u64>::deserialize(input) {
        Ok(None) => Ok(None),
        Ok(Some(number)) if (MIN..=MAX).contains(&number) => {
            T::try_from(number).map(Some).map_err(|_| invalid())
        }
        _ => Err(invalid()),
    }
}

/// Deserializes a duration like [`number`]. The error names the unit, for a client that sent "30s".
pub(crate) fn millis<'de, const MIN: u64, const MAX: u64, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<u64>, D::Error> {
    number::<MIN, MAX, u64, D>(input).map_err(|_| out_of_range(MIN, MAX, MILLISECONDS))
}

/// Deserializes a duration like [`millis`], but rejects null.
pub(crate) fn required_millis<'de, const MIN: u64, const MAX: u64, D: Deserializer<'de>>(
    input: D,
) -> Result<u64, D::Error> {
    millis::<MIN, MAX, D>(input)?.ok_or_else(|| out_of_range(MIN, MAX, MILLISECONDS))
}

fn out_of_range<E: Error>(min: u64, max: u64, unit: &str) -> E {
    let expected = format!("a whole number{unit} from {min} to {max}, written in digits only");
    E::invalid_value(Unexpected::Other("another value"), &expected.as_str())
}

/// Deserializes an array of keys, or null. The error for any other value states the allowed length,
/// which the server checks together with the keys.
pub(crate) fn key_array<'de, S: Deserialize<'de>, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<Vec<S>>, D::Error> {
    Option::deserialize(input)
        .map_err(|_| D::Error::custom("must be an array of 2 to 64 different keys"))
}
