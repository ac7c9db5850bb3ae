//! The frozen layouts of log entries and records, and their conversion to and from the model.
//!
//! A layout never changes (`docs/internals/adr/0010-levels.md`), so a feature that needs more fields adds a
//! second layout for the same value. This module decodes every layout into the same in-memory type,
//! and encodes a value in the oldest layout that can hold it. A new option of a lock operation needs
//! no further layout: see [`options`].
//!
//! A value is a tag followed by its fields. bincode writes no names and no tuple boundaries, so
//! this is also the encoding of an enum. `tests/formats.txt` pins the bytes.

use serde::de::{Deserialize, Error as _, SeqAccess};

mod action;
mod lock;
mod options;
pub mod record;

#[inline]
fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(fields: &mut A) -> Result<T, A::Error> {
    let field = fields.next_element()?;
    field.ok_or_else(|| A::Error::custom("a field is missing"))
}
