//! The stored forms of log entries and records that are not derived, and their cluster versions.
//!
//! bincode writes no names, so the layout of a published version never changes
//! (`docs/internals/adr/0010-cluster-versions.md`). New data is a variant at the end of an enum, or a new tag in
//! the list of [`options`]. `tests/formats.txt` pins the bytes.

mod action;
mod lock;
mod options;
pub mod record;
