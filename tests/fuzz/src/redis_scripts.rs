//! The source of a Lua script, as a Redis client sends it.

use evermind_lock::conditional::Compared;
use evermind_redis::fuzzing::{canonical, meaning, script};

use crate::memory::Memory;
use crate::redis_commands::check_error;

/// Text that Lua ignores between two tokens. Only the first three stay on their line.
const LAYOUTS: [&str; 6] = [
    "  ",
    " \t",
    " --[==[ return ']]' ]==]",
    " \r\n",
    " -- it's \"the\" end\n",
    " --[[\nreturn 1\n]] ",
];
const ANOTHER_STATEMENT: &[u8] = b"\nredis.call('flushall')\n";

/// Runs one input.
pub fn run(source: &[u8]) {
    let memory = Memory::watch();
    let text = canonical(source);
    memory.at_most(1_024 + 128 * source.len());

    let known = meaning(source);
    let (operation, reply) = script(source, &[b"key"], &[b"value", b"1"], &Compared::default());
    if operation.is_none() {
        check_error(&reply);
    }
    if text.is_none() {
        assert_eq!(known, None);
        return;
    }
    let other = with_other_layout(source);
    assert_eq!(canonical(&other), text, "{}", other.escape_ascii());
    assert_eq!(meaning(&other), known);
    if known.is_some() {
        for parts in [[source, ANOTHER_STATEMENT], [ANOTHER_STATEMENT, source]] {
            assert_eq!(meaning(&parts.concat()), None);
        }
    }
}

/// Replaces the spaces between tokens, up to the first comment or long bracket, and adds a comment
/// at each end.
fn with_other_layout(source: &[u8]) -> Vec<u8> {
    let mut other = LAYOUTS[2].as_bytes().to_vec();
    let mut quote = None;
    let mut rest = source;
    while let [byte, after @ ..] = rest {
        match (quote, rest) {
            (None, [b'-', b'-', ..] | [b'[', b'[' | b'=', ..]) => break,
            (None, [b'"' | b'\'', ..]) => quote = Some(byte),
            _ if quote == Some(byte) => quote = None,
            _ => {}
        }
        if quote.is_none() && *byte == b' ' {
            // Lua 5.1 rejects a call whose arguments start on a new line.
            let starts_token = after.first().is_some_and(u8::is_ascii_alphanumeric);
            let choices = if starts_token { LAYOUTS.len() } else { 3 };
            other.extend(LAYOUTS[after.len() % choices].bytes());
        } else {
            other.push(*byte);
        }
        rest = after;
    }
    [&other, rest, b"\n-- the end"].concat()
}
