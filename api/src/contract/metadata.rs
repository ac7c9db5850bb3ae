//! Reads free-form JSON: `metadata`, and the parts of tokens and key sets.

use std::collections::BTreeMap;
use std::fmt;

use evermind_lock::limits::{METADATA_BYTES_MAX, REASON_BYTES_MAX};
use evermind_lock::names::{Metadata, NameError};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::problem::Problem;

/// The maximum size of metadata before compaction. Allows for `\u` escapes and indentation.
const SENT_BYTES_MAX: usize = 8 * METADATA_BYTES_MAX;
/// The maximum nesting depth of metadata, including the outer object. A response adds up to 5
/// levels, and the strictest common parser (.NET's `System.Text.Json`) stops at 64.
const DEPTH_MAX: usize = 32;
/// Metadata field names with this prefix are rejected. `serde_json::Value` parses the string in
/// such a field as nested JSON, which would bypass the recursion limit, also in Rust clients.
const RESERVED_PREFIX: &str = "$serde_json::private::";

/// Converts the JSON text of the field `name` to compact JSON with sorted names.
///
/// Fails with `invalid_request` unless the text is an object within the bounds on length and depth.
pub(super) fn read(name: &str, sent: &str) -> Result<Metadata, Problem> {
    let invalid = || Problem::invalid_name(name, &NameError::Metadata);
    if sent.len() > SENT_BYTES_MAX {
        return Err(invalid());
    }
    let check = Check {
        levels_left: DEPTH_MAX,
    };
    (check.deserialize(&mut serde_json::Deserializer::from_str(sent)))
        .map_err(|error| Problem::invalid(format!("{name} is not accepted: {error}")))?;
    let object: BTreeMap<String, Value> = serde_json::from_str(sent).map_err(|_| invalid())?;
    let compact = serde_json::to_string(&object).map_err(|_| invalid())?;
    Metadata::new(&compact).map_err(|_| invalid())
}

/// Parses untrusted JSON within the recursion limit of `serde_json`. Returns `None` if it is
/// malformed or has a reserved name.
pub(crate) fn parse_json(json: &[u8]) -> Option<Value> {
    let check = Check {
        levels_left: usize::MAX,
    };
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    check.deserialize(&mut deserializer).ok()?;
    serde_json::from_slice(json).ok()
}

/// Returns the field `reason` for a message: one line of at most 256 bytes.
pub(super) fn reason(metadata: &Metadata) -> Option<String> {
    #[derive(Deserialize)]
    struct WithReason {
        reason: Option<String>,
    }
    let reason = serde_json::from_str::<WithReason>(metadata.as_str())
        .ok()?
        .reason?;
    Some(reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].replace(char::is_control, " "))
}

/// A serde visitor that checks the depth and field names of a JSON value without building it.
#[derive(Clone, Copy)]
struct Check {
    levels_left: usize,
}

impl Check {
    fn descend<E: Error>(self) -> Result<Self, E> {
        let too_deep = || E::custom(format_args!("more than {DEPTH_MAX} levels of nesting"));
        let levels_left = self.levels_left.checked_sub(1).ok_or_else(too_deep)?;
        Ok(Self { levels_left })
    }
}

impl<'de> DeserializeSeed<'de> for Check {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Check {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let inner = self.descend()?;
        while let Some(name) = map.next_key::<String>()? {
            if name.starts_with(RESERVED_PREFIX) {
                let reason = format_args!("names that start with {RESERVED_PREFIX} are reserved");
                return Err(Error::custom(reason));
            }
            map.next_value_seed(inner)?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let inner = self.descend()?;
        while items.next_element_seed(inner)?.is_some() {}
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }
}
