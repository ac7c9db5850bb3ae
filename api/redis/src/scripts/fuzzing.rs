//! The steps of the recogniser, for the targets in `tests/fuzz/`.

use super::{recognise, tokens};

/// Returns the text whose digest identifies a script.
pub fn canonical(source: &[u8]) -> Option<String> {
    tokens::canonical(source)
}

/// Returns a number that identifies the meaning of a known script.
pub fn meaning(source: &[u8]) -> Option<usize> {
    recognise(source).map(|script| std::ptr::from_ref(script).addr())
}
