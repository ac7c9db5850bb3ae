//! The frozen layouts of log entries and records, and their conversion to and from the model.
//!
//! A layout never changes (`docs/adr/0010-levels.md`), so a feature that needs more fields adds a
//! second layout for the same value. Only this module knows those twins. It decodes each of them
//! into the one type that the rules use, and encodes the oldest layout that can hold the value.
//!
//! A value is a tag followed by its fields. bincode writes no names and no tuple boundaries, so
//! this is also the encoding of an enum. `tests/formats.txt` pins the bytes.

use serde::de::{Deserialize, Error as _, SeqAccess};

mod action;
mod lock;
mod options;
pub mod record;

/// Decodes the next field.
#[inline]
fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(fields: &mut A) -> Result<T, A::Error> {
    let field = fields.next_element()?;
    field.ok_or_else(|| A::Error::custom("a field is missing"))
}
