//! Makes `..` format numbers as Redis does.
//!
//! `'lock:' .. 6 / 2` is `lock:3` in Redis's Lua 5.1, and `lock:3.0` in Lua 5.4, which would be another
//! lock. Lua has no hook for that conversion. So `a .. b` becomes `a .. _CONCAT .. b`, and the
//! metamethod of that object in `sandbox.lua` converts both operands.

/// Rewrites each `..` outside of strings and comments (Lua 5.4 Reference Manual, section 3.1).
pub(super) fn rewrite(mut source: &[u8]) -> Vec<u8> {
    let mut rewritten = Vec::with_capacity(source.len());
    while !source.is_empty() {
        let token;
        (token, source) = source.split_at(token_len(source).min(source.len()));
        rewritten.extend_from_slice(token);
        if token == b".." {
            rewritten.extend_from_slice(b"_CONCAT..");
        }
    }
    rewritten
}

/// Returns the length of the first string, comment or dots, and otherwise 1. It can exceed the source
/// if that token has no end.
fn token_len(source: &[u8]) -> usize {
    match source {
        [b'.', b'.', b'.', ..] => 3,
        [b'.', b'.', ..] => 2,
        [b'-', b'-', rest @ ..] => {
            let line = rest
                .iter()
                .take_while(|byte| !matches!(byte, b'\n' | b'\r'));
            2 + long_string_len(rest).unwrap_or_else(|| line.count())
        }
        [quote @ (b'"' | b'\''), ..] => {
            let mut len = 1;
            while let Some(byte) = source.get(len).filter(|byte| *byte != quote) {
                len += if *byte == b'\\' { 2 } else { 1 };
            }
            len + 1
        }
        _ => long_string_len(source).unwrap_or(1),
    }
}

/// Returns the length of `[==[…]==]`, which can have any number of `=`.
fn long_string_len(source: &[u8]) -> Option<usize> {
    let rest = source.strip_prefix(b"[")?;
    let (level, rest) = rest.split_at(rest.iter().position(|byte| *byte != b'=')?);
    let text = rest.strip_prefix(b"[")?;
    let closing = [b"]", level, b"]"].concat();
    let end = text.windows(closing.len()).position(|part| part == closing);
    Some(end.unwrap_or(text.len()) + 2 * closing.len())
}
