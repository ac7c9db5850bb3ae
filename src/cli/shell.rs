//! Quotes text that a shell will read.

use std::borrow::Cow;

/// Returns `text` as one word of a POSIX shell, or an empty word if it has a NUL byte.
///
/// A plain comma-separated list stays unquoted, because `docker --env-file` would keep the quotes.
pub(crate) fn quote(text: &str) -> Cow<'_, str> {
    let is_plain = |part: &str| shlex::try_quote(part).is_ok_and(|quoted| quoted == part);
    if text.split(',').all(is_plain) {
        return Cow::Borrowed(text);
    }
    shlex::try_quote(text).unwrap_or(Cow::Borrowed("''"))
}
